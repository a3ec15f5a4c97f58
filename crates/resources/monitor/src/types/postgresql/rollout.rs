//! Applies changes of `settings` and `pg_hba`: by a reload, or by restarts of one instance at a time, the primary last.
//! A restart that an administrator requests proceeds in the same way.
//!
//! An instance that cannot run with the new configuration returns to the last one that worked, which is kept in its
//! data directory, and reports the problem. Instances learn of each other's progress through a node attribute.

use super::config::{self, UserConfig};
use super::control_data::STANDBY_LIMITS;
use super::host::{TOOL_TIMEOUT, run_tool};
use super::instance::Supervised;
use super::minimums::{Minimum, is_met};
use super::server::{RESTART_TIMEOUT, StartOptions};
use super::spec::Spec;
use super::{Attempt, failed};
use resource_api::Role;
use resource_api::replication::{Peer, ReplicationView};
use std::time::Duration;
use tokio::time::Instant;

/// The file in the data directory with the last configuration that the server ran with.
const WORKING_CONFIG_FILE: &str = "steadfast-settings.conf";
/// The same for the last configuration that it started with. A reload only logs some errors that prevent a start.
const STARTED_CONFIG_FILE: &str = "steadfast-settings.started.conf";
/// The node attribute with the fingerprint of the configuration that the server runs with.
const ATTRIBUTE: &str = "settings";
/// The generated file with the restart request that was current when the server was started.
const REQUEST_FILE: &str = "restart-request";
/// The delay before a rejected configuration is tried again. An administrator may have installed a missing library.
const REJECTION_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The progress of the configuration on this node.
#[derive(Debug, Default)]
pub(super) struct Rollout {
    /// The configuration that the last step has handled.
    handled: Option<UserConfig>,
    /// The content of [`STARTED_CONFIG_FILE`], once this monitor has written it.
    saved_start: Option<UserConfig>,
    rejection: Option<Rejection>,
    /// The reason why a restart is pending, or the error in the administrator's `pg_hba.conf`.
    problem: Option<String>,
    /// The primary was stopped for its new settings.
    is_restarting: bool,
}

#[derive(Debug)]
struct Rejection {
    config: UserConfig,
    fallback: UserConfig,
    reason: String,
    retry_at: Option<Instant>,
}

impl Rollout {
    pub(super) fn has_new_config(&self, spec: &Spec) -> bool {
        self.handled.as_ref() != Some(&spec.config)
    }

    fn expire_rejection(&mut self, spec: &Spec) {
        self.rejection
            .take_if(|old| old.config != spec.config || old.retry_at.is_some_and(|at| at <= Instant::now()));
    }

    /// The parameters, or their fallback if they were rejected.
    pub(super) fn config_to_start(&self, spec: &Spec) -> UserConfig {
        let rejection = self.rejection.as_ref().filter(|rejection| rejection.config == spec.config);
        rejection.map_or(&spec.config, |rejection| &rejection.fallback).clone()
    }

    pub(super) fn has_rejected(&self, spec: &Spec) -> bool {
        self.rejection.as_ref().is_some_and(|rejection| rejection.config == spec.config)
    }

    pub(super) fn current_problem(&self) -> Option<String> {
        let rejected = |rejection: &Rejection| {
            format!(
                "the server keeps its previous `settings` and `pg_hba`, because {}; correct them and apply again",
                rejection.reason
            )
        };
        self.rejection.as_ref().map(rejected).or_else(|| self.problem.clone())
    }
}

/// Selects the fingerprint of the loaded configuration, and the settings that need a restart. Those on the command line
/// are fixed, except for the limits that were raised while a primary was still a standby, and for the minimums that
/// `wanted` meets.
fn pending_restart_query(wanted: &UserConfig, is_primary: bool, minimums: &[Minimum]) -> String {
    let met = minimums
        .iter()
        .filter(|minimum| wanted.has_setting(minimum.0) && is_met(minimum, wanted.number(minimum.0)));
    let limits =
        STANDBY_LIMITS.iter().map(|(name, _)| *name).filter(|name| is_primary && wanted.0.contains(name));
    format!(
        "SELECT current_setting('steadfast.config', true), (SELECT string_agg(name, ', ') FROM pg_settings \
         WHERE pending_restart AND (source <> 'command line' OR name IN ('{}')))",
        limits.chain(met.map(|(name, _)| *name)).collect::<Vec<_>>().join("', '")
    )
}

/// The value of [`ATTRIBUTE`] for a server that runs with `config`, and needs no restart.
fn progress_mark(view: &ReplicationView, config: &UserConfig) -> String {
    let request = view.record.restart_requested.map(|revision| format!("-{revision}"));
    config.fingerprint() + &request.unwrap_or_default()
}

