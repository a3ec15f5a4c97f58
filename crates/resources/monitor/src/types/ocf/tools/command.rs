//! Parses the command lines of the emulated tools.
//!
//! Only the Pacemaker options that agents use are supported. Short options can be combined.

/// A parsed tool command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// An action on the promotion score of a resource; without a name, of the calling agent's resource.
    Score { resource: Option<String>, node: Option<String>, what: AttributeAction },
    /// An action on an attribute.
    Attribute { whose: AttributeScope, name: String, what: AttributeAction },
    /// A change of a transient node attribute that affects placement only after a delay.
    DelayedUpdate { node: Option<String>, name: String, value: Option<String>, delay_ms: u64 },
    /// Print the value of an attribute on every node.
    AttributeOfAll { name: String },
    /// A command that has no effect in this emulation.
    NoOp,
    /// Print the name of this node.
    NodeName,
    /// Print the number of this node.
    NodeNumber,
    /// List all nodes.
    Nodes,
    /// List the online nodes.
    Partition,
    /// Print whether this node has quorum.
    Quorum,
    /// Print the cluster status.
    Status(StatusFormat),
    /// Print where a resource runs; only the node names if `quiet` is set.
    Locate { resource: String, quiet: bool },
    /// Print a meta attribute of a resource, such as `notify` or `clone-max`.
    Meta { resource: String, name: String },
    /// Ban a resource from a node, or clear the ban.
    Ban { resource: String, node: Option<String>, on: bool },
    /// Print the CIB, or the elements that match an XPath expression.
    Document { xpath: Option<String> },
    /// Print the Pacemaker version.
    Version,
}

/// The scope of an attribute.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AttributeScope {
    /// A node, by default this one. A `lasting` attribute survives a restart of the node.
    Node { node: Option<String>, lasting: bool },
    /// The whole cluster. `implied` is set if the command line specifies no scope.
    Cluster { implied: bool },
}

/// The output format of the cluster status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatusFormat {
    /// The current XML format (`--output-as=xml`).
    Xml,
    /// The legacy XML format (`--as-xml`).
    LegacyXml,
    Text,
}

/// The action on a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AttributeAction {
    Query { quiet: bool, default: Option<String> },
    Set(String),
    Delete,
}

/// The options of a tool: short name, long name and meaning.
type Options = &'static [(char, &'static str, OptionKind)];

/// Builds a command from a tool's name and parsed options. The error is printed by the tool.
type CommandBuilder = fn(&str, &ParsedOptions) -> Result<Command, String>;

#[derive(Clone, Copy, PartialEq)]
enum OptionKind {
    Update,
    Delete,
    Query,
    Quiet,
    Default,
    Name,
    Node,
    /// The section of the cluster configuration.
    Type,
    /// A promotion score. Its argument, the resource, is optional: it is attached, or the next word unless that
    /// starts with `-`. No other supported option has an optional argument.
    Promotion,
    /// An ignored option that takes a value.
    IgnoredWithValue,
    /// An ignored option without a value.
    IgnoredFlag,
    /// This and the following options belong to `crm_node`.
    NodeName,
    NodeNumber,
    Nodes,
    Partition,
    Quorum,
    /// This and the following options belong to `attrd_updater`.
    AllNodes,
    Delay,
    UpdateDelay,
    /// An update that also sets the delay. As in Pacemaker, it takes effect immediately.
    UpdateBoth,
    /// The lifetime of an attribute.
    Lifetime,
    /// This and the following options belong to `crm_mon`.
    Form,
    LegacyXml,
    OneShot,
    /// This and the following options belong to `crm_resource`.
    Ban,
    Clear,
    Resource,
    Locate,
    Meta,
    Parameter,
    Utilization,
    /// An option of `cibadmin`.
    Xpath,
    /// An option of `pacemakerd`.
    Version,
}

