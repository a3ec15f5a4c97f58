//! Fills an empty data directory: from a backup with `clone_command`, or else from the primary.

use super::control_data::ControlData;
use super::data_dir::{self, Marker};
use super::host::Host;
use super::instance::Supervised;
use super::{Attempt, config, failed, linked_dirs, preflight};
use model::stored::{ReplicationReport, ReplicationState};
use process::Job;
use replication::repair::has_diverged;
use resource_api::replication::ReplicationView;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Selects the directories of the tablespaces, and the sizes of these and of the data directory, each list joined by tabs.
const LOCATIONS_QUERY: &str = "SELECT string_agg(pg_tablespace_location(oid), E'\\t' ORDER BY oid) FROM pg_tablespace \
    WHERE pg_tablespace_location(oid) LIKE '/%'";
const SIZES_QUERY: &str = "SELECT string_agg(pg_tablespace_size(oid)::text, E'\\t' ORDER BY oid) FROM pg_tablespace \
    WHERE spcname = 'pg_default' OR pg_tablespace_location(oid) LIKE '/%'";

/// The value of `--tablespace-mapping` that sends a tablespace to its staging directory.
fn render_mapping(location: &Path) -> String {
    let escape = |path: &Path| path.to_string_lossy().replace('=', "\\=");
    format!("{}={}", escape(location), escape(&linked_dirs::tablespace_staging(location)))
}

/// Makes a restored backup a standby, and removes the name of the staging directory from the settings that the restore
/// has written. pgBackRest repeats it in a `restore_command`, which must not override one in `settings` either.
fn adapt_backup(dir: &Path, has_restore_command: bool) -> io::Result<()> {
    let staging = data_dir::staging_dir(dir);
    let (from, to) = (staging.to_string_lossy(), dir.to_string_lossy());
    data_dir::edit_overrides(&staging, |line| line.contains(&*from).then(|| line.replace(&*from, &to)))?;
    data_dir::remove_overrides(&staging, |name| has_restore_command && name == "restore_command")?;
    Marker::StandbySignal.set(&staging, true)?;
    Marker::RecoverySignal.set(&staging, false)?;
    // The command may not have synced its files.
    Ok(rustix::fs::syncfs(fs::File::open(&staging)?)?)
}

impl Supervised {
    pub(super) async fn clone_primary(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        self.host = Host::resolve(&self.spec, &self.context).await?;
        self.host.with_data_dir(data_dir::discard_staging).await?;
        preflight::check_node(&self.spec, &self.host, &self.program).await?;
        let is_outside = self.outside_source(view).is_some();
        if !is_outside {
            self.ask_primary(view, 0).await?;
        }
        let tablespaces = self.prepare_tablespaces(view).await?;
        let mut warnings = Vec::from_iter(self.check_space(view, &tablespaces).await?);
        let has_backup_failed = std::mem::take(&mut self.is_from_backup);
        let command = self.spec.clone_command.clone().filter(|_| !is_outside && !has_backup_failed);
        let restored = match command {
            Some(command) => Some(self.restore_backup(view, &command, &warnings).await),
            None => None,
        };
        self.is_from_backup = restored == Some(Ok(()));
        if let Some(Err(error)) = restored {
            warnings.push(self.log_warning(format!("the primary is copied, because {}", error.text)));
            let (major, locations) = (self.host.major, tablespaces.clone());
            self.host.with_data_dir(move |_| linked_dirs::discard_restored(&locations, major)).await?;
        }
        if !self.is_from_backup {
            self.copy_primary(view, tablespaces, &warnings).await?;
        }
        self.host.with_data_dir(data_dir::install_staging).await?;
        self.rewound_in = None;
        self.expect_transition();
        Ok(self.create_report(ReplicationState::Recovering))
    }

    fn log_warning(&self, warning: String) -> String {
        tracing::warn!(id = %self.spec.id, "{warning}");
        warning
    }

    fn create_clone_report(&self, warnings: &[String]) -> ReplicationReport {
        let problem = (!warnings.is_empty()).then(|| warnings.join("; "));
        ReplicationReport { problem, ..self.create_report(ReplicationState::Cloning) }
    }

