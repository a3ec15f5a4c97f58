//! Runs a program that copies from the primary, for as long as it makes progress.

use super::children::measure_work;
use super::files::read_tail;
use super::generated;
use super::host::find_error;
use super::operation::{OperationResult, failed};
use super::server::Server;
use crate::types::record_channel::RecordChannel;
use model::stored::ReplicationReport;
use model::{HumanDuration, Moment};
use process::{Job, Termination};
use replica_supervision::Progress;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A clone or a rewind has no limit on its total time.
const COPY_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The part of the program's output that is searched for its progress and its error.
const OUTPUT_TAIL_BYTES: u64 = 4 << 10;

/// The circumstances of a clone or a rewind.
pub(super) struct Transfer<'a> {
    pub(super) channel: &'a mut RecordChannel,
    /// The program is killed when the epoch changes.
    pub(super) epoch: u64,
    /// It is also killed after this long without progress.
    pub(super) progress_timeout: Duration,
    /// The report that is sent with the progress.
    pub(super) report: ReplicationReport,
}

impl Transfer<'_> {
    pub(super) async fn run_program(&mut self, server: &Server, job: Job) -> OperationResult<()> {
        let log = generated::write_file(&server.host, "copy.log", "")?;
        let name = job.program.file_name().unwrap_or_default().display().to_string();
        let pid_file = Some(server.host.files_dir.join("copy.pid"));
        let job = server.program.attach_job(Job { output_file: Some(log.clone()), pid_file, ..job })?;
        let read_output = || read_tail(&log, OUTPUT_TAIL_BYTES).unwrap_or_default();
        let mut run = std::pin::pin!(process::run(&job, COPY_TIMEOUT));
        let (began, mut progress) = (Instant::now(), Progress::default());
        let result = loop {
            let percent_done = parse_progress(&read_output()).or(self.report.percent_done);
            self.channel.send_report(ReplicationReport { percent_done, ..self.report.clone() });
            tokio::select! {
                result = &mut run => break result.map_err(|error| failed(error.to_string()))?,
                () = self.channel.wait_for_view(PROGRESS_INTERVAL) => {}
            }
            let (work, now) = (measure_copy(server).await, Moment(began.elapsed()));
            progress.record_counter(now, work);
            if self.channel.current_view().is_none_or(|view| view.record.epoch != self.epoch) {
                return Err(failed(format!(
                    "{name} was interrupted by a change of the primary, and starts again"
                )));
            } else if progress.stall_duration(now) >= self.progress_timeout {
                let waited = HumanDuration(self.progress_timeout);
                return Err(failed(format!("{name} made no progress for {waited}, and was ended")));
            }
        };
        match result.termination {
            Termination::Exited(0) => Ok(()),
            _ => Err(failed(format!("{name} failed: {}", find_error(&read_output().replace('\r', "\n"))))),
        }
    }
}

/// A counter of the work of the programs, and of the free space. Another host may write the files, as Barman does.
async fn measure_copy(server: &Server) -> Option<u64> {
    let measure_space = |dir: &Path| Ok(rustix::fs::statvfs(dir.parent().unwrap_or(dir))?);
    let usage = timeout(PROGRESS_INTERVAL, server.host.with_data_dir(measure_space)).await.ok()?.ok()?;
    let free_mib = usage.f_bfree.saturating_mul(usage.f_frsize) >> 20;
    Some(measure_work(&server.program.members())?.wrapping_sub(free_mib))
}

/// The last percentage in output such as `1234/5678 kB (21%), 0/1 tablespace`.
fn parse_progress(output: &str) -> Option<u8> {
    output.rsplit_once("%)")?.0.rsplit_once('(')?.1.parse().ok().filter(|percent| *percent <= 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_progress_is_parsed() {
        assert_eq!(
            parse_progress("  0/900 kB (0%), 0/1 tablespace\n243/900 kB (27%), 0/1 tablespace\n"),
            Some(27)
        );
        assert_eq!(parse_progress("waiting for checkpoint\n"), None);
    }
}
