//! Parses the command lines of tools.
//!
//! Only what agents use: each tool's options as Pacemaker has them, short ones also written together.

/// What a tool is to do.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// An action on the promotion score of a resource; without a name, of the calling agent's resource.
    Score { resource: Option<String>, node: Option<String>, what: AttributeAction },
    /// To an attribute.
    Attribute { whose: Whose, name: String, what: AttributeAction },
    /// What is an attribute on each node?
    AttributeOfAll { name: String },
    /// Nothing that would make a difference here.
    Nothing,
    /// What is this node called?
    NodeName,
    /// Which number has this node?
    NodeNumber,
    /// Which nodes are there?
    Nodes,
    /// What are those called that are up?
    Partition,
    /// Is this node of a majority?
    Quorum,
    /// How is the cluster?
    Status(Form),
    /// Where does a resource run? Names alone, or sentences.
    Locate { resource: String, quiet: bool },
    /// What does Pacemaker call `notify`, `clone-max` and so on of a resource?
    Meta { resource: String, name: String },
    /// A resource is to be kept away from a node, or no more.
    Ban { resource: String, node: Option<String>, on: bool },
    /// What does Pacemaker's document say: all of it, or what this expression finds?
    Document { xpath: Option<String> },
    /// How old is the cluster's software?
    Version,
}

/// To what an attribute belongs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Whose {
    /// To a node, this one if none is named; to be kept over its next start, or not.
    Node { node: Option<String>, lasting: bool },
    /// To the whole cluster; implied, if neither that nor a node is named.
    Cluster { implied: bool },
}

/// The form of the cluster's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// A document of the newer kind (`--output-as=xml`).
    Xml,
    /// One of the older kind (`--as-xml`).
    OlderXml,
    /// Text.
    Text,
}

/// The action on a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AttributeAction {
    Query { quiet: bool, default: Option<String> },
    Set(String),
    Delete,
}

/// The options of a tool: its letter, its long name, and what it does.
type Options = &'static [(char, &'static str, Does)];

/// What was given to a tool, understood; the error is for its caller.
type Meaning = fn(&str, &Given) -> Result<Command, String>;

#[derive(Clone, Copy, PartialEq)]
enum Does {
    Update,
    Delete,
    Query,
    Quiet,
    Default,
    Name,
    Node,
    /// Which part of a cluster's configuration it is about.
    Type,
    /// A promotion score. Its argument, the resource, is optional: it is attached, or the next word unless that
    /// starts with `-`. No other supported option has an optional argument.
    Promotion,
    /// About which we care not; with a value.
    WithValue,
    /// The same, without.
    Alone,
    /// Of `crm_node`.
    NodeName,
    NodeNumber,
    Nodes,
    Partition,
    Quorum,
    /// Of `attrd_updater`.
    OfAll,
    Delay,
    /// For how long an attribute is meant.
    Lifetime,
    /// Of `crm_mon`.
    Form,
    OlderForm,
    Once,
    /// Of `crm_resource`.
    Ban,
    Clear,
    Resource,
    Locate,
    Meta,
    Parameter,
    Utilization,
    /// Of `cibadmin`.
    Xpath,
    /// Of `pacemakerd`.
    Version,
}

impl Does {
    fn takes_value(self) -> bool {
        use Does::{
            Default, Form, Lifetime, Name, Node, Parameter, Resource, Type, Update, WithValue, Xpath,
        };
        matches!(
            self,
            Update
                | Default
                | Name
                | Node
                | Type
                | Lifetime
                | Form
                | Resource
                | Parameter
                | Xpath
                | WithValue
        )
    }
}

const CRM_ATTRIBUTE: Options = &[
    ('v', "update", Does::Update),
    ('D', "delete", Does::Delete),
    ('G', "query", Does::Query),
    ('q', "quiet", Does::Quiet),
    ('Q', "", Does::Quiet),
    ('d', "default", Does::Default),
    ('n', "name", Does::Name),
    ('N', "node", Does::Node),
    ('U', "uname", Does::Node),
    ('t', "type", Does::Type),
    ('p', "promotion", Does::Promotion),
    ('l', "lifetime", Does::Lifetime),
    ('s', "set-name", Does::WithValue),
    ('i', "id", Does::WithValue),
    ('r', "resource", Does::Resource),
    ('z', "utilization", Does::Alone),
    ('V', "verbose", Does::Alone),
    ('!', "inhibit-policy-engine", Does::Alone),
];

