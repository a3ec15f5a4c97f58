//! Finds the hosts and the unsafe settings in the output of `drbdadm dump` and `drbdsetup show`.

use std::net::IpAddr;

/// The options of the `net` section that must have one of these values. The first value is DRBD's default.
const NET_OPTIONS: [(&str, &[&str], Risk); 7] = [
    ("protocol", &["C"], Risk::StaleReplica),
    ("on-congestion", &["block"], Risk::StaleReplica),
    ("allow-two-primaries", &["no"], Risk::Other),
    ("after-sb-0pri", &["disconnect", "discard-zero-changes"], Risk::Other),
    ("after-sb-1pri", &["disconnect", "consensus"], Risk::Other),
    ("after-sb-2pri", &["disconnect"], Risk::Other),
    ("rr-conflict", &["disconnect", "retry-connect"], Risk::Other),
];
/// The only policy that suspends writes until the handler has returned.
const FENCING_POLICY: &str = "resource-and-stonith";
pub(in crate::types) const USERMODE_HELPER_PATH: &str = "/sys/module/drbd/parameters/usermode_helper";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Risk {
    /// The primary can acknowledge a write that a member of the in-sync set lacks.
    StaleReplica,
    Other,
}

/// An `on` or `floating` section.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::types) struct Host {
    pub(in crate::types) names: Vec<String>,
    pub(in crate::types) address: Option<IpAddr>,
}

/// The settings of a resource on this node.
#[derive(Debug, Default)]
pub(in crate::types) struct Settings {
    pub(in crate::types) hosts: Vec<Host>,
    /// The place of the resource in the configuration, as `FILE:LINE`.
    location: Option<String>,
    /// The changes that the configuration file needs.
    changes: Vec<(String, Risk)>,
    /// The unsafe settings that are in effect in the kernel.
    kernel_changes: Vec<(String, Risk)>,
    /// The reason why no handler can work on this node, as a clause with the remedy.
    pub(in crate::types) handler_problem: Option<String>,
}

/// The words before a `;` or a `{`, without their quotes.
type Statement = Vec<String>;

impl Settings {
    /// `program` is the path of `steadfast` to recommend. `is_installed` checks the program that a handler names.
    pub(in crate::types) fn parse(
        file: &str,
        kernel: &str,
        program: &str,
        is_installed: &dyn Fn(&str) -> bool,
    ) -> Self {
        let (configured, running) = (split_statements(file), split_statements(kernel));
        // DRBD 9 has moved `fencing` to the `net` section, and has added node IDs.
        let section = if values(&running, "node-id").next().is_some() { "net" } else { "disk" };
        let fencing = (format!("set `{section} {{ fencing {FENCING_POLICY}; }}`"), Risk::StaleReplica);
        let has_other_policy =
            |all: &[Statement]| values(all, "fencing").any(|policy| policy != FENCING_POLICY);
        let lacks_policy = has_other_policy(&configured) || values(&configured, "fencing").next().is_none();
        let mut changes = Vec::from_iter(lacks_policy.then(|| fencing.clone()));
        changes.extend(check_handlers(&configured, program, is_installed));
        changes.extend(check_net_options(&configured));
        let mut kernel_changes = check_net_options(&running);
        kernel_changes.extend(has_other_policy(&running).then_some(fencing));
        let location = file.lines().find_map(|line| line.strip_prefix("# defined at ")).map(str::to_owned);
        Self { hosts: find_hosts(&configured), location, changes, kernel_changes, handler_problem: None }
    }

    /// Whether the primary waits for every member of the in-sync set until its removal has been committed.
    pub(in crate::types) fn keeps_replicas_current(&self) -> bool {
        self.handler_problem.is_none()
            && self.changes.iter().chain(&self.kernel_changes).all(|(_, risk)| *risk != Risk::StaleReplica)
    }

    /// The changes that make the settings safe, as a clause.
    pub(in crate::types) fn describe_problem(&self, resource: &str) -> Option<String> {
        if let Some(problem) = &self.handler_problem {
            return Some(format!("DRBD resource {resource} has unsafe settings: {problem}"));
        }
        let adjust = format!("run `drbdadm adjust {resource}`");
        if self.changes.is_empty() {
            let is_pending = !self.kernel_changes.is_empty();
            return is_pending
                .then(|| format!("DRBD resource {resource} still runs with unsafe settings: {adjust}"));
        }
        let changes: Vec<&str> = self.changes.iter().map(|(change, _)| change.as_str()).collect();
        let (location, changes) =
            (self.location.as_deref().unwrap_or("its configuration"), changes.join(", "));
        Some(format!("DRBD resource {resource} has unsafe settings: in {location}, {changes}, then {adjust}"))
    }
}

