//! Rewinds diverged data, and sets aside data that cannot be rewound (rules 6 and 8).

use super::connection::TRANSACTION_TIMEOUT_VERSION_MIN;
use super::control_data::ControlData;
use super::host::{TOOL_TIMEOUT, find_error, run_tool};
use super::instance::Supervised;
use super::server::RESTART_TIMEOUT;
use super::{Attempt, config, data_dir, failed, linked_dirs, timelines};
use model::stored::{LogPosition, ReplicationReport, ReplicationState};
use process::{Job, Termination};
use resource_api::replication::{ReplicationMessage, ReplicationView};
use std::io::{Read as _, Seek as _};
use std::path::Path;
use std::time::Duration;

/// A clone or a rewind has no real timeout: it ends when it fails or the primary changes.
const COPY_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a query to the primary.
const REMOTE_QUERY_TIMEOUT: Duration = Duration::from_secs(8);
/// The application name of the tools. It must differ from that of every standby.
const TOOL_NAME: &str = "steadfast_copy";

/// The state of the primary, as it reports it.
pub(super) struct PrimaryFacts {
    /// It has made a checkpoint on its timeline. Before version 16, `pg_rewind` reads the timeline from there.
    has_checkpoint: bool,
    /// It still has the WAL from the offset that was asked about.
    pub(super) has_wal: bool,
}

impl Supervised {
    /// Data is replaced only from a running primary, and only outside the in-sync set.
    pub(super) fn may_replace_data(&self, view: &ReplicationView) -> bool {
        view.source().is_some() && !view.record.in_sync.contains(&view.me) && !view.is_frozen
    }

    pub(super) fn tool_connection(&self, view: &ReplicationView) -> Attempt<String> {
        config::create_files_dir(&self.host, view)?;
        // The timeouts of the primary's configuration, databases and roles are meant for applications.
        let mut options = "-c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0".to_owned();
        if self.host.major >= TRANSACTION_TIMEOUT_VERSION_MIN {
            options.push_str(" -c transaction_timeout=0");
        }
        if let Some(source) = self.outside_source(view) {
            source.write_password(&self.host)?;
            let connection = source.connection_string(&self.host, &self.context.place.node);
            return Ok(format!("{connection} options='{options}'"));
        }
        let primary = view.source().ok_or_else(|| failed("there is no primary"))?;
        let connection = config::connection_string(&self.host, primary, self.spec.port, TOOL_NAME);
        Ok(format!("{connection} options='{options}'{}", self.tls_options(primary)))
    }

    /// Returns the only row of a query to the primary, with `|` between its columns.
    pub(super) async fn query_primary(&self, view: &ReplicationView, sql: &str) -> Attempt<String> {
        let job = self
            .host
            .tool_job("psql")
            .arg("-XAtw")
            .arg("-d")
            .arg(self.tool_connection(view)?)
            .arg("-c")
            .arg(sql);
        let place = view.source().map_or(String::new(), |source| format!(" on {}", source.name));
        let unreachable = |error: resource_api::Outcome| {
            failed(format!("the query to the primary{place} failed: {}", error.text))
        };
        let output = run_tool(&job, REMOTE_QUERY_TIMEOUT).await.map_err(unreachable)?;
        Ok(output.lines().last().unwrap_or_default().to_owned())
    }

    /// Queries the primary, and verifies that it is the primary of the group's database.
    pub(super) async fn ask_primary(&self, view: &ReplicationView, offset: u64) -> Attempt<PrimaryFacts> {
        let sql = format!(
            "SELECT (pg_control_system()).system_identifier, (pg_control_checkpoint()).timeline_id, \
             (SELECT min(right(name, 16) COLLATE \"C\") FROM pg_ls_waldir() WHERE length(name) = 24) \
             <= right(pg_walfile_name('0/1'::pg_lsn + {offset}), 16)"
        );
        let (name, row) =
            (view.source().map_or("", |source| &source.name), self.query_primary(view, &sql).await?);
        let columns: Vec<&str> = row.split('|').collect();
        let (record, timeline) = (&view.record, view.record.lineage.as_ref().map(|lineage| lineage.timeline));
        match columns[..] {
            [id, checkpoint, has_wal] if record.identity.as_ref().is_some_and(|known| known.id == id) => {
                Ok(PrimaryFacts {
                    has_checkpoint: checkpoint.parse().ok() == timeline,
                    has_wal: has_wal == "t",
                })
            }
            _ => Err(failed(format!("another database answers on port {} of {name}", self.spec.port))),
        }
    }