impl OptionKind {
    fn takes_value(self) -> bool {
        use OptionKind::{
            Default, Delay, Form, IgnoredWithValue, Lifetime, Name, Node, Parameter, Resource, Type, Update,
            UpdateBoth, Xpath,
        };
        matches!(
            self,
            Update
                | UpdateBoth
                | Delay
                | Default
                | Name
                | Node
                | Type
                | Lifetime
                | Form
                | Resource
                | Parameter
                | Xpath
                | IgnoredWithValue
        )
    }
}

const CRM_ATTRIBUTE: Options = &[
    ('v', "update", OptionKind::Update),
    ('D', "delete", OptionKind::Delete),
    ('G', "query", OptionKind::Query),
    ('q', "quiet", OptionKind::Quiet),
    ('Q', "", OptionKind::Quiet),
    ('d', "default", OptionKind::Default),
    ('n', "name", OptionKind::Name),
    ('N', "node", OptionKind::Node),
    ('U', "uname", OptionKind::Node),
    ('t', "type", OptionKind::Type),
    ('p', "promotion", OptionKind::Promotion),
    ('l', "lifetime", OptionKind::Lifetime),
    ('s', "set-name", OptionKind::IgnoredWithValue),
    ('i', "id", OptionKind::IgnoredWithValue),
    ('r', "resource", OptionKind::Resource),
    ('z', "utilization", OptionKind::IgnoredFlag),
    ('V', "verbose", OptionKind::IgnoredFlag),
    ('!', "inhibit-policy-engine", OptionKind::IgnoredFlag),
];

const ATTRD_UPDATER: Options = &[
    ('U', "update", OptionKind::Update),
    ('B', "update-both", OptionKind::UpdateBoth),
    ('v', "", OptionKind::Update),
    ('D', "delete", OptionKind::Delete),
    ('Q', "query", OptionKind::Query),
    ('n', "name", OptionKind::Name),
    ('N', "node", OptionKind::Node),
    ('d', "delay", OptionKind::Delay),
    ('Y', "update-delay", OptionKind::UpdateDelay),
    ('S', "set", OptionKind::IgnoredWithValue),
    ('l', "lifetime", OptionKind::IgnoredWithValue),
    ('A', "all", OptionKind::AllNodes),
    ('p', "private", OptionKind::IgnoredFlag),
    ('R', "refresh", OptionKind::IgnoredFlag),
    ('q', "quiet", OptionKind::IgnoredFlag),
    ('V', "verbose", OptionKind::IgnoredFlag),
];

const CRM_NODE: Options = &[
    ('n', "name", OptionKind::NodeName),
    ('i', "cluster-id", OptionKind::NodeNumber),
    ('l', "list", OptionKind::Nodes),
    ('p', "partition", OptionKind::Partition),
    ('q', "quorum", OptionKind::Quorum),
    ('V', "verbose", OptionKind::IgnoredFlag),
    ('Q', "quiet", OptionKind::IgnoredFlag),
];

const CRM_MON: Options = &[
    ('1', "one-shot", OptionKind::OneShot),
    ('r', "inactive", OptionKind::IgnoredFlag),
    ('n', "group-by-node", OptionKind::IgnoredFlag),
    ('A', "show-node-attributes", OptionKind::IgnoredFlag),
    ('f', "failcounts", OptionKind::IgnoredFlag),
    ('X', "as-xml", OptionKind::LegacyXml),
    ('\0', "output-as", OptionKind::Form),
];

const CRM_RESOURCE: Options = &[
    ('B', "ban", OptionKind::Ban),
    ('U', "clear", OptionKind::Clear),
    ('W', "locate", OptionKind::Locate),
    ('r', "resource", OptionKind::Resource),
    ('N', "node", OptionKind::Node),
    ('m', "meta", OptionKind::Meta),
    ('z', "utilization", OptionKind::Utilization),
    ('g', "get-parameter", OptionKind::Parameter),
    ('p', "set-parameter", OptionKind::IgnoredWithValue),
    ('d', "delete-parameter", OptionKind::IgnoredWithValue),
    ('v', "parameter-value", OptionKind::IgnoredWithValue),
    ('Q', "quiet", OptionKind::Quiet),
];

