//! Parses the node configuration (`steadfast.toml`), with the same diagnostics as the cluster configuration.

use crate::diagnostic::Diagnostic;
use crate::findings::Findings;
use crate::invisible::{describe_invisible, strip_invisible};
use crate::keys::{NODE_CONFIG, TOP_LEVEL, headers_for_key};
use crate::nearest::nearest;
use crate::parse::parse_toml;
use crate::place::{Located, excerpt};
use crate::read::Section;
use crate::spans::normalize_duration;
use crate::types::format_list;
use crate::value::to_i64;
use model::desired::parse_duration;
use model::{AbsolutePath, Endpoint, NodeName};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The maximum number of distinct addresses of a node.
const NETWORKS_MAX: usize = 8;

/// The port that is suggested for a `listen` without one.
const USUAL_PORT: u16 = 7400;

pub(crate) const WATCHDOG_TIMEOUT_RANGE_MS: RangeInclusive<u64> = 1_000..=600_000;

/// A node configuration that was parsed without errors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeConfig {
    pub node: NodeName,
    /// One endpoint per network, all on the same port, with `listen` first.
    pub endpoints: Vec<Endpoint>,
    pub options: NodeOptions,
}

/// The optional keys. The caller supplies their defaults, which differ between nodes and witnesses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeOptions {
    pub data_dir: Option<AbsolutePath>,
    pub socket: Option<AbsolutePath>,
    pub watchdog: Option<WatchdogChoice>,
    /// In whole seconds, the resolution of watchdog devices.
    pub watchdog_timeout: Option<Duration>,
    /// In lower case.
    pub console_names: Vec<String>,
    pub console_certificate: Option<AbsolutePath>,
}

/// The value of the key `watchdog`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchdogChoice {
    Off,
    Auto,
    Device(AbsolutePath),
}

/// The inputs other than the text that determine whether a node configuration is valid.
#[derive(Debug, Clone, Copy)]
pub struct NodeEnvironment {
    /// Whether a watchdog is used if the file has no key `watchdog`.
    pub has_default_watchdog: bool,
    /// Whether the TLS library accepts a name in a certificate.
    pub is_dns_name: fn(&str) -> bool,
}

/// Parses and validates a node configuration, or returns all its errors in file order.
pub fn parse_node_config(text: &str, environment: NodeEnvironment) -> Result<NodeConfig, Vec<Diagnostic>> {
    let mut findings = Findings::new(text);
    let config = parse_toml(text, &mut findings).and_then(|table| {
        read_config(
            &Section::new(&table, 0..0, "the node configuration".to_owned()),
            environment,
            &mut findings,
        )
    });
    config.filter(|_| !findings.has_errors()).ok_or_else(|| findings.into_list())
}

/// Returns `None` only if an error was reported.
fn read_config(
    file: &Section<'_>,
    environment: NodeEnvironment,
    findings: &mut Findings<'_>,
) -> Option<NodeConfig> {
    // The keys below a header belong to that section, so they would also be reported as missing.
    if let Some((key, _)) = file.entries().iter().find(|(_, value)| {
        let first = value.get_ref().as_array().and_then(|items| items.first()).unwrap_or(value);
        first.get_ref().is_table() && findings.has_header(&first.span())
    }) {
        let remedy = match key.value != "node" && TOP_LEVEL.has_key(key.value) {
            true => "this one belongs in the cluster configuration, which `steadfast apply` reads",
            false => "remove this header",
        };
        findings.error(&key.span, format!("{} has no sections: {remedy}", file.label));
        return None;
    }
    check_keys(file, findings);
    let node = file.required("node", "the node's name, such as node = \"n1\"", findings);
    let endpoints = read_endpoints(file, findings);
    let parse_name = |name: &str| (environment.is_dns_name)(name).then(|| name.to_lowercase());
    let console_names =
        read_items(file, "console_names", "a DNS name such as n1.example.org", parse_name, findings);
    let mut options = NodeOptions {
        watchdog: read_watchdog(file, findings),
        watchdog_timeout: read_watchdog_timeout(file, findings),
        console_names: console_names.unwrap_or_default(),
        ..NodeOptions::default()
    };
    NODE_CONFIG.read_fields(file, &mut options, findings);
    check_paths(file, findings);
    let is_off_by_default = file.get("watchdog").is_none() && !environment.has_default_watchdog;
    if is_off_by_default || options.watchdog == Some(WatchdogChoice::Off) {
        let message =
            "`watchdog_timeout` requires a `watchdog`: set watchdog = \"auto\", or remove the timeout";
        report_if_set(file, "watchdog_timeout", message, findings);
    }
    Some(NodeConfig { node: node?.value, endpoints: endpoints?, options })
}

