//! Applies changes of `settings` and `pg_hba`: by a reload, or by restarts of one instance at a time, the primary last.
//! A restart that an administrator requests proceeds in the same way.
//!
//! An instance that cannot run with the new configuration returns to the last one that worked, which is kept in its
//! data directory, and reports the problem. It keeps the new access rules unless those have the error (rule 12). Instances
//! learn of each other's progress through a node attribute.

use super::access::{self, HBA_FILE};
use super::control_data::STANDBY_LIMITS;
use super::generated::{read_file, write_file};
use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::minimums::{Minimum, is_met};
use super::operation::{OperationResult, failed};
use super::server::Server;
use super::spec::Spec;
use super::user_config::UserConfig;
use super::{config, tls};
use replica_supervision::{Duty, PendingRestart, StartOptions};
use resource_api::Outcome;
use resource_api::replication::{Peer, ReplicationView};
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// The file in the data directory with the last configuration that the server ran with, and the last access rules
/// that it accepted.
const WORKING_CONFIG_FILE: &str = "steadfast-settings.conf";
/// The same for the last configuration that it started with. A reload only logs some errors that prevent a start.
const STARTED_CONFIG_FILE: &str = "steadfast-settings.started.conf";
/// The node attribute with the fingerprint of the configuration that the server runs with.
const ATTRIBUTE: &str = "settings";
/// The generated file with the restart request that was current when the server was started.
const REQUEST_FILE: &str = "restart-request";
/// The delay before a rejected configuration is tried again. An administrator may have installed a missing library.
const REJECTION_RETRY_DELAY: Duration = Duration::from_secs(60);

/// How the server was started; the default if a previous monitor has done that.
#[derive(Debug, Default)]
pub(super) struct Started {
    pub(super) config: Option<UserConfig>,
    /// Settings that were raised to what replication needs.
    pub(super) minimums: Vec<Minimum>,
    pub(super) options: StartOptions,
}

/// The progress of the configuration on this node.
#[derive(Debug, Default)]
pub(super) struct Rollout {
    pub(super) started: Started,
    /// The error in the administrator's `pg_hba.conf`.
    pub(super) hba_error: Option<String>,
    /// The configuration that the last step has handled.
    handled: Option<UserConfig>,
    /// The content of [`STARTED_CONFIG_FILE`], once this monitor has written it.
    saved_start: Option<UserConfig>,
    rejection: Option<Rejection>,
}

/// The part of a configuration that has an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Settings,
    AccessRules,
}

impl Part {
    /// The part that may have caused a failed start with this log. The messages may be translated, or sent to syslog. The
    /// fallback for the access rules changes nothing if the server has accepted the current ones before.
    pub(super) fn from_start_log(log: &str) -> Self {
        let is_suspect = log.contains(HBA_FILE) || log.contains("syslog");
        if is_suspect { Self::AccessRules } else { Self::Settings }
    }
}

#[derive(Debug)]
struct Rejection {
    config: UserConfig,
    fallback: UserConfig,
    /// `AccessRules` if they have had an error, whatever the settings have had.
    part: Part,
    error: String,
    retry_at: Option<Instant>,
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

/// Records that the server which starts now fulfils the latest restart request.
pub(super) fn fulfil_restart_request(host: &Host, view: &ReplicationView) -> OperationResult<()> {
    let request = view.record.restart_requested.unwrap_or_default();
    write_file(host, REQUEST_FILE, &request.0.to_string()).map(drop)
}

fn is_restart_requested(host: &Host, view: &ReplicationView) -> bool {
    let fulfilled = || read_file(host, REQUEST_FILE)?.parse().ok();
    view.record.restart_requested.is_some_and(|request| Some(request.0) > fulfilled())
}

/// A database that has never run under the cluster worked without any parameters.
async fn read_config(host: &Host, name: &'static str) -> OperationResult<UserConfig> {
    let read = move |dir: &Path| Ok(optional_fs::read_text(dir.join(name))?.unwrap_or_default());
    host.with_data_dir(read).await.map(UserConfig)
}

async fn save_config(host: &Host, name: &'static str, config: &UserConfig) -> OperationResult<()> {
    let text = config.0.clone();
    host.with_data_dir(move |dir| file_store::write_atomic(&dir.join(name), text.as_bytes())).await
}

/// The first error in the generated `pg_hba.conf`.
async fn find_hba_error(server: &mut Server) -> OperationResult<Option<String>> {
    let rows = server
        .poll_rows("SELECT line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL LIMIT 1")
        .await?;
    let text = read_file(&server.host, HBA_FILE).unwrap_or_default();
    Ok(rows.first().map(|row| {
        let line = row
            .number_at(0)
            .and_then(|number| text.lines().nth(usize::try_from(number).ok()?.checked_sub(1)?));
        format!("{} in `{}`", row.text_at(1), line.unwrap_or_default())
    }))
}

/// Checks the settings without the running server.
async fn check_settings(server: &Server, wanted: &UserConfig) -> OperationResult<()> {
    let text = config::render_main(&server.spec, &server.host, wanted).await?;
    let candidate = write_file(&server.host, "candidate.conf", &text)?;
    let checked = run_tool(&server.server_job(&candidate).arg("-C").arg("port"), TOOL_TIMEOUT).await;
    checked.map_err(|error| {
        // The name of the generated file would not help.
        let text = error.text.trim_start_matches("postgres failed: ");
        failed(text.split_once(" in file \"").map_or(text, |(cause, _)| cause))
    })?;
    tls::check_tls_files(server, &candidate).await
}

/// Writes a configuration unless its settings have an error, and checks its access rules.
async fn install_config(
    server: &mut Server,
    wanted: &UserConfig,
) -> OperationResult<Option<(Part, Outcome)>> {
    if let Err(error) = check_settings(server, wanted).await {
        return Ok(Some((Part::Settings, error)));
    }
    config::write_user_files(&server.spec, &server.host, wanted).await?;
    Ok(find_hba_error(server).await?.map(|error| (Part::AccessRules, failed(error))))
}

impl Rollout {
    pub(super) fn has_new_config(&self, spec: &Spec) -> bool {
        self.handled.as_ref() != Some(&spec.config)
    }