const ATTRD_UPDATER: Options = &[
    ('U', "update", Does::Update),
    ('B', "update-both", Does::Update),
    ('v', "", Does::Update),
    ('D', "delete", Does::Delete),
    ('Q', "query", Does::Query),
    ('n', "name", Does::Name),
    ('N', "node", Does::Node),
    ('d', "delay", Does::WithValue),
    ('Y', "update-delay", Does::Delay),
    ('S', "set", Does::WithValue),
    ('l', "lifetime", Does::WithValue),
    ('A', "all", Does::OfAll),
    ('p', "private", Does::Alone),
    ('R', "refresh", Does::Alone),
    ('q', "quiet", Does::Alone),
    ('V', "verbose", Does::Alone),
];

const CRM_NODE: Options = &[
    ('n', "name", Does::NodeName),
    ('i', "cluster-id", Does::NodeNumber),
    ('l', "list", Does::Nodes),
    ('p', "partition", Does::Partition),
    ('q', "quorum", Does::Quorum),
    ('V', "verbose", Does::Alone),
    ('Q', "quiet", Does::Alone),
];

const CRM_MON: Options = &[
    ('1', "one-shot", Does::Once),
    ('r', "inactive", Does::Alone),
    ('n', "group-by-node", Does::Alone),
    ('A', "show-node-attributes", Does::Alone),
    ('f', "failcounts", Does::Alone),
    ('X', "as-xml", Does::OlderForm),
    ('\0', "output-as", Does::Form),
];

const CRM_RESOURCE: Options = &[
    ('B', "ban", Does::Ban),
    ('U', "clear", Does::Clear),
    ('W', "locate", Does::Locate),
    ('r', "resource", Does::Resource),
    ('N', "node", Does::Node),
    ('m', "meta", Does::Meta),
    ('z', "utilization", Does::Utilization),
    ('g', "get-parameter", Does::Parameter),
    ('p', "set-parameter", Does::WithValue),
    ('d', "delete-parameter", Does::WithValue),
    ('v', "parameter-value", Does::WithValue),
    ('Q', "quiet", Does::Quiet),
];

const CIBADMIN: Options = &[
    ('Q', "query", Does::Query),
    ('A', "xpath", Does::Xpath),
    ('l', "local", Does::Alone),
    ('V', "verbose", Does::Alone),
];

const PACEMAKERD: Options = &[('$', "version", Does::Version)];

/// Understands the arguments of this tool.
///
/// # Errors
/// Why not, for its caller.
pub(super) fn understand(tool: &str, args: &[String]) -> Result<Command, String> {
    let (options, meaning): (Options, Meaning) = match tool {
        "crm_master" | "crm_attribute" => (CRM_ATTRIBUTE, note),
        "attrd_updater" => (ATTRD_UPDATER, note),
        "crm_node" => (CRM_NODE, node),
        "crm_mon" => (CRM_MON, status),
        "crm_resource" => (CRM_RESOURCE, resource),
        "cibadmin" => (CIBADMIN, |_, given| {
            let document = Command::Document { xpath: given.value(Does::Xpath) };
            given.has(Does::Query).then_some(document).ok_or("only -Q is answered here".to_owned())
        }),
        "pacemakerd" => (PACEMAKERD, |_, given| {
            given
                .has(Does::Version)
                .then_some(Command::Version)
                .ok_or("only its version is told here".to_owned())
        }),
        _ => return Err(format!("there is no tool `{tool}`")),
    };
    meaning(tool, &Given(split(options, args)?))
}

/// What was given, in its order.
struct Given(Vec<(Does, Option<String>)>);

impl Given {
    fn has(&self, what: Does) -> bool {
        self.0.iter().any(|(does, _)| *does == what)
    }

    /// The last of them holds.
    fn value(&self, what: Does) -> Option<String> {
        self.0.iter().rev().find(|(does, _)| *does == what).and_then(|(_, value)| value.clone())
    }
}

fn node(_: &str, given: &Given) -> Result<Command, String> {
    // The last of several holds.
    let meant = given.0.iter().rev().find_map(|(does, _)| match does {
        Does::NodeName => Some(Command::NodeName),
        Does::NodeNumber => Some(Command::NodeNumber),
        Does::Nodes => Some(Command::Nodes),
        Does::Partition => Some(Command::Partition),
        Does::Quorum => Some(Command::Quorum),
        _ => None,
    });
    meant.ok_or_else(|| "only -n, -i, -l, -p and -q are answered here".to_owned())
}

fn status(_: &str, given: &Given) -> Result<Command, String> {
    match given.value(Does::Form).as_deref() {
        Some("xml") => Ok(Command::Status(Form::Xml)),
        None if given.has(Does::OlderForm) => Ok(Command::Status(Form::OlderXml)),
        None | Some("text") if given.has(Does::Once) => Ok(Command::Status(Form::Text)),
        _ => Err("the status is told once (-1), as text or XML; `steadfast status` is for people".to_owned()),
    }
}