const CIBADMIN: Options = &[
    ('Q', "query", OptionKind::Query),
    ('A', "xpath", OptionKind::Xpath),
    ('l', "local", OptionKind::IgnoredFlag),
    ('V', "verbose", OptionKind::IgnoredFlag),
];

const PACEMAKERD: Options = &[('$', "version", OptionKind::Version)];

/// Parses the arguments of `tool`.
pub(super) fn parse_command(tool: &str, args: &[String]) -> Result<Command, String> {
    let (options, build_command): (Options, CommandBuilder) = match tool {
        "crm_master" | "crm_attribute" => (CRM_ATTRIBUTE, attribute_command),
        "attrd_updater" => (ATTRD_UPDATER, attribute_command),
        "crm_node" => (CRM_NODE, node_command),
        "crm_mon" => (CRM_MON, status_command),
        "crm_resource" => (CRM_RESOURCE, resource_command),
        "cibadmin" => (CIBADMIN, |_, parsed| {
            let document = Command::Document { xpath: parsed.value(OptionKind::Xpath) };
            parsed.has(OptionKind::Query).then_some(document).ok_or("only -Q is supported".to_owned())
        }),
        "pacemakerd" => (PACEMAKERD, |_, parsed| {
            parsed
                .has(OptionKind::Version)
                .then_some(Command::Version)
                .ok_or("only --version is supported".to_owned())
        }),
        _ => return Err(format!("unknown tool `{tool}`")),
    };
    build_command(tool, &ParsedOptions(parse_options(options, args)?))
}

/// The parsed options, in command-line order.
struct ParsedOptions(Vec<(OptionKind, Option<String>)>);

impl ParsedOptions {
    fn has(&self, option_kind: OptionKind) -> bool {
        self.0.iter().any(|(kind, _)| *kind == option_kind)
    }

    /// Returns the value of the last occurrence of an option.
    fn value(&self, option_kind: OptionKind) -> Option<String> {
        self.0.iter().rev().find(|(kind, _)| *kind == option_kind).and_then(|(_, value)| value.clone())
    }
}

fn node_command(_: &str, parsed: &ParsedOptions) -> Result<Command, String> {
    // The last option wins.
    let command = parsed.0.iter().rev().find_map(|(kind, _)| match kind {
        OptionKind::NodeName => Some(Command::NodeName),
        OptionKind::NodeNumber => Some(Command::NodeNumber),
        OptionKind::Nodes => Some(Command::Nodes),
        OptionKind::Partition => Some(Command::Partition),
        OptionKind::Quorum => Some(Command::Quorum),
        _ => None,
    });
    command.ok_or_else(|| "only -n, -i, -l, -p and -q are supported".to_owned())
}

fn status_command(_: &str, parsed: &ParsedOptions) -> Result<Command, String> {
    match parsed.value(OptionKind::Form).as_deref() {
        Some("xml") => Ok(Command::Status(StatusFormat::Xml)),
        None if parsed.has(OptionKind::LegacyXml) => Ok(Command::Status(StatusFormat::LegacyXml)),
        None | Some("text") if parsed.has(OptionKind::OneShot) => Ok(Command::Status(StatusFormat::Text)),
        _ => Err("only one-shot (-1) text or XML output is supported; use `steadfast status`".to_owned()),
    }
}