    fn expire_rejection(&mut self, spec: &Spec) {
        self.rejection
            .take_if(|old| old.config != spec.config || old.retry_at.is_some_and(|at| at <= Instant::now()));
    }

    fn current_rejection(&self, spec: &Spec) -> Option<&Rejection> {
        self.rejection.as_ref().filter(|rejection| rejection.config == spec.config)
    }

    /// The parameters, or their fallback if they were rejected.
    pub(super) fn config_to_start(&self, spec: &Spec) -> UserConfig {
        self.current_rejection(spec).map_or(&spec.config, |rejection| &rejection.fallback).clone()
    }

    pub(super) fn describe_rejection(&self, spec: &Spec) -> Option<String> {
        let Rejection { part, error, .. } = self.current_rejection(spec)?;
        let kept = if *part == Part::AccessRules { "`settings` and `pg_hba`" } else { "`settings`" };
        Some(format!(
            "the server keeps its previous {kept}, because it does not accept the new ones ({error}); correct them and \
             apply again"
        ))
    }

    /// Returns to the settings of `earlier` because of `error`, and also to the rules of `working` if the new ones have
    /// had an error. Returns `false` if that is the configuration in use already.
    fn reject_config(
        &mut self,
        spec: &Spec,
        [earlier, working]: [&UserConfig; 2],
        (part, error): (Part, &str),
        may_retry: bool,
    ) -> bool {
        let known = self.current_rejection(spec).map(|rejection| rejection.part);
        let part = known.filter(|known| *known == Part::AccessRules).unwrap_or(part);
        let fallback = earlier.with_rules_of(if part == Part::AccessRules { working } else { &spec.config });
        if self.config_to_start(spec) == fallback {
            return false;
        }
        let retry_at = may_retry.then(|| Instant::now() + REJECTION_RETRY_DELAY);
        self.rejection = Some(Rejection {
            config: spec.config.clone(),
            fallback,
            part,
            error: error.to_owned(),
            retry_at,
        });
        true
    }

    /// Chooses the configuration for the start that follows a failed one. Returns `false` if there is no other to try.
    pub(super) async fn choose_other_settings(
        &mut self,
        server: &Server,
        failure: (Part, &str),
        may_retry: bool,
    ) -> OperationResult<bool> {
        let (spec, host) = (&server.spec, &server.host);
        self.expire_rejection(spec);
        let next = self.config_to_start(spec);
        if self.started.config.as_ref().is_some_and(|failed| *failed != next) {
            return Ok(true);
        }
        let working = read_config(host, WORKING_CONFIG_FILE).await?;
        let started = read_config(host, STARTED_CONFIG_FILE).await?;
        let has_settings_of = |earlier: &UserConfig| earlier.with_rules_of(&next) == next;
        let is_exhausted =
            has_settings_of(&working) || (has_settings_of(&started) && self.rejection.is_some());
        // Earlier versions did not record the starts.
        let has_started = host.with_data_dir(|dir| dir.join(STARTED_CONFIG_FILE).try_exists()).await?;
        let has_other_rules = failure.0 == Part::AccessRules && next.with_rules_of(&working) != next;
        let is_last_resort = is_exhausted && has_started && !has_other_rules;
        let earlier = if is_last_resort { &started } else { &working };
        Ok(self.reject_config(spec, [earlier, &working], failure, may_retry))
    }