fn resource(_: &str, given: &Given) -> Result<Command, String> {
    if given.has(Does::Utilization) {
        // The words by which agents see that there is no configuration to write to.
        return Err("not connected: what a resource uses is not kept by a monitor".to_owned());
    }
    let resource = given.value(Does::Resource).ok_or("a resource has to be named with -r");
    if given.has(Does::Locate) {
        return Ok(Command::Locate { resource: resource?, quiet: given.has(Does::Quiet) });
    }
    if let Some(name) = given.value(Does::Parameter).filter(|_| given.has(Does::Meta)) {
        return Ok(Command::Meta { resource: resource?, name });
    }
    if !given.has(Does::Ban) && !given.has(Does::Clear) {
        return Err("only --locate, --meta --get-parameter, --ban and --clear are answered here".to_owned());
    }
    let resource = resource?;
    Ok(Command::Ban { resource, node: given.value(Does::Node), on: given.has(Does::Ban) })
}

fn note(tool: &str, given: &Given) -> Result<Command, String> {
    let what = match given.value(Does::Update) {
        Some(value) => AttributeAction::Set(value),
        None if given.has(Does::Delete) => AttributeAction::Delete,
        // Nothing is delayed here.
        None if given.has(Does::Delay) => return Ok(Command::Nothing),
        // `crm_master -Q` asks, as does a tool that is told nothing.
        None => AttributeAction::Query { quiet: given.has(Does::Quiet), default: given.value(Does::Default) },
    };
    if tool == "crm_master" || given.has(Does::Promotion) {
        let resource = given.value(Does::Promotion).or(given.value(Does::Resource));
        let resource = resource.filter(|name| !name.is_empty());
        return Ok(Command::Score { resource, node: given.value(Does::Node), what });
    }
    let name = given.value(Does::Name).ok_or("an attribute has to be named with -n")?;
    if given.has(Does::OfAll) && matches!(what, AttributeAction::Query { .. }) {
        return Ok(Command::AttributeOfAll { name });
    }
    Ok(Command::Attribute { whose: whose(tool, given)?, name, what })
}

/// To what an attribute belongs: as Pacemaker has it, to the whole cluster unless a node, a lifetime or a part of the
/// configuration that holds nodes is named.
fn whose(tool: &str, given: &Given) -> Result<Whose, String> {
    let node = given.value(Does::Node);
    if tool == "attrd_updater" {
        return Ok(Whose::Node { node, lasting: false });
    }
    match given.value(Does::Lifetime).or(given.value(Does::Type)).as_deref() {
        Some("reboot" | "status") => Ok(Whose::Node { node, lasting: false }),
        Some("forever" | "nodes") => Ok(Whose::Node { node, lasting: true }),
        None if node.is_some() => Ok(Whose::Node { node, lasting: true }),
        kind @ (None | Some("crm_config")) => Ok(Whose::Cluster { implied: kind.is_none() }),
        Some(part) => {
            Err(format!("there are no attributes of type {part:?}; nodes, status and crm_config have some"))
        }
    }
}