impl Supervised {
    /// Records that the server which starts now fulfils the latest restart request.
    pub(super) fn record_start(&self, view: &ReplicationView) -> Attempt<()> {
        let request = view.record.restart_requested.unwrap_or_default();
        config::write_file(&self.host, REQUEST_FILE, &request.0.to_string()).map(drop)
    }

    fn is_restart_requested(&self, view: &ReplicationView) -> bool {
        let fulfilled = || config::read_file(&self.host, REQUEST_FILE)?.parse().ok();
        view.record.restart_requested.is_some_and(|request| Some(request.0) > fulfilled())
    }

    /// A database that has never run under the cluster worked without any parameters.
    async fn read_config(&self, name: &'static str) -> Attempt<UserConfig> {
        let read =
            move |dir: &std::path::Path| Ok(optional_fs::read_text(dir.join(name))?.unwrap_or_default());
        self.host.with_data_dir(read).await.map(UserConfig)
    }

    async fn save_config(&self, name: &'static str, config: &UserConfig) -> Attempt<()> {
        let text = config.0.clone();
        self.host.with_data_dir(move |dir| file_store::write_atomic(&dir.join(name), text.as_bytes())).await
    }

    /// Returns to `fallback` because of `error`. Returns `false` if that is the configuration in use already.
    fn reject_settings(&mut self, fallback: UserConfig, error: &str, may_retry: bool) -> bool {
        if self.rollout.config_to_start(&self.spec) == fallback {
            return false;
        }
        let reason = format!("it does not accept the new ones ({error})");
        let retry_at = may_retry.then(|| Instant::now() + REJECTION_RETRY_DELAY);
        self.rollout.rejection =
            Some(Rejection { config: self.spec.config.clone(), fallback, reason, retry_at });
        true
    }

    /// Chooses the configuration for the start that follows a failed one. Returns `false` if there is no other to try.
    pub(super) async fn choose_other_settings(&mut self, error: &str, may_retry: bool) -> Attempt<bool> {
        self.rollout.expire_rejection(&self.spec);
        let next = self.rollout.config_to_start(&self.spec);
        if self.started_with.config.as_ref().is_some_and(|failed| *failed != next) {
            return Ok(true);
        }
        let (working, started) =
            (self.read_config(WORKING_CONFIG_FILE).await?, self.read_config(STARTED_CONFIG_FILE).await?);
        let is_exhausted = next == working || (next == started && self.rollout.rejection.is_some());
        // Earlier versions did not record the starts.
        let has_started = self.host.with_data_dir(|dir| dir.join(STARTED_CONFIG_FILE).try_exists()).await?;
        Ok(self.reject_settings(
            if is_exhausted && has_started { started } else { working },
            error,
            may_retry,
        ))
    }

    /// Starts a primary that was stopped for its settings. Any other stopped primary has failed.
    pub(super) async fn restart_primary(&mut self) -> Attempt<()> {
        if let Some(error) = self.start_error.take()
            && !self.choose_other_settings(&error, false).await?
        {
            return Err(failed(format!("the server does not start: {error}")));
        }
        let view = self.require_view()?;
        if !self.rollout.is_restarting || !view.is_primary() {
            return Err(failed("the server is no longer running"));
        }
        self.start_server(&view, Role::Primary, &StartOptions::default()).await
    }

    /// The first error in the generated `pg_hba.conf`.
    async fn find_hba_error(&mut self) -> Attempt<Option<String>> {
        let rows = self
            .poll_rows("SELECT line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL LIMIT 1")
            .await?;
        let text = config::read_file(&self.host, "pg_hba.conf").unwrap_or_default();
        Ok(rows.first().map(|row| {
            let line = row
                .number_at(0)
                .and_then(|number| text.lines().nth(usize::try_from(number).ok()?.checked_sub(1)?));
            format!("{} in `{}`", row.text_at(1), line.unwrap_or_default())
        }))
    }

    /// Checks a configuration without the running server, writes it, and checks its `pg_hba.conf`.
    async fn install_config(&mut self, wanted: &UserConfig) -> Attempt<()> {
        let candidate = config::write_file(
            &self.host,
            "candidate.conf",
            &config::render_main(&self.spec, &self.host, wanted).await?,
        )?;
        let checked = run_tool(&self.server_job(&candidate).arg("-C").arg("port"), TOOL_TIMEOUT).await;
        checked.map_err(|error| {
            // The name of the generated file would not help.
            let text = error.text.trim_start_matches("postgres failed: ");
            failed(text.split_once(" in file \"").map_or(text, |(cause, _)| cause))
        })?;
        self.check_tls_files(&candidate).await?;
        config::write_user_files(&self.spec, &self.host, wanted).await?;
        self.find_hba_error().await?.map_or(Ok(()), |error| Err(failed(error)))
    }