fn resource_command(_: &str, parsed: &ParsedOptions) -> Result<Command, String> {
    if parsed.has(OptionKind::Utilization) {
        // Agents match on "not connected" to detect that there is no configuration to write to.
        return Err("not connected: utilization attributes are not supported".to_owned());
    }
    let resource = parsed.value(OptionKind::Resource).ok_or("a resource must be specified with -r");
    if parsed.has(OptionKind::Locate) {
        return Ok(Command::Locate { resource: resource?, quiet: parsed.has(OptionKind::Quiet) });
    }
    if let Some(name) = parsed.value(OptionKind::Parameter).filter(|_| parsed.has(OptionKind::Meta)) {
        return Ok(Command::Meta { resource: resource?, name });
    }
    if !parsed.has(OptionKind::Ban) && !parsed.has(OptionKind::Clear) {
        return Err("only --locate, --meta --get-parameter, --ban and --clear are supported".to_owned());
    }
    let resource = resource?;
    Ok(Command::Ban { resource, node: parsed.value(OptionKind::Node), on: parsed.has(OptionKind::Ban) })
}

fn attribute_command(tool: &str, parsed: &ParsedOptions) -> Result<Command, String> {
    let what = match parsed.value(OptionKind::Update).or(parsed.value(OptionKind::UpdateBoth)) {
        Some(value) => AttributeAction::Set(value),
        None if parsed.has(OptionKind::Delete) => AttributeAction::Delete,
        // Each update carries its own delay, so there is no stored delay to change.
        None if parsed.has(OptionKind::UpdateDelay) => return Ok(Command::NoOp),
        // The default action is a query, as in `crm_master -Q`.
        None => AttributeAction::Query {
            quiet: parsed.has(OptionKind::Quiet),
            default: parsed.value(OptionKind::Default),
        },
    };
    if tool == "crm_master" || parsed.has(OptionKind::Promotion) {
        let resource = parsed.value(OptionKind::Promotion).or(parsed.value(OptionKind::Resource));
        let resource = resource.filter(|name| !name.is_empty());
        return Ok(Command::Score { resource, node: parsed.value(OptionKind::Node), what });
    }
    let name = parsed.value(OptionKind::Name).ok_or("an attribute must be specified with -n")?;
    if parsed.has(OptionKind::AllNodes) && matches!(what, AttributeAction::Query { .. }) {
        return Ok(Command::AttributeOfAll { name });
    }
    let delay_ms = parsed.value(OptionKind::Delay).map_or(Ok(0), |text| parse_delay_ms(&text))?;
    let is_delayed = delay_ms > 0 && !parsed.has(OptionKind::UpdateBoth);
    let value = match what {
        AttributeAction::Set(value) if is_delayed => Some(value),
        AttributeAction::Delete if is_delayed => None,
        what => return Ok(Command::Attribute { whose: attribute_scope(tool, parsed)?, name, what }),
    };
    Ok(Command::DelayedUpdate { node: parsed.value(OptionKind::Node), name, value, delay_ms })
}

/// Parses a delay in Pacemaker's syntax: an integer with an optional unit, by default seconds.
fn parse_delay_ms(text: &str) -> Result<u64, String> {
    const DELAY_MAX_MS: u64 = 86_400_000;
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit_ms = match unit.trim() {
        "" if digits.is_empty() => return Ok(0),
        "ms" | "msec" => Some(1),
        "" | "s" | "sec" => Some(1_000),
        "m" | "min" => Some(60_000),
        "h" | "hr" => Some(3_600_000),
        _ => None,
    };
    let delay_ms =
        digits.parse::<u64>().ok().zip(unit_ms).and_then(|(count, unit_ms)| count.checked_mul(unit_ms));
    let invalid = || format!("invalid delay {text:?}; use at most 24h, such as 5s or 500ms");
    delay_ms.filter(|delay_ms| *delay_ms <= DELAY_MAX_MS).ok_or_else(invalid)
}