/// Checks the module parameter that names the program through which the kernel calls all handlers. LINSTOR and Ganeti
/// disable it.
pub(in crate::types) fn check_usermode_helper(value: &str) -> Option<String> {
    let value = value.trim();
    matches!(value.rsplit('/').next()?, "disabled" | "true").then(|| {
        format!(
            "the kernel calls no handlers, because `usermode_helper` is {value}; remove that option from /etc/modprobe.d, \
             and run `echo -n /sbin/drbdadm >{USERMODE_HELPER_PATH}`"
        )
    })
}

fn check_net_options(statements: &[Statement]) -> Vec<(String, Risk)> {
    let check = |(name, allowed, risk): (&str, &[&str], Risk)| {
        let default = allowed.first()?;
        let is_unsafe = values(statements, name).any(|value| !allowed.contains(&value));
        is_unsafe.then(|| (format!("set `net {{ {name} {default}; }}`"), risk))
    };
    NET_OPTIONS.into_iter().filter_map(check).collect()
}

fn check_handlers(
    statements: &[Statement],
    program: &str,
    is_installed: &dyn Fn(&str) -> bool,
) -> Vec<(String, Risk)> {
    let set = |handler: &str| format!("set `handlers {{ {handler} \"{program} drbd {handler}\"; }}`");
    // Any other command could replace the exit code.
    let is_ours = |command: &str| match command.split_whitespace().collect::<Vec<_>>()[..] {
        [word, "drbd", "fence-peer"] => word.rsplit('/').next() == Some("steadfast") && is_installed(word),
        _ => false,
    };
    let calls_pacemaker =
        |handler: &str| values(statements, handler).any(|command| command.contains("crm-unfence-peer"));
    let mut changes = Vec::new();
    if !values(statements, "fence-peer").last().is_some_and(is_ours) {
        changes.push((set("fence-peer"), Risk::StaleReplica));
    }
    if calls_pacemaker("unfence-peer") {
        changes.push((set("unfence-peer"), Risk::Other));
    }
    if calls_pacemaker("after-resync-target") {
        changes.push((
            "remove `crm-unfence-peer` from the handler `after-resync-target`".to_owned(),
            Risk::Other,
        ));
    }
    changes
}

/// The values of all options with this name. An option without a value is a flag that is set.
fn values<'a>(statements: &'a [Statement], name: &'a str) -> impl Iterator<Item = &'a str> {
    let named = statements.iter().filter(move |words| words.first().is_some_and(|first| first == name));
    named.map(|words| words.get(1).map_or("yes", String::as_str))
}

fn find_hosts(statements: &[Statement]) -> Vec<Host> {
    let parse_address =
        |word: &String| word.rsplit_once(':')?.0.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let mut hosts: Vec<Host> = Vec::new();
    for (keyword, rest) in statements.iter().filter_map(|words| words.split_first()) {
        let address = rest.iter().find_map(parse_address);
        match keyword.as_str() {
            "on" => hosts.push(Host { names: rest.to_vec(), address: None }),
            "floating" => hosts.push(Host { names: Vec::new(), address }),
            "address" => {
                hosts.iter_mut().rev().take(1).for_each(|host| host.address = host.address.or(address));
            }
            _ => {}
        }
    }
    hosts
}

fn split_statements(text: &str) -> Vec<Statement> {
    let (mut statements, mut words, mut word) = (Vec::new(), Statement::new(), String::new());
    let (mut chars, mut is_quoted) = (text.chars(), false);
    while let Some(c) = chars.next() {
        match c {
            '"' => is_quoted = !is_quoted,
            '\\' if is_quoted => word.extend(chars.next()),
            _ if is_quoted => word.push(c),
            '#' => _ = chars.find(|c| *c == '\n'),
            _ if c.is_whitespace() || matches!(c, ';' | '{' | '}') => {
                words.extend(Some(std::mem::take(&mut word)).filter(|word| !word.is_empty()));
                if !c.is_whitespace() {
                    statements.push(std::mem::take(&mut words));
                }
            }
            _ => word.push(c),
        }
    }
    statements
}