/// Takes the arguments apart.
fn split(options: Options, args: &[String]) -> Result<Vec<(Does, Option<String>)>, String> {
    let mut given = Vec::new();
    let mut args = args.iter().peekable();
    let is_value = |next: &&String| !next.starts_with('-');
    while let Some(arg) = args.next() {
        let unknown = || format!("the option {arg:?} is not known");
        let lacks = || format!("the option {arg:?} lacks its value");
        if let Some(long) = arg.strip_prefix("--") {
            let (name, value) =
                long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
            // Pacemaker's older names for the same.
            let name = match name {
                "attr-value" => "update",
                "get-value" => "query",
                "attr-name" => "name",
                "delete-attr" => "delete",
                "master" => "promotion",
                name => name,
            };
            let found = options.iter().find(|option| !name.is_empty() && option.1 == name);
            let does = found.ok_or_else(unknown)?.2;
            let value = match value {
                None if does.takes_value() => Some(args.next().ok_or_else(lacks)?.clone()),
                None if does == Does::Promotion => args.next_if(is_value).cloned(),
                value => value.map(str::to_owned),
            };
            given.push((does, value));
        } else if let Some(mut letters) = arg.strip_prefix('-').filter(|letters| !letters.is_empty()) {
            while let Some(letter) = letters.chars().next() {
                letters = &letters[letter.len_utf8()..];
                let does = options.iter().find(|option| option.0 == letter).ok_or_else(unknown)?.2;
                if does.takes_value() && letters.is_empty() {
                    given.push((does, Some(args.next().ok_or_else(lacks)?.clone())));
                } else if does == Does::Promotion && letters.is_empty() {
                    given.push((does, args.next_if(is_value).cloned()));
                } else if does.takes_value() || does == Does::Promotion {
                    given.push((does, Some(letters.to_owned())));
                    break;
                } else {
                    given.push((does, None));
                }
            }
        } else {
            return Err(format!("{arg:?} is no option"));
        }
    }
    Ok(given)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Command, String> {
        let mut words = line.split(' ').map(str::to_owned);
        let tool = words.next().unwrap();
        understand(&tool, &words.collect::<Vec<_>>())
    }

    #[test]
    fn what_agents_write_is_understood() {
        let set = |value: &str| AttributeAction::Set(value.to_owned());
        let ask = |quiet| AttributeAction::Query { quiet, default: None };
        let mine = |what| Ok(Command::Score { resource: None, node: None, what });
        assert_eq!(parse_line("crm_master -l reboot -v 5"), mine(set("5")));
        assert_eq!(parse_line("crm_master -Q -l reboot -v -INFINITY"), mine(set("-INFINITY")));
        assert_eq!(parse_line("crm_master -v -10 -l reboot"), mine(set("-10")));
        assert_eq!(parse_line("crm_master -l reboot -D"), mine(AttributeAction::Delete));
        assert_eq!(parse_line("crm_attribute -p -v 100"), mine(set("100")));
        assert_eq!(parse_line("crm_attribute -p -G --quiet"), mine(ask(true)));
        let other = Some("n2".to_owned());
        assert_eq!(
            parse_line("crm_master -N n2 -l reboot -G"),
            Ok(Command::Score { resource: None, node: other.clone(), what: ask(false) })
        );
        let a = |node: &Option<String>, what, lasting| {
            let whose = Whose::Node { node: node.clone(), lasting };
            Ok(Command::Attribute { whose, name: "a-b".to_owned(), what })
        };
        let of_cluster = |what, implied| {
            Ok(Command::Attribute { whose: Whose::Cluster { implied }, name: "a-b".to_owned(), what })
        };
        // As redis and mysql keep the primary's name, and azure-events its state.
        let line = "crm_attribute --type crm_config --name a-b -s redis_replication";
        assert_eq!(parse_line(&format!("{line} -v n1 -q")), of_cluster(set("n1"), false));
        assert_eq!(parse_line(&format!("{line} --query -q")), of_cluster(ask(true), false));
        assert_eq!(parse_line("crm_attribute --name a-b --update 1"), of_cluster(set("1"), true));
        assert_eq!(parse_line("attrd_updater -n a-b --update-delay --delay 0"), Ok(Command::Nothing));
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
            a(&other, ask(true), true)
        );
        assert_eq!(parse_line("attrd_updater -n a-b -U 3 -q"), a(&None, set("3"), false));
        assert_eq!(parse_line("attrd_updater --query -n a-b -N n2"), a(&other, ask(false), false));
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
    fn the_resource_of_a_promotion_score_is_attached_or_the_next_word() {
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
        assert!(parse_line("crm_attribute -p g.db extra -D").unwrap_err().contains("is no option"));
    }

    #[test]
    fn what_agents_ask_about_the_cluster_is_understood() {
        for (line, form) in [
            ("crm_mon -1 --output-as=xml", Form::Xml),
            ("crm_mon -1 --output-as xml", Form::Xml),
            ("crm_mon -1X", Form::OlderXml),
            ("crm_mon -r --as-xml", Form::OlderXml),
            ("crm_mon -1", Form::Text),
            ("crm_mon -1nA", Form::Text),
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
    fn what_is_not_understood_is_said() {
        for (line, why) in [
            ("crm_attribute -n", "lacks its value"),
            ("crm_attribute -n a --wrong", "\"--wrong\" is not known"),
            ("crm_attribute --", "\"--\" is not known"),
            ("crm_attribute -G", "named with -n"),
            ("crm_attribute -t tickets -n x -v 1", "no attributes of type \"tickets\""),
            ("crm_master ä", "is no option"),
            ("crm_master -ä", "is not known"),
            ("crm_node -V", "only -n, -i, -l, -p and -q"),
            ("crm_mon", "told once (-1)"),
            ("crm_mon -1 --output-as=html", "told once (-1)"),
            ("crm_mon -p /run/x -d", "is not known"),
            ("crm_resource -Q -r vm -z -g cpu", "not connected"),
            ("crm_resource -r vm -F", "is not known"),
            ("crm_resource -r vm", "only --locate, "),
            ("crm_resource -W", "named with -r"),
            ("crm_resource -B", "named with -r"),
            ("cibadmin -D --xpath //x", "is not known"),
            ("pacemakerd -S", "is not known"),
            ("crm_node ", "is no option"),
            ("rm -rf", "no tool `rm`"),
        ] {
            let error = parse_line(line).unwrap_err();
            assert!(error.contains(why), "{line}: {error}");
        }
    }
}