    /// Checks the directories of the primary's tablespaces on this node, and returns them.
    async fn prepare_tablespaces(&self, view: &ReplicationView) -> Attempt<Vec<PathBuf>> {
        // An outside primary may allow no queries. The clone then shows what is wrong.
        let locations = self.query_primary(view, LOCATIONS_QUERY).await.unwrap_or_default();
        let locations: Vec<PathBuf> = locations.split_terminator('\t').map(PathBuf::from).collect();
        let (major, checked) = (self.host.major, locations.clone());
        let find_problem = move |_: &Path| linked_dirs::prepare_clone(&checked, major);
        self.host.with_data_dir(find_problem).await?.map_or(Ok(()), |problem| Err(failed(problem)))?;
        Ok(locations)
    }

    /// Fails unless the clone has room on all disks. Returns a warning if its size is unknown: the query may take too
    /// long, and an outside primary may not allow it.
    async fn check_space(&self, view: &ReplicationView, locations: &[PathBuf]) -> Attempt<Option<String>> {
        let sizes = self.query_primary(view, SIZES_QUERY).await;
        let warning = sizes.as_ref().err().map(|error| {
            self.log_warning(format!(
                "the free space for the clone was not checked, because its size is unknown ({}); watch `df -h`",
                error.text
            ))
        });
        let sizes = sizes.unwrap_or_default();
        let data_disk = self.host.data_dir.parent().unwrap_or(&self.host.data_dir).to_owned();
        let dirs = [data_disk].into_iter().chain(locations.iter().cloned());
        let needs = dirs.zip(sizes.split('\t').map(|size| size.parse().unwrap_or(0)));
        preflight::check_space_for_clone(&self.host, needs.collect()).await?;
        Ok(warning)
    }

    /// Restores a backup into the staging directory, and checks that it can follow the primary.
    async fn restore_backup(
        &mut self,
        view: &ReplicationView,
        command: &str,
        warnings: &[String],
    ) -> Attempt<()> {
        let mut staging = self.host.clone();
        staging.data_dir = data_dir::staging_dir(&self.host.data_dir);
        staging.with_data_dir(|dir| fs::DirBuilder::new().mode(0o700).create(dir)).await?;
        let job = staging.shell_job(command).env("PGDATA", &staging.data_dir);
        let restored = self.run_copy(view, job, self.create_clone_report(warnings)).await;
        restored.map_err(|error| failed(error.text.replacen("sh ", "`clone_command` ", 1)))?;
        let unusable = |what: &str| failed(format!("`clone_command` has restored {what}"));
        let control = ControlData::read(&staging).await.map_err(|_| unusable("no database into $PGDATA"))?;
        if Some(&control.identity) != view.record.identity.as_ref() {
            return Err(unusable("another database"));
        } else if view.record.lineage.as_ref().is_none_or(|lineage| has_diverged(lineage, control.reached)) {
            return Err(unusable("a backup of an abandoned timeline"));
        } else if control.reached.timeline < view.record.lossy_epoch {
            // Until the first segment of the new timeline is archived, the server reads that of the old one beyond the
            // fork. It then reports the new timeline, so that the divergence cannot be detected.
            return Err(unusable("a backup from before a promotion that discarded WAL"));
        }
        let has_restore_command = self.spec.config.has_setting("restore_command");
        self.host.with_data_dir(move |dir| adapt_backup(dir, has_restore_command)).await
    }

    /// Copies the primary into the staging directories.
    async fn copy_primary(
        &mut self,
        view: &ReplicationView,
        tablespaces: Vec<PathBuf>,
        warnings: &[String],
    ) -> Attempt<()> {
        self.host.with_data_dir(data_dir::discard_staging).await?;
        let mut job = self.host.tool_job("pg_basebackup").arg("-d").arg(self.tool_connection(view)?);
        job = job.arg("-D").arg(data_dir::staging_dir(&self.host.data_dir));
        if view.source().is_some() {
            job = job.arg("-S").arg(config::slot_name(view.me));
        }
        let options =
            ["--wal-method=stream", "--checkpoint=fast", "--progress", "--no-manifest", "--no-password"];
        job = options.into_iter().fold(job, Job::arg);
        job = tablespaces.iter().fold(job, |job, location| job.arg("-T").arg(render_mapping(location)));
        let report = ReplicationReport { percent_done: Some(0), ..self.create_clone_report(warnings) };
        let copied = self.run_copy(view, job, report).await;
        if copied.is_err() {
            let discard = move |dir: &Path| {
                linked_dirs::discard_staging(&tablespaces).and_then(|()| data_dir::discard_staging(dir))
            };
            self.host.with_data_dir(discard).await?;
        }
        copied
    }
}