/// Determines the scope of an attribute. As in Pacemaker, it is the cluster unless a node, a lifetime or a per-node
/// section is specified.
fn attribute_scope(tool: &str, parsed: &ParsedOptions) -> Result<AttributeScope, String> {
    let node = parsed.value(OptionKind::Node);
    if tool == "attrd_updater" {
        return Ok(AttributeScope::Node { node, lasting: false });
    }
    match parsed.value(OptionKind::Lifetime).or(parsed.value(OptionKind::Type)).as_deref() {
        Some("reboot" | "status") => Ok(AttributeScope::Node { node, lasting: false }),
        Some("forever" | "nodes") => Ok(AttributeScope::Node { node, lasting: true }),
        None if node.is_some() => Ok(AttributeScope::Node { node, lasting: true }),
        kind @ (None | Some("crm_config")) => Ok(AttributeScope::Cluster { implied: kind.is_none() }),
        Some(part) => Err(format!("unsupported attribute type {part:?}; use nodes, status or crm_config")),
    }
}

/// Splits the arguments into options and their values.
fn parse_options(options: Options, args: &[String]) -> Result<Vec<(OptionKind, Option<String>)>, String> {
    let mut parsed = Vec::new();
    let mut args = args.iter().peekable();
    let is_value = |next: &&String| !next.starts_with('-');
    while let Some(arg) = args.next() {
        let unknown = || format!("unknown option {arg:?}");
        let missing_value = || format!("option {arg:?} requires a value");
        if let Some(long) = arg.strip_prefix("--") {
            let (name, value) =
                long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
            // Pacemaker's legacy option names.
            let name = match name {
                "attr-value" => "update",
                "get-value" => "query",
                "attr-name" => "name",
                "delete-attr" => "delete",
                "master" => "promotion",
                name => name,
            };
            let found = options.iter().find(|option| !name.is_empty() && option.1 == name);
            let kind = found.ok_or_else(unknown)?.2;
            let value = match value {
                None if kind.takes_value() => Some(args.next().ok_or_else(missing_value)?.clone()),
                None if kind == OptionKind::Promotion => args.next_if(is_value).cloned(),
                value => value.map(str::to_owned),
            };
            parsed.push((kind, value));
        } else if let Some(mut letters) = arg.strip_prefix('-').filter(|letters| !letters.is_empty()) {
            while let Some(letter) = letters.chars().next() {
                letters = &letters[letter.len_utf8()..];
                let kind = options.iter().find(|option| option.0 == letter).ok_or_else(unknown)?.2;
                if kind.takes_value() && letters.is_empty() {
                    parsed.push((kind, Some(args.next().ok_or_else(missing_value)?.clone())));
                } else if kind == OptionKind::Promotion && letters.is_empty() {
                    parsed.push((kind, args.next_if(is_value).cloned()));
                } else if kind.takes_value() || kind == OptionKind::Promotion {
                    parsed.push((kind, Some(letters.to_owned())));
                    break;
                } else {
                    parsed.push((kind, None));
                }
            }
        } else {
            return Err(format!("unexpected argument {arg:?}"));
        }
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Command, String> {
        let mut words = line.split(' ').map(str::to_owned);
        let tool = words.next().unwrap();
        parse_command(&tool, &words.collect::<Vec<_>>())
    }

    #[test]
    fn parses_attribute_commands_of_agents() {
        let set = |value: &str| AttributeAction::Set(value.to_owned());
        let query = |quiet| AttributeAction::Query { quiet, default: None };
        let mine = |what| Ok(Command::Score { resource: None, node: None, what });
        assert_eq!(parse_line("crm_master -l reboot -v 5"), mine(set("5")));
        assert_eq!(parse_line("crm_master -Q -l reboot -v -INFINITY"), mine(set("-INFINITY")));
        assert_eq!(parse_line("crm_master -v -10 -l reboot"), mine(set("-10")));
        assert_eq!(parse_line("crm_master -l reboot -D"), mine(AttributeAction::Delete));
        assert_eq!(parse_line("crm_attribute -p -v 100"), mine(set("100")));
        assert_eq!(parse_line("crm_attribute -p -G --quiet"), mine(query(true)));
        let other = Some("n2".to_owned());
        assert_eq!(
            parse_line("crm_master -N n2 -l reboot -G"),
            Ok(Command::Score { resource: None, node: other.clone(), what: query(false) })
        );
        let a = |node: &Option<String>, what, lasting| {
            let whose = AttributeScope::Node { node: node.clone(), lasting };
            Ok(Command::Attribute { whose, name: "a-b".to_owned(), what })
        };
        let of_cluster = |what, implied| {
            Ok(Command::Attribute {
                whose: AttributeScope::Cluster { implied },
                name: "a-b".to_owned(),
                what,
            })
        };
        // redis and mysql store the primary's name this way, and azure-events its state.
        let line = "crm_attribute --type crm_config --name a-b -s redis_replication";
        assert_eq!(parse_line(&format!("{line} -v n1 -q")), of_cluster(set("n1"), false));
        assert_eq!(parse_line(&format!("{line} --query -q")), of_cluster(query(true), false));
        assert_eq!(parse_line("crm_attribute --name a-b --update 1"), of_cluster(set("1"), true));
        assert_eq!(parse_line("attrd_updater -n a-b --update-delay --delay 0"), Ok(Command::NoOp));
        assert_eq!(
            parse_line("attrd_updater -n a-b -Q -A"),
            Ok(Command::AttributeOfAll { name: "a-b".to_owned() })
        );
        assert_eq!(
            parse_line("crm_attribute -N n2 -l reboot --name a-b -v true"),
            a(&other, set("true"), false)
        );
        assert_eq!(parse_line("crm_attribute -l forever -n a-b -v true"), a(&None, set("true"), true));
        assert_eq!(parse_line("crm_attribute -N n2 -n a-b -Gq -d 7"), {
            a(&other, AttributeAction::Query { quiet: true, default: Some("7".to_owned()) }, true)
        });
        assert_eq!(
            parse_line("crm_attribute --type nodes --node n2 -na-b -G -q"),
            a(&other, query(true), true)
        );
        assert_eq!(parse_line("attrd_updater -n a-b -U 3 -q"), a(&None, set("3"), false));
        assert_eq!(parse_line("attrd_updater --query -n a-b -N n2"), a(&other, query(false), false));
        assert_eq!(parse_line("crm_node -n"), Ok(Command::NodeName));
        assert_eq!(parse_line("crm_node --list"), Ok(Command::Nodes));
        assert_eq!(parse_line("crm_node -i"), Ok(Command::NodeNumber));
        assert_eq!(
            [parse_line("crm_node -l -p"), parse_line("crm_node -q")],
            [Ok(Command::Partition), Ok(Command::Quorum)]
        );
    }

    /// `ocf_promotion_score` of resource-agents 4.13 and later uses the first form.
    #[test]
    fn promotion_resource_is_attached_or_next_argument() {
        for line in [
            "crm_attribute -p g.db -v 100",
            "crm_attribute -v 100 -qp g.db",
            "crm_attribute -pg.db -v 100",
            "crm_attribute --promotion g.db --update 100",
            "crm_attribute --promotion=g.db --update=100",
            "crm_master -r g.db -v 100",
        ] {
            let (resource, what) = (Some("g.db".to_owned()), AttributeAction::Set("100".to_owned()));
            assert_eq!(parse_line(line), Ok(Command::Score { resource, node: None, what }), "{line}");
        }
        for line in ["crm_attribute -D -p", "crm_attribute --promotion -D", "crm_attribute --promotion= -D"] {
            let unnamed = Command::Score { resource: None, node: None, what: AttributeAction::Delete };
            assert_eq!(parse_line(line), Ok(unnamed), "{line}");
        }
        assert!(parse_line("crm_attribute -p g.db extra -D").unwrap_err().contains("unexpected argument"));
    }

    #[test]
    fn delay_applies_to_updates_and_deletions() {
        let delay_of = |options: &str| match parse_line(&format!("attrd_updater -n pingd {options}")) {
            Ok(Command::DelayedUpdate { delay_ms, .. }) => Some(delay_ms),
            Ok(_) => Some(0),
            Err(_) => None,
        };
        for (options, delay_ms) in
            [("-v 1 -d 5", 5_000), ("-D -d 250ms", 250), ("-U 1 --delay=2min", 120_000)]
        {
            assert_eq!(delay_of(options), Some(delay_ms), "{options}");
        }
        for options in ["-v 1 -d 0s", "-v 1 --delay=", "-B 1 -d 5s", "-Q -d 5s"] {
            assert_eq!(delay_of(options), Some(0), "{options}");
        }
        for delay in ["soon", "-1", "5x", "s", "25h", "99999999999999999999", "ä"] {
            assert_eq!(delay_of(&format!("-v 1 -d {delay}")), None, "{delay}");
        }
    }

    #[test]
    fn parses_cluster_queries_of_agents() {
        for (line, form) in [
            ("crm_mon -1 --output-as=xml", StatusFormat::Xml),
            ("crm_mon -1 --output-as xml", StatusFormat::Xml),
            ("crm_mon -1X", StatusFormat::LegacyXml),
            ("crm_mon -r --as-xml", StatusFormat::LegacyXml),
            ("crm_mon -1", StatusFormat::Text),
            ("crm_mon -1nA", StatusFormat::Text),
        ] {
            assert_eq!(parse_line(line), Ok(Command::Status(form)), "{line}");
        }
        let resource = || "g.db".to_owned();
        assert_eq!(
            parse_line("crm_resource -r g.db -W -Q"),
            Ok(Command::Locate { resource: resource(), quiet: true })
        );
        assert_eq!(
            parse_line("crm_resource --resource g.db --meta --get-parameter notify"),
            Ok(Command::Meta { resource: resource(), name: "notify".to_owned() })
        );
        let ban = |node: Option<&str>, on| {
            let (resource, node) = ("g.db".to_owned(), node.map(str::to_owned));
            Ok(Command::Ban { resource, node, on })
        };
        assert_eq!(parse_line("crm_resource -B -r g.db -N n1 -Q"), ban(Some("n1"), true));
        assert_eq!(parse_line("crm_resource --clear --resource=g.db"), ban(None, false));
        assert_eq!(parse_line("cibadmin -Q"), Ok(Command::Document { xpath: None }));
        let xpath = Some("//x".to_owned());
        assert_eq!(parse_line("cibadmin -Q --xpath //x"), Ok(Command::Document { xpath }));
        assert_eq!(parse_line("pacemakerd -$"), Ok(Command::Version));
    }

    #[test]
    fn invalid_command_lines_are_explained() {
        for (line, why) in [
            ("crm_attribute -n", "requires a value"),
            ("crm_attribute -n a --wrong", "unknown option \"--wrong\""),
            ("crm_attribute --", "unknown option \"--\""),
            ("crm_attribute -G", "specified with -n"),
            ("crm_attribute -t tickets -n x -v 1", "unsupported attribute type \"tickets\""),
            ("crm_master ä", "unexpected argument"),
            ("crm_master -ä", "unknown option"),
            ("crm_node -V", "only -n, -i, -l, -p and -q"),
            ("crm_mon", "only one-shot (-1)"),
            ("crm_mon -1 --output-as=html", "only one-shot (-1)"),
            ("crm_mon -p /run/x -d", "unknown option"),
            ("crm_resource -Q -r vm -z -g cpu", "not connected"),
            ("crm_resource -r vm -F", "unknown option"),
            ("crm_resource -r vm", "only --locate, "),
            ("crm_resource -W", "specified with -r"),
            ("crm_resource -B", "specified with -r"),
            ("cibadmin -D --xpath //x", "unknown option"),
            ("pacemakerd -S", "unknown option"),
            ("crm_node ", "unexpected argument"),
            ("rm -rf", "unknown tool `rm`"),
        ] {
            let error = parse_line(line).unwrap_err();
            assert!(error.contains(why), "{line}: {error}");
        }
    }
}