    pub(super) async fn roll_out_settings(
        &mut self,
        view: &ReplicationView,
        is_primary: bool,
    ) -> Attempt<()> {
        if self.phase != super::instance::Phase::Ready {
            return Ok(());
        }
        self.rollout.expire_rejection(&self.spec);
        (self.rollout.handled, self.rollout.is_restarting) = (Some(self.spec.config.clone()), false);
        if let Some(started) = self.started_with.config.clone()
            && self.rollout.saved_start.as_ref() != Some(&started)
        {
            self.save_config(STARTED_CONFIG_FILE, &started).await?;
            self.rollout.saved_start = Some(started);
        }
        let mut wanted = self.rollout.config_to_start(&self.spec);
        if config::read_file(&self.host, "parameters").as_ref() != Some(&wanted.0) {
            // An unreadable file is no reason to reject the parameters.
            config::read_access_files(&self.host).await?;
            if let Err(error) = self.install_config(&wanted).await {
                self.reject_settings(self.read_config(WORKING_CONFIG_FILE).await?, &error.text, true);
                wanted = self.rollout.config_to_start(&self.spec);
                config::write_user_files(&self.spec, &self.host, &wanted).await?;
            }
            self.reload_server();
        } else if config::write_access_files(&self.spec, &self.host, &wanted).await? {
            self.reload_server();
        }
        self.rollout.problem =
            self.find_hba_error().await?.map(|error| format!("pg_hba.conf has an error: {error}"));
        let has_raised_limits = is_primary && !self.started_with.raised_limits.is_empty();
        if (has_raised_limits
            || self.is_restart_requested(view)
            || self.read_config(WORKING_CONFIG_FILE).await? != wanted)
            && !self.finish_config(view, &wanted, is_primary).await?
        {
            return Ok(());
        }
        // The next restart must leave a replica that can take over.
        if is_primary || view.source().is_none() || self.standby.is_verified {
            self.set_attribute(ATTRIBUTE, progress_mark(view, &wanted));
        }
        Ok(())
    }

    /// Restarts the server when it is its turn, if the configuration needs that. Returns whether it is fully applied.
    async fn finish_config(
        &mut self,
        view: &ReplicationView,
        wanted: &UserConfig,
        is_primary: bool,
    ) -> Attempt<bool> {
        let row =
            self.query_row(&pending_restart_query(wanted, is_primary, &self.started_with.minimums)).await?;
        if row.text_at(0) != wanted.fingerprint() {
            self.reload_server();
            return Ok(false);
        }
        // A restart cannot apply more than the last one did, unless that was a standby's with raised limits.
        let has_raised_limits = is_primary && !self.started_with.raised_limits.is_empty();
        let is_applied = self.started_with.config.as_ref() == Some(wanted) && !has_raised_limits;
        let settings = Some(row.text_at(1)).filter(|names| !names.is_empty() && !is_applied);
        if settings.is_none() && !self.is_restart_requested(view) {
            if is_primary {
                self.started_with.raised_limits.clear();
            }
            self.save_config(WORKING_CONFIG_FILE, wanted).await?;
            return Ok(true);
        }
        let subject =
            settings.map_or("the requested restart".to_owned(), |names| format!("the restart for {names}"));
        self.restart_in_turn(view, &progress_mark(view, wanted), &subject, is_primary).await.map(|()| false)
    }

    /// Stops the server once the instances before it have announced `mark`. The next step starts it.
    async fn restart_in_turn(
        &mut self,
        view: &ReplicationView,
        mark: &str,
        subject: &str,
        is_primary: bool,
    ) -> Attempt<()> {
        let is_earlier = |peer: &&Peer| {
            peer.is_up && (is_primary || (peer.id < view.me && view.designated != Some(peer.id)))
        };
        let awaited = view
            .peers
            .iter()
            .filter(is_earlier)
            .find(|peer| self.read_attribute(&peer.name, ATTRIBUTE).as_deref() != Some(mark));
        let cause = match awaited {
            _ if view.is_frozen => "the end of maintenance mode".to_owned(),
            Some(peer) => format!("the instance on {}", peer.name),
            None => {
                self.rollout.is_restarting = is_primary;
                return self.stop_server(RESTART_TIMEOUT).await;
            }
        };
        self.rollout.problem = Some(format!("{subject} waits for {cause}"));
        Ok(())
    }
}
