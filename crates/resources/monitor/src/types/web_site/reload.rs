//! Applies changed parameters to a running site.
//!
//! nginx reloads without dropping connections: the master rereads the configuration, starts new workers and lets the
//! old ones finish. If it cannot use the new configuration, it keeps the old one and reports that only in its log. The
//! new configuration is therefore tested first, and the reload is verified by new workers and a successful health
//! check. Otherwise the old configuration is restored.

use super::super::port;
use super::super::server::{CHECK_RETRY_DELAY, CHECK_TIMEOUT};
use super::{SiteResource, failed};
use resource_api::Outcome;
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A reload takes milliseconds. New workers that have not passed the health check by this time never will.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Reloads nginx with the current parameters. Part of the deadline is reserved for restoring the old configuration.
pub(super) async fn reload(site: &SiteResource, deadline: Duration) -> Result<(), Outcome> {
    let until = Instant::now() + RELOAD_TIMEOUT.min(deadline / 2);
    let Some(master) = site.server.program.main_process() else {
        return Err(failed(
            "cannot reload nginx because it is not running; start it with `online`".to_owned(),
        ));
    };
    let before = site.server.program.members();
    port::check_available(site.server.listen, &before)?;
    let nginx = site.check_prerequisites().await?;
    let (config, new, old) = (site.config_path(), site.run_dir.join("new"), site.run_dir.join("old"));
    site.write_and_test_config(&nginx, &new).await.map_err(with_rollback_note)?;
    let exchange = || {
        fs::copy(&config, &old)?;
        fs::rename(&new, &config)
    };
    exchange()
        .map_err(|error| with_rollback_note(failed(format!("cannot write {}: {error}", config.display()))))?;
    let (log_offset, hup) = (site.server.program.log_length(), || master.signal(Signal::HUP));
    let reloaded = match hup() {
        Ok(()) => wait_for_reload(site, &before, log_offset, until).await,
        Err(error) => Err(failed(format!("cannot signal nginx: {error}"))),
    };
    let Err(why) = reloaded else { return Ok(()) };
    restore_config(&old, &config)?;
    let with_new = site.server.program.members();
    hup().map_err(|error| failed(format!("{why}; cannot signal nginx to roll back: {error}")))?;
    // nginx may be busy with the rejected configuration for a few seconds. Wait, so that the next call finds it idle.
    let until = Instant::now() + RELOAD_TIMEOUT.min(deadline / 3);
    while Instant::now() < until && !has_new_workers(site, &with_new) {
        sleep(CHECK_RETRY_DELAY).await;
    }
    Err(with_rollback_note(why))
}

/// Whether new workers exist and the old ones no longer accept connections. Old workers may serve open connections
/// for a long time, and show in their process title that they are shutting down.
fn has_new_workers(site: &SiteResource, before: &[i32]) -> bool {
    let (old, new): (Vec<i32>, Vec<i32>) =
        site.server.program.members().into_iter().partition(|pid| before.contains(pid));
    let titled = |pid: &i32, state: &str| {
        let title = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&title).contains(state)
    };
    let is_accepting = |pid| titled(pid, "worker process") && !titled(pid, "is shutting down");
    new.iter().any(|pid| titled(pid, "worker process")) && !old.iter().any(is_accepting)
}

fn restore_config(old: &Path, config: &Path) -> Result<(), Outcome> {
    let from = old.display();
    fs::rename(old, config).map_err(|error| failed(format!("cannot restore {from}: {error}")))
}

/// Waits until new workers are serving and pass the health check.
async fn wait_for_reload(
    site: &SiteResource,
    before: &[i32],
    log_offset: u64,
    until: Instant,
) -> Result<(), Outcome> {
    loop {
        let why = if has_new_workers(site, before) {
            match timeout(CHECK_TIMEOUT, site.health.check(&site.expected)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(why)) => why,
                Err(_) => format!("no response within {}", model::HumanDuration(CHECK_TIMEOUT)),
            }
        } else {
            "nginx has not loaded the new configuration".to_owned()
        };
        let output = site.server.program.log_since(log_offset);
        if let Some(refused) = output.lines().find(|line| line.contains("[emerg]")) {
            return Err(failed(format!("nginx rejected the new configuration: {refused}")));
        }
        if Instant::now() >= until || site.server.program.main_process().is_none() {
            return Err(failed(why).with_output(&output));
        }
        sleep(CHECK_RETRY_DELAY).await;
    }
}

/// Adds to a failure that the site is still served with the previous configuration.
fn with_rollback_note(why: Outcome) -> Outcome {
    Outcome { text: format!("{}; the previous configuration remains in use", why.text), ..why }
}