fn check_keys(file: &Section<'_>, findings: &mut Findings<'_>) {
    let known = NODE_CONFIG.key_names();
    for (key, _) in file.entries().iter().filter(|(key, _)| !known.contains(&key.value)) {
        match headers_for_key(key.value) {
            Some(headers) => findings.error(
                &key.span,
                format!(
                    "`{}` is a key of {headers} in the cluster configuration, not of {}",
                    key.value, file.label
                ),
            ),
            None => file.report_unknown_key(&file.label, key, &known, findings),
        }
    }
}

/// Reports paths that are valid only because a file name may contain invisible characters.
fn check_paths(file: &Section<'_>, findings: &mut Findings<'_>) {
    for (key, value) in file.entries() {
        let path = value.get_ref().as_str().filter(|text| text.parse::<AbsolutePath>().is_ok());
        if let Some((path, invisible)) = path.and_then(|path| Some((path, describe_invisible(path)?))) {
            let message = format!("the path in `{}` {invisible}", excerpt(key.value));
            findings.error_with(&value.span(), message, Some(strip_invisible(path)));
        }
    }
}

/// Reports an error at the key `name`, if the file has it.
fn report_if_set(file: &Section<'_>, name: &str, message: &str, findings: &mut Findings<'_>) {
    if let Some((key, _)) = file.entries().iter().find(|(key, _)| key.value == name) {
        findings.error(&key.span, message);
    }
}

/// Reports an invalid string, and names an invisible character in it.
fn report_invalid(
    text: &Located<&str>,
    message: &str,
    suggestion: Option<String>,
    findings: &mut Findings<'_>,
) {
    let invisible = describe_invisible(text.value).map(|invisible| format!("; the value {invisible}"));
    findings.error_with(&text.span, format!("{message}{}", invisible.unwrap_or_default()), suggestion);
}

fn read_listen(file: &Section<'_>, findings: &mut Findings<'_>) -> Option<Endpoint> {
    file.require_key("listen", "an address and port, such as listen = \"10.0.0.1:7400\"", findings);
    let text = file.text_with_hint("listen", |_| false, findings)?;
    let parsed = text.value.parse::<Endpoint>();
    if let Err(error) = &parsed {
        let visible = strip_invisible(text.value);
        let with_port = visible.parse().map(|ip| SocketAddr::new(ip, USUAL_PORT).to_string());
        let suggestion = Some(with_port.unwrap_or(visible)).filter(|text| text.parse::<Endpoint>().is_ok());
        report_invalid(&text, &error.to_string(), suggestion, findings);
    }
    parsed.ok()
}

fn read_endpoints(file: &Section<'_>, findings: &mut Findings<'_>) -> Option<Vec<Endpoint>> {
    let listen = read_listen(file, findings);
    let expected = "an IP address without a port or prefix length, such as 10.0.1.1";
    let networks = read_items(file, "networks", expected, |text| text.parse::<IpAddr>().ok(), findings);
    let (listen, networks) = (listen?, networks?);
    if !networks.is_empty() && !networks.contains(&listen.0.ip()) {
        let message = format!("`networks` must include the address of `listen`, {}", listen.0.ip());
        report_if_set(file, "networks", &message, findings);
    }
    let mut seen = BTreeSet::new();
    let all = std::iter::once(listen).chain(networks.into_iter().map(|ip| listen.with_ip(ip)));
    let endpoints: Vec<Endpoint> = all.filter(|endpoint| seen.insert(*endpoint)).collect();
    if endpoints.len() > NETWORKS_MAX {
        report_if_set(file, "networks", &format!("at most {NETWORKS_MAX} networks are supported"), findings);
    }
    Some(endpoints)
}

