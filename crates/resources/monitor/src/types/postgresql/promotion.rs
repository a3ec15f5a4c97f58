//! Creates the first database, and tells a standby to leave recovery.

use super::control_data::STANDBY_LIMITS;
use super::data_dir::{self, Marker};
use super::host::run_tool;
use super::operation::OperationResult;
use super::server::Server;
use super::{start_guard, timelines};
use process::Job;
use rustix::process::Signal;
use std::path::Path;
use std::time::Duration;

/// The longest time for `initdb`. The timeout of the promotion usually ends it earlier.
const INITIALIZATION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Makes a standby on `timeline` replay all WAL that it has received, and continue on the timeline `epoch`.
pub(super) async fn signal_promotion(server: &Server, timeline: u64, epoch: u64) -> OperationResult<()> {
    let prepare = move |dir: &Path| {
        Marker::UnclaimedTimeline.set(dir, false)?;
        Marker::Restored.set(dir, false)?;
        Marker::DamagedWal.set(dir, false)?;
        timelines::reserve_timeline(&dir.join("pg_wal"), timeline, epoch)?;
        start_guard::prevent_start(dir)?;
        std::fs::write(dir.join("promote"), "")
    };
    server.host.with_data_dir(prepare).await?;
    drop(server.program.main_process().map(|postmaster| postmaster.signal(Signal::USR1)));
    Ok(())
}

pub(super) async fn initialize_database(server: &mut Server) -> OperationResult<()> {
    server.resolve_host().await?;
    server.host.with_data_dir(data_dir::discard_staging).await?;
    let job = server.host.tool_job("initdb").arg("-D").arg(data_dir::staging_dir(&server.host.data_dir));
    let options = [
        "--data-checksums",
        "--encoding=UTF8",
        "--locale=C.UTF-8",
        "--auth-local=peer",
        "--auth-host=scram-sha-256",
    ];
    let job = server.program.attach_job(options.into_iter().fold(job, Job::arg))?;
    run_tool(&job, INITIALIZATION_TIMEOUT).await?;
    record_limits(server).await;
    server.host.with_data_dir(data_dir::install_staging).await
}

/// Writes the limits in `settings` to the control file of a new database. Its first start, as a standby, would otherwise
/// need the defaults, and the primary would restart for lower values. An invalid value is reported by that start.
async fn record_limits(server: &Server) {
    let option = |(name, _): &(&str, &str)| Some(format!("--{name}={}", server.spec.config.number(name)?));
    let options: Vec<String> = STANDBY_LIMITS.iter().filter_map(option).collect();
    if !options.is_empty() {
        let job = server.host.tool_job("postgres").arg("--single");
        let job = job.arg("-D").arg(data_dir::staging_dir(&server.host.data_dir));
        drop(
            run_tool(&options.into_iter().fold(job, Job::arg).arg("postgres"), INITIALIZATION_TIMEOUT).await,
        );
    }
}
