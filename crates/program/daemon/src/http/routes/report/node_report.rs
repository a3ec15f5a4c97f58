//! One node's part of a support report.
//!
//! A node masks its part before it sends it. If it does not know the secrets, it withholds everything that can quote a
//! program, and keeps what explains the state of its database.

use super::archive::Archive;
use crate::http::routes::events::own_events;
use crate::http::routes::status::with_baseline;
use crate::http::{ApiState, compute};
use crate::logs::{Limits, LogRequest, READ_TIMEOUT, journal, read_local_logs};
use api::{EventQuery, LogLine, ReportQuery};
use model::SecretMask;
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

/// Nodes mask their own part since the release that introduced this protocol version.
const SELF_MASKING_PROTOCOL: u64 = 5;

/// The fields of the status that cannot quote a program.
const HARMLESS_STATUS_FIELDS: [&str; 10] = [
    "cluster",
    "revision",
    "node",
    "leader",
    "as_of",
    "profile",
    "version",
    "membership",
    "quorum",
    "database",
];

/// The fields that are kept of an event that can quote a program. They are names.
const HARMLESS_EVENT_FIELDS: [&str; 3] = ["node", "group", "resource"];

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
            (serde_json::to_value(status), describe_system(&reader.node), events)
        });
        match collected.await {
            Ok((status, system, events)) => {
                report.system = Some(system);
                report.status =
                    status.map_err(|error| report.missing.push(format!("no status: {error}"))).ok();
                report.events = events.map_err(|problem| report.missing.push(problem.message)).ok();
            }
            Err(error) => report.missing.push(format!("could not read the events: {error}")),
        }
        if !query.without_logs {
            report.collect_logs(api).await;
        }
        let mask = api.node.secret_mask();
        let masked = compute::run_short(move || report.masked_with(&mask)).await;
        masked.unwrap_or_else(|problem| Self { missing: vec![problem.message], ..Self::default() })
    }

    fn masked_with(mut self, mask: &SecretMask) -> Self {
        if !mask.is_known() {
            return self.without_output();
        }
        self.status.iter_mut().for_each(|status| mask.apply_to_json(status));
        for event in self.events.iter_mut().flatten() {
            event.text = mask.apply(&event.text);
            event.fields.values_mut().for_each(|field| mask.apply_to_json(field));
        }
        // The logs of resources are masked as they are read.
        self.daemon_log.iter_mut().chain(&mut self.missing).for_each(|line| *line = mask.apply(line));
        self
    }

    /// Withholds everything that can quote a program.
    fn without_output(mut self) -> Self {
        if let Some(Value::Object(status)) = &mut self.status {
            status.retain(|name, _| HARMLESS_STATUS_FIELDS.contains(&name.as_str()));
        }
        for event in
            self.events.iter_mut().flatten().filter(|it| events::catalogue::may_quote_programs(it.id))
        {
            SecretMask::WITHHELD.clone_into(&mut event.text);
            event.fields.retain(|name, _| HARMLESS_EVENT_FIELDS.contains(&name.as_str()));
        }
        self.missing.push(
            "the logs, the alarms and the details of most events are withheld, because secrets cannot be masked without \
             the cluster database; read them on the node with `steadfast events` and `journalctl -u steadfast`"
                .to_owned(),
        );
        Self { daemon_log: Vec::new(), resource_logs: Vec::new(), ..self }
    }

    /// Whether the report has data from a version that leaves the masking to the author of the archive.
    fn is_unmasked(&self) -> bool {
        let protocol = self.system.as_ref().and_then(|system| system["protocol"]["max"].as_u64());
        let has_data = self.status.is_some() || self.events.is_some() || !self.daemon_log.is_empty();
        has_data && protocol < Some(SELF_MASKING_PROTOCOL)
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
    pub(super) fn add_to(mut self, archive: &mut Archive, dir: &str) -> io::Result<()> {
        if self.is_unmasked() && !archive.can_mask() {
            self = self.without_output();
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use model::Timestamp;
    use std::io::Read as _;
    use std::sync::Arc;

    /// The contents of an archive whose author does not know the secrets, with the part of a node of this protocol.
    fn archive_with(protocol: u64, mask_of_node: Option<&SecretMask>) -> String {
        let (node, now): (model::NodeName, _) = ("n1".parse().unwrap(), Timestamp::default());
        let drafts: [events::Draft; 2] = [
            events::DatabaseUnreadable { path: "/db".to_owned(), problem: "bad checksum".to_owned() }.into(),
            events::NotificationFailed { recipient: "chat".to_owned(), problem: "sesame".to_owned() }.into(),
        ];
        let mut report = NodeReport {
            status: Some(json!({ "database": { "reason": "truncated" }, "alarms": ["sesame"] })),
            system: Some(json!({ "protocol": { "max": protocol } })),
            events: Some(drafts.map(|draft| draft.into_record(1, node.clone(), now)).to_vec()),
            daemon_log: vec!["login with sesame".to_owned()],
            ..NodeReport::default()
        };
        if let Some(mask) = mask_of_node {
            report = report.masked_with(mask);
        }
        let mut archive = Archive::new("report".to_owned(), now, Arc::new(SecretMask::unknown()));
        archive.add_part("history.json", Ok("sesame")).unwrap();
        report.add_to(&mut archive, "n1").unwrap();
        let (bytes, mut text) = (archive.finish_with_readme(&node).unwrap(), String::new());
        flate2::read::GzDecoder::new(&bytes[..]).read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn output_that_no_node_can_mask_is_withheld_and_the_state_of_the_database_is_kept() {
        let known = SecretMask::without_secrets().with_arguments(&["password=sesame".to_owned()]);
        for (protocol, mask, expected) in [
            (4, None, "Incomplete: n1: the logs"),
            (5, Some(&SecretMask::unknown()), "Incomplete: n1: the logs"),
            (5, Some(&known), "login with (secret)"),
        ] {
            let text = archive_with(protocol, mask);
            assert!(!text.contains("sesame"), "{text}");
            for part in
                [expected, "bad checksum", "truncated", "NOTIFICATION_FAILED", "history.json: withheld"]
            {
                assert!(text.contains(part), "{part} is not in {text}");
            }
        }
    }
}