    /// Writes and reloads the parameters, or else their fallback. Returns the one that it has chosen.
    async fn reload_config(&mut self, server: &mut Server) -> OperationResult<UserConfig> {
        access::locate_access_files(&mut server.host).await?;
        let mut wanted = self.config_to_start(&server.spec);
        if read_file(&server.host, "parameters").as_ref() == Some(&wanted.0) {
            if access::write_access_files(&server.spec, &server.host, &wanted).await? {
                server.reload_server();
            }
            return Ok(wanted);
        }
        // An unreadable file is no reason to reject the parameters.
        access::read_access_files(&server.host).await?;
        let working = read_config(&server.host, WORKING_CONFIG_FILE).await?;
        loop {
            let Some((part, error)) = install_config(server, &wanted).await? else {
                save_config(&server.host, WORKING_CONFIG_FILE, &working.with_rules_of(&wanted)).await?;
                break;
            };
            if !self.reject_config(&server.spec, [&working, &working], (part, &error.text), true) {
                config::write_user_files(&server.spec, &server.host, &wanted).await?;
                break;
            }
            wanted = self.config_to_start(&server.spec);
        }
        server.reload_server();
        Ok(wanted)
    }

    /// Applies the parameters as far as a reload can, and returns the restart that they or an administrator need.
    pub(super) async fn roll_out_settings(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        duty: &Duty,
    ) -> OperationResult<Option<PendingRestart>> {
        self.expire_rejection(&server.spec);
        self.handled = Some(server.spec.config.clone());
        if let Some(started) = self.started.config.clone()
            && self.saved_start.as_ref() != Some(&started)
        {
            save_config(&server.host, STARTED_CONFIG_FILE, &started).await?;
            self.saved_start = Some(started);
        }
        let wanted = self.reload_config(server).await?;
        self.hba_error =
            find_hba_error(server).await?.map(|error| format!("pg_hba.conf has an error: {error}"));
        let (is_primary, mark) = (matches!(duty, Duty::Primary { .. }), progress_mark(view, &wanted));
        match self.check_effect(server, view, &wanted, is_primary).await? {
            Application::Loading => {}
            Application::NeedsRestart(subject) => {
                let has_finished = |peer: &&Peer| {
                    server.attributes.read_value(&peer.name, ATTRIBUTE).as_ref() == Some(&mark)
                };
                let finished = view.peers.iter().filter(has_finished).map(|peer| peer.id).collect();
                return Ok(Some(PendingRestart { subject, finished }));
            }
            // The next restart must leave a replica that can take over.
            Application::Complete
                if matches!(duty, Duty::Standby(own) if !own.is_verified) && view.source().is_some() => {}
            Application::Complete => server.attributes.announce_value(ATTRIBUTE, mark),
        }
        Ok(None)
    }

    async fn check_effect(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        wanted: &UserConfig,
        is_primary: bool,
    ) -> OperationResult<Application> {
        let has_raised_limits = is_primary && !self.started.options.raised_limits.is_empty();
        let is_requested = is_restart_requested(&server.host, view);
        if !has_raised_limits
            && !is_requested
            && read_config(&server.host, WORKING_CONFIG_FILE).await? == *wanted
        {
            return Ok(Application::Complete);
        }
        let row =
            server.query_row(&pending_restart_query(wanted, is_primary, &self.started.minimums)).await?;
        if row.text_at(0) != wanted.fingerprint() {
            server.reload_server();
            return Ok(Application::Loading);
        }
        // A restart cannot apply more than the last one did, unless that was a standby's with raised limits.
        let is_applied = self.started.config.as_ref() == Some(wanted) && !has_raised_limits;
        if !row.text_at(1).is_empty() && !is_applied {
            return Ok(Application::NeedsRestart(format!("the restart for {}", row.text_at(1))));
        } else if is_requested {
            return Ok(Application::NeedsRestart("the requested restart".to_owned()));
        } else if is_primary {
            self.started.options.raised_limits.clear();
        }
        save_config(&server.host, WORKING_CONFIG_FILE, wanted).await.map(|()| Application::Complete)
    }
}

/// How far the server has applied a configuration.
enum Application {
    Loading,
    /// The subject of the restart, as a noun phrase.
    NeedsRestart(String),
    Complete,
}
