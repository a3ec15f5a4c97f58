//! Reads the WAL archive through `restore_command`, and completes it.
//!
//! A restore finds the latest timeline by requesting one history file after the other, and ends without an error at the
//! first that is missing. The archive therefore needs a file for every skipped timeline (see `timelines`).

use super::archive_files;
use super::host::{Host, run_tool};
use super::operation::{OperationResult, failed};
use super::timelines::{self, history_name};
use model::stored::Lineage;
use std::fs;
use std::time::Duration;

const FETCH_TIMEOUT: Duration = Duration::from_secs(120);
/// The destination of `restore_command`, relative to the data directory.
const FETCHED_FILE: &str = "pg_wal/steadfast.fetched";

/// Replaces the placeholders of a `restore_command`. The names contain no character that the shell interprets.
fn expand_command(command: &str, name: &str) -> String {
    let expand =
        |part: &str| part.replace("%f", name).replace("%p", FETCHED_FILE).replace("%r", &"0".repeat(24));
    command.split("%%").map(expand).collect::<Vec<_>>().join("%")
}

/// The archive of a primary.
#[derive(Debug, Clone)]
pub(super) struct Archive {
    pub(super) host: Host,
    pub(super) restore_command: String,
}

impl Archive {
    /// Returns whether the archived file equals the one in `pg_wal`, or `None` if the command does not deliver it.
    async fn compare(&self, name: &str) -> OperationResult<Option<bool>> {
        let job = self.host.shell_job(&expand_command(&self.restore_command, name));
        let is_delivered = match run_tool(&job, FETCH_TIMEOUT).await {
            Err(error) if !error.text.starts_with("sh failed") => {
                return Err(failed(format!("`restore_command`: {}", error.text)));
            }
            result => result.is_ok(),
        };
        let name = name.to_owned();
        self.host
            .with_data_dir(move |dir| {
                let fetched = fs::read(dir.join(FETCHED_FILE)).ok().filter(|_| is_delivered);
                drop(fs::remove_file(dir.join(FETCHED_FILE)));
                Ok(fetched
                    .map(|fetched| fs::read(dir.join("pg_wal").join(name)).is_ok_and(|own| own == fetched)))
            })
            .await
    }

    /// Lets the archiver skip a file that it fails on because a former primary has archived it.
    pub(super) async fn skip_if_archived(&self, name: String) -> OperationResult<()> {
        match self.compare(&name).await? {
            Some(is_equal) if is_equal || name.ends_with(".history") => {
                self.host.with_data_dir(move |dir| archive_files::mark_done(dir, &name)).await
            }
            _ => Ok(()),
        }
    }

    /// A command that fails for a file may not have reached the archive. It must deliver the current history file.
    async fn prove_access(&self, timeline: u64) -> OperationResult<()> {
        let name = history_name(timeline);
        if self.compare(&name).await? == Some(true) {
            return Ok(());
        }
        let problem = format!(
            "`restore_command` does not deliver {name}, so the cluster cannot verify the WAL archive"
        );
        // Archiving may have been turned on after the promotion.
        self.host
            .with_data_dir(move |dir| match archive_files::has_mark(dir, &name) {
                true => Ok(()),
                false => archive_files::mark_ready(dir, &[name]),
            })
            .await?;
        Err(failed(problem))
    }

    /// Succeeds if the archive has every history file between the oldest ancestor and the current timeline. Otherwise
    /// makes the server archive the missing ones.
    pub(super) async fn complete_history(&self, lineage: &Lineage) -> OperationResult<()> {
        let current = lineage.timeline;
        let earlier = lineage.forks.first().map_or(current, |oldest| oldest.timeline + 1)..current;
        let is_skipped = |timeline: &u64| lineage.forks.iter().all(|fork| fork.timeline != *timeline);
        if self.restore_command.is_empty() || earlier.is_empty() {
            return earlier.clone().find(is_skipped).map_or(Ok(()), |first| {
                Err(failed(format!(
                    "{}; add `restore_command` to `settings`, and the cluster archives it",
                    describe_gap(first)
                )))
            });
        }
        self.prove_access(current).await?;
        let mut missing = Vec::new();
        for timeline in earlier {
            if self.compare(&history_name(timeline)).await?.is_none() {
                missing.push(timeline);
            }
        }
        let Some(first) = missing.first().copied() else { return Ok(()) };
        self.prove_access(current).await?;
        let names: Vec<String> = missing.into_iter().map(history_name).collect();
        self.host
            .with_data_dir(move |dir| {
                timelines::reserve_timeline(&dir.join("pg_wal"), current, current)?;
                archive_files::mark_ready(dir, &names)
            })
            .await?;
        Err(failed(format!("{}; it is waiting for `archive_command`", describe_gap(first))))
    }
}

fn describe_gap(timeline: u64) -> String {
    format!(
        "a restore of an older backup would end too early, because the WAL archive lacks {}",
        history_name(timeline)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_expanded_as_the_server_does() {
        assert_eq!(
            expand_command("cp /a/%f \"%p\" # 5%%f %x", "F"),
            "cp /a/F \"pg_wal/steadfast.fetched\" # 5%f %x"
        );
    }
}
