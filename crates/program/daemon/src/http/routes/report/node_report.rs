//! One node's part of a support report.

use super::archive::Archive;
use crate::http::ApiState;
use crate::http::routes::events::own_events;
use crate::http::routes::status::with_baseline;
use crate::logs::{Limits, LogRequest, READ_TIMEOUT, journal, read_local_logs};
use api::{EventQuery, LogLine, ReportQuery};
use model::stored::{EventRecord, PROTOCOL, SoftwareVersion};
use node_runtime::member::LocalMember;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::io;
use tokio::time::Instant;

/// The number of events from each node.
pub(super) const EVENTS_MAX: u32 = 5_000;

/// The number of lines from each resource.
const RESOURCE_LINES_MAX: u32 = 500;

/// The amount of the daemon's own journal.
const DAEMON_LOG_LIMITS: Limits = Limits { lines: 2_000, bytes: 1 << 20 };

/// The data from one node. The status is untyped, so that the fields of a later version are preserved.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::http) struct NodeReport {
    pub(super) status: Option<Value>,
    pub(super) system: Option<Value>,
    pub(super) events: Option<Vec<EventRecord>>,
    pub(super) daemon_log: Vec<String>,
    pub(super) resource_logs: Vec<LogLine>,
    /// The reasons why parts are missing.
    pub(super) missing: Vec<String>,
}

impl NodeReport {
    pub(super) async fn collect_locally(
        api: &ApiState,
        manager: &component_manager::Node,
        query: ReportQuery,
    ) -> Self {
        let status = with_baseline(node_runtime::status::status(&api.overview).await, manager);
        let mut report = Self::default();
        // The event log has a lock that real-time threads take, so it must not be read at normal priority.
        let reader = api.clone();
        let collected = scheduling::run_at_low_real_time(move || {
            let events =
                own_events(&reader.node, EventQuery { limit: Some(EVENTS_MAX), ..EventQuery::default() });
            (serde_json::to_value(status).ok(), describe_system(&reader.node), events)
        });
        match collected.await {
            Ok((status, system, events)) => {
                (report.status, report.system) = (status, Some(system));
                report.events = events.map_err(|problem| report.missing.push(problem.message)).ok();
            }
            Err(error) => report.missing.push(format!("could not read the events: {error}")),
        }
        if !query.without_logs {
            report.collect_logs(api).await;
        }
        report
    }

    async fn collect_logs(&mut self, api: &ApiState) {
        match journal::read_unit("steadfast.service", None, DAEMON_LOG_LIMITS, Instant::now() + READ_TIMEOUT)
            .await
        {
            Ok(excerpt) => {
                let lines = excerpt.lines.into_iter();
                self.daemon_log =
                    lines.map(|(time, text)| format_line(time.map(String::from).as_deref(), &text)).collect();
            }
            Err(why) => self.missing.push(format!("could not read the daemon's journal: {why}")),
        }
        match read_local_logs(api, LogRequest { lines: RESOURCE_LINES_MAX, ..LogRequest::default() }).await {
            Ok(logs) => {
                self.resource_logs = logs.lines;
                self.missing.extend(logs.warnings);
            }
            Err(problem) => self.missing.push(problem.message),
        }
    }

    /// Adds the node's files to the directory `dir` of the archive.
    pub(super) fn add_to(self, archive: &mut Archive, dir: &str) -> io::Result<()> {
        for why in &self.missing {
            archive.record_missing(dir, why);
        }
        let events = self.events.map(serde_json::to_value).transpose()?;
        for (name, value) in [("status", self.status), ("system", self.system), ("events", events)] {
            if let Some(value) = value {
                archive.add_json(&format!("{dir}/{name}.json"), &value)?;
            }
        }
        if !self.daemon_log.is_empty() {
            archive.add_text(&format!("{dir}/daemon.log"), self.daemon_log.concat())?;
        }
        for lines in self.resource_logs.chunk_by(|a, b| a.resource == b.resource) {
            let path = format!("{dir}/logs/{}.log", lines[0].resource.replace('/', "+"));
            archive.add_text(
                &path,
                lines.iter().map(|line| format_line(line.time.as_deref(), &line.text)).collect(),
            )?;
        }
        Ok(())
    }
}

fn format_line(time: Option<&str>, text: &str) -> String {
    time.map_or_else(|| format!("{text}\n"), |time| format!("{time} {text}\n"))
}

/// Describes the software and the node configuration. The values come from the parsed file, so comments are omitted.
fn describe_system(node: &LocalMember) -> Value {
    let (config, kernel) = (&node.config, rustix::system::uname());
    let release = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let distribution = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    let watchdog = config.watchdog.as_ref();
    json!({
        "version": SoftwareVersion::current().to_string(),
        "protocol": PROTOCOL,
        "distribution": distribution.map(|name| name.trim_matches('"')),
        "kernel": kernel.release().to_string_lossy(),
        "architecture": kernel.machine().to_string_lossy(),
        "node_configuration": {
            "node": config.node,
            "data_dir": config.data_dir.to_string_lossy(),
            "socket": config.socket.to_string_lossy(),
            "endpoints": config.endpoints,
            "watchdog": watchdog.map(|watchdog| watchdog.device_label().to_string_lossy()),
            "watchdog_timeout_s": watchdog.and_then(|watchdog| watchdog.timeout).map(|timeout| timeout.as_secs()),
            "console_names": config.console_names,
        },
    })
}

#[cfg(test)]
crate::golden::formats!("report-node-report": NodeReport);