/// Reads a list of strings; `None` if an error was reported. Unlike in the cluster configuration, the list may be empty
/// and may have duplicates.
fn read_items<T>(
    file: &Section<'_>,
    key: &str,
    expected_item: &str,
    parse: impl Fn(&str) -> Option<T>,
    findings: &mut Findings<'_>,
) -> Option<Vec<T>> {
    const EXPECTED: &str = "a list of quoted strings";
    let Some(value) = file.get(key) else { return Some(Vec::new()) };
    let Some(items) = value.get_ref().as_array() else {
        let text = value.get_ref().as_str().unwrap_or_default();
        let words = || text.split([',', ';', ' ']).filter(|word| !word.is_empty());
        let suggestion = format_list(words()).filter(|_| words().all(|word| parse(word).is_some()));
        file.wrong_type(key, EXPECTED, value, suggestion, findings);
        return None;
    };
    let mut values = Vec::new();
    for item in items {
        match item.get_ref().as_str().map(|text| (text, parse(text))) {
            Some((_, Some(value))) => values.push(value),
            Some((text, None)) => {
                let message = format!("`{}` is not {expected_item}", excerpt(text));
                let suggestion = Some(strip_invisible(text)).filter(|text| parse(text).is_some());
                report_invalid(&Located { value: text, span: item.span() }, &message, suggestion, findings);
            }
            None => file.wrong_type(key, EXPECTED, item, None, findings),
        }
    }
    (values.len() == items.len()).then_some(values)
}

fn read_watchdog(file: &Section<'_>, findings: &mut Findings<'_>) -> Option<WatchdogChoice> {
    let value = file.get("watchdog")?;
    let Some(text) = value.get_ref().as_str() else {
        let suggestion = value.get_ref().as_bool().map(|is_on| if is_on { "\"auto\"" } else { "\"off\"" });
        let expected = "\"auto\", \"off\" or the quoted path of a device";
        file.wrong_type("watchdog", expected, value, suggestion.map(str::to_owned), findings);
        return None;
    };
    match (text, text.parse::<AbsolutePath>()) {
        ("off", _) => Some(WatchdogChoice::Off),
        ("auto", _) => Some(WatchdogChoice::Auto),
        (_, Ok(path)) => Some(WatchdogChoice::Device(path)),
        (_, Err(error)) => {
            let message = format!("{error}; or use `auto` to detect a watchdog, or `off` for none");
            let suggestion = nearest(text, ["auto", "off"]).map(str::to_owned);
            report_invalid(&Located { value: text, span: value.span() }, &message, suggestion, findings);
            None
        }
    }
}

fn read_watchdog_timeout(file: &Section<'_>, findings: &mut Findings<'_>) -> Option<Duration> {
    let (min_s, max_s) = (WATCHDOG_TIMEOUT_RANGE_MS.start() / 1_000, WATCHDOG_TIMEOUT_RANGE_MS.end() / 1_000);
    let expected = format!("a timeout in whole seconds, `{min_s}s` to `{max_s}s`");
    let is_valid =
        |timeout: &Duration| timeout.subsec_nanos() == 0 && (min_s..=max_s).contains(&timeout.as_secs());
    let parse = |text: &str| parse_duration(text).filter(is_valid);
    let suggest = |text: &str| {
        Some(normalize_duration(text).unwrap_or(format!("{text}s"))).filter(|text| parse(text).is_some())
    };
    let value = file.get("watchdog_timeout")?;
    let Some(text) = value.get_ref().as_str() else {
        let seconds = value.get_ref().as_integer().and_then(to_i64);
        let suggestion =
            seconds.and_then(|seconds| suggest(&seconds.to_string())).map(|text| format!("\"{text}\""));
        file.wrong_type("watchdog_timeout", &expected, value, suggestion, findings);
        return None;
    };
    let timeout = parse(text);
    if timeout.is_none() {
        let (message, suggestion) =
            (format!("`{}` is not {expected}", excerpt(text)), suggest(&strip_invisible(text)));
        report_invalid(&Located { value: text, span: value.span() }, &message, suggestion, findings);
    }
    timeout
}