    /// Runs a tool that copies from the primary, and reports its progress. It is killed if the primary changes.
    pub(super) async fn run_copy(
        &mut self,
        view: &ReplicationView,
        job: Job,
        report: ReplicationReport,
    ) -> Attempt<()> {
        let log = config::write_file(&self.host, "copy.log", "")?;
        let name = job.program.file_name().unwrap_or_default().display().to_string();
        let pid_file = Some(self.host.files_dir.join("copy.pid"));
        let job = self.program.attach_job(Job { output_file: Some(log.clone()), pid_file, ..job })?;
        let mut run = std::pin::pin!(process::run(&job, COPY_TIMEOUT));
        let result = loop {
            let percent_done = parse_progress(&read_tail(&log)).or(report.percent_done);
            self.channel.send_report(ReplicationReport { percent_done, ..report.clone() });
            tokio::select! {
                result = &mut run => break result.map_err(|error| failed(error.to_string()))?,
                () = self.channel.wait_for_view(PROGRESS_INTERVAL) => {}
            }
            if self.require_view()?.record.epoch != view.record.epoch {
                return Err(failed(format!(
                    "{name} was interrupted by a change of the primary, and starts again"
                )));
            }
        };
        match result.termination {
            Termination::Exited(0) => Ok(()),
            _ => Err(failed(format!("{name} failed: {}", find_error(&read_tail(&log).replace('\r', "\n"))))),
        }
    }

    /// Rewinds data that diverges at `fork` and ends at `end`. Returns `None` if the primary is not ready for that.
    pub(super) async fn rewind_data(
        &mut self,
        view: &ReplicationView,
        fork: u64,
        end: LogPosition,
    ) -> Attempt<Option<ReplicationReport>> {
        let primary = self.ask_primary(view, fork).await?;
        if !primary.has_wal || self.rewound_in == Some(view.record.epoch) {
            return self.set_data_aside("it has diverged, and cannot be rewound").await.map(Some);
        } else if !primary.has_checkpoint {
            return Ok(None);
        }
        self.channel.send_report(self.create_report(ReplicationState::Rewinding));
        self.stop_server(RESTART_TIMEOUT).await?;
        let segment_bytes = ControlData::read(&self.host).await?.segment_bytes;
        let kept = self
            .host
            .with_data_dir(move |dir| timelines::keep_wal(dir, fork, end.offset, segment_bytes))
            .await?;
        self.announce_kept(
            &kept,
            "the WAL of transactions that were never acknowledged, from before a rewind".to_owned(),
        );
        let job = self.host.tool_job("pg_rewind").arg("--source-server").arg(self.tool_connection(view)?);
        let job = job.arg("-D").arg(&self.host.data_dir).arg("--no-ensure-shutdown").arg("--progress");
        // The dry run finds most causes of failure while the data is still consistent.
        self.rewound_in = Some(view.record.epoch);
        if let Err(error) = run_tool(&job.clone().arg("--dry-run"), TOOL_TIMEOUT).await
            && error.text.starts_with("pg_rewind failed")
        {
            self.ask_primary(view, fork).await.inspect_err(|_| self.rewound_in = None)?;
            return self.set_data_aside(&format!("it has diverged, and {}", error.text)).await.map(Some);
        }
        let latest = self.require_view()?;
        if latest.record.epoch != view.record.epoch || latest.source().is_none() {
            // An interrupted rewind would cost a whole clone.
            self.rewound_in = None;
            return Ok(Some(self.create_report(ReplicationState::Recovering)));
        }
        self.host.with_data_dir(|dir| data_dir::mark_rewinding(dir, true)).await?;
        self.run_copy(
            view,
            job,
            ReplicationReport { percent_done: Some(0), ..self.create_report(ReplicationState::Rewinding) },
        )
        .await?;
        self.host.with_data_dir(data_dir::finish_rewind).await?;
        self.expect_transition();
        Ok(Some(self.create_report(ReplicationState::Recovering)))
    }

    /// Stops the server and renames the data directory, so that the next step clones the primary.
    pub(super) async fn set_data_aside(&mut self, why: &str) -> Attempt<ReplicationReport> {
        let view = self.require_view()?;
        self.ask_primary(&view, 0).await?;
        self.stop_server(RESTART_TIMEOUT).await?;
        let (major, wal_dir) = (self.host.major, self.spec.wal_dir.clone());
        let set_aside = move |dir: &Path| {
            linked_dirs::set_aside(dir, major, wal_dir.as_deref()).and_then(|()| data_dir::set_aside(dir))
        };
        let kept = self.host.with_data_dir(set_aside).await?;
        self.announce_kept(
            &kept,
            format!("the former data directory, which is replaced by a clone because {why}"),
        );
        (self.identity, self.start_error) = (None, None);
        Ok(self.create_report(ReplicationState::Empty))
    }

    fn announce_kept(&self, path: &Path, reason: String) {
        self.channel.send_message(ReplicationMessage::DataKept { path: path.display().to_string(), reason });
    }
}

/// The last 4 KiB of a file.
fn read_tail(path: &Path) -> String {
    let mut bytes = Vec::new();
    if let Ok(mut file) = std::fs::File::open(path) {
        drop(file.seek(std::io::SeekFrom::End(-4096)));
        drop(file.take(8192).read_to_end(&mut bytes));
    }
    String::from_utf8_lossy(&bytes).into_owned()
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
