//! Executes tool commands, using the cluster state from the daemon and the values that agents have set since.
//!
//! A value that an agent sets is immediately visible to the agents on this node, and is sent to the daemon. The daemon
//! stores it and forwards it to the other nodes and to the next monitor.

use super::command::{AttributeAction, AttributeScope, Command, StatusFormat, parse_command};
use super::{document, status};
use crate::kind::ClusterFacts;
use crate::shim::{ToolRequest, ToolResponse};
use crate::types::ocf::clones;
use resource_api::cluster::AttributeStorage;
use resource_api::notes::Dampening;
use resource_api::{Cluster, FromMonitor, Note, ResourceId, Role};

/// Pacemaker's score `INFINITY`.
const INFINITY: i64 = 1_000_000;

const OK: u8 = 0;
const REFUSED: u8 = 1;
const USAGE: u8 = 64;
/// Pacemaker's `CRM_EX_NOSUCH`.
const NO_SUCH: u8 = 105;
/// Pacemaker's `CRM_EX_TIMEOUT`.
const TIMEOUT: u8 = 124;

/// The emulated Pacemaker version. Agents read only the second word.
const VERSION: &str = "Pacemaker 2.1.5\nAnswered by a resource monitor of Steadfast\n";

/// The result of a tool request.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) response: ToolResponse,
    /// The message to send to the daemon.
    pub(super) daemon_message: Option<FromMonitor>,
    /// The name and value of a cluster attribute that the daemon must confirm before the response is sent.
    pub(super) pending_commit: Option<(String, Option<String>)>,
}

/// Parses and executes a tool request on the node `local_node`.
pub(super) fn execute_request(local_node: &str, facts: &mut ClusterFacts, request: &ToolRequest) -> Reply {
    let command = parse_command(&request.tool, &request.args).map_err(|why| (USAGE, why));
    match command.and_then(|command| CommandExecutor { local_node, facts, request }.execute(command)) {
        Ok((out, updates)) => {
            let once = match &updates {
                Some(FromMonitor::Note { note: Note::ClusterAttribute { name, value } }) => {
                    Some((name.clone(), value.clone()))
                }
                _ => None,
            };
            Reply {
                response: ToolResponse { code: OK, out, err: String::new() },
                daemon_message: updates,
                pending_commit: once,
            }
        }
        Err((code, why)) => Reply {
            response: error_response(request, code, &why),
            daemon_message: None,
            pending_commit: None,
        },
    }
}

/// Returns the response for an attribute that the cluster database did not commit in time.
pub(super) fn commit_timeout_response(request: &ToolRequest) -> ToolResponse {
    error_response(
        request,
        TIMEOUT,
        "the attribute was not committed by a majority; run `steadfast status` to see which nodes are down",
    )
}

fn error_response(request: &ToolRequest, code: u8, why: &str) -> ToolResponse {
    ToolResponse { code, out: String::new(), err: format!("{}: {why}\n", request.tool) }
}

/// A result, or an exit code and an error message.
type ToolResult<T> = Result<T, (u8, String)>;

/// The tool's standard output, and the message to send to the daemon.
type CommandResult = ToolResult<(String, Option<FromMonitor>)>;

struct CommandExecutor<'a> {
    local_node: &'a str,
    facts: &'a mut ClusterFacts,
    request: &'a ToolRequest,
}

impl CommandExecutor<'_> {
    fn execute(&mut self, command: Command) -> CommandResult {
        let local_node = self.local_node.to_owned();
        match command {
            Command::Score { resource, node, what: action } => {
                if let Some(resource) = resource {
                    // Pacemaker ignores the instance number of an anonymous clone (`NAME:1`).
                    let unnumbered = resource.split_once(':').map_or(resource.as_str(), |(name, _)| name);
                    self.own_resource(&resource).or_else(|_| self.own_resource(unnumbered))?;
                }
                self.handle_score(node.unwrap_or(local_node), action)
            }
            Command::Ban { resource, node, on } => {
                let id = self.own_resource(&resource)?;
                Ok((String::new(), self.store_note(Note::Ban { id, node: node.unwrap_or(local_node), on })?))
            }
            Command::Attribute { whose: AttributeScope::Cluster { implied }, name, what: action } => {
                match self.facts.cluster.attributes {
                    // Keep the behaviour of the release before cluster attributes.
                    AttributeStorage::Nobody if implied => {
                        self.handle_node_attribute(local_node, name, action, true)
                    }
                    keeper => self.handle_cluster_attribute(keeper, name, action),
                }
            }
            Command::Attribute { whose: AttributeScope::Node { node, lasting }, name, what: action } => {
                let node = node.unwrap_or(local_node);
                // Agents set the promotion scores of other nodes through the attribute `master-RESOURCE`.
                if let Some(of) = name.strip_prefix("master-")
                    && self.own_resource(of).is_ok()
                {
                    return self.handle_score(node, action);
                }
                self.handle_node_attribute(node, name, action, lasting)
            }
            Command::DelayedUpdate { node, name, value, delay_ms } => {
                let node = node.unwrap_or(local_node);
                let dampening = Some(Dampening { delay_ms, previous: self.node_attribute(&node, &name) });
                let note = Note::Attribute { node, name, value, lasting: false, dampening };
                Ok((String::new(), self.store_note(note)?))
            }
            question => Ok((self.execute_query(question)?, None)),
        }
    }

    /// Executes a read-only command.
    fn execute_query(&self, question: Command) -> ToolResult<String> {
        let cluster = &self.facts.cluster;
        let numbered =
            || (1..).zip(&cluster.nodes).map(|(pos, node)| (document::node_number(pos, node.number), node));
        Ok(match question {
            Command::NodeName => format!("{}\n", self.local_node),
            Command::NodeNumber => {
                let mine = numbered().find(|(_, node)| node.name == self.local_node && node.number > 0);
                format!("{}\n", mine.ok_or_else(not_found_error)?.0)
            }
            Command::Nodes => {
                let state = |online| if online { "member" } else { "lost" };
                numbered().map(|(id, node)| format!("{id} {} {}\n", node.name, state(node.online))).collect()
            }
            Command::Partition => {
                let up = cluster.nodes.iter().filter(|node| node.online);
                format!("{}\n", up.map(|node| node.name.as_str()).collect::<Vec<_>>().join(" "))
            }
            Command::Quorum => format!("{}\n", u8::from(cluster.quorate)),
            Command::Status(StatusFormat::Text) => status::render_text(cluster),
            Command::Status(form) => status::render_xml(cluster, form == StatusFormat::LegacyXml),
            Command::Locate { resource, quiet } => format_locations(cluster, &resource, quiet)?,
            Command::Meta { resource, name } => {
                let (id, name) = (self.own_resource(&resource)?, name.replace('-', "_"));
                let all = clones::meta_attributes(cluster, &id, self.local_node);
                let found = all.into_iter().find(|(known, _)| *known == name);
                found.map_or_else(String::new, |(_, value)| format!("{value}\n"))
            }
            Command::Document { xpath: None } => {
                let mut out = String::new();
                document::write_element(&mut out, &document::build_cib(self.facts), 0);
                out
            }
            Command::Document { xpath: Some(xpath) } => {
                let found = document::query_cib(self.facts, &xpath).map_err(|why| (USAGE, why))?;
                found.ok_or_else(not_found_error)?
            }
            Command::AttributeOfAll { name } => {
                let all = cluster.nodes.iter().filter_map(|node| {
                    let value = self.node_attribute(&node.name, &name)?;
                    Some(format!("name={name:?} host={:?} value={value:?}\n", node.name))
                });
                Some(all.collect::<String>()).filter(|all| !all.is_empty()).ok_or_else(not_found_error)?
            }
            Command::Version => VERSION.to_owned(),
            // The remaining commands print nothing.
            _ => String::new(),
        })
    }

    /// Returns the value of a node attribute. An offline node has only its permanent attributes.
    fn node_attribute(&self, node: &str, name: &str) -> Option<String> {
        let mut all = self.facts.notes.attributes_of(node);
        let found = all.find(|(known, _, lasting)| *known == name && (*lasting || !self.is_offline(node)));
        found.map(|(_, value, _)| value.to_owned())
    }

    fn is_offline(&self, node: &str) -> bool {
        self.facts.cluster.nodes.iter().any(|member| member.name == node && !member.online)
    }

    /// Reads or changes a cluster attribute. A change takes effect when the daemon reports it as committed.
    fn handle_cluster_attribute(
        &mut self,
        keeper: AttributeStorage,
        name: String,
        action: AttributeAction,
    ) -> CommandResult {
        let known = self.facts.notes.cluster_attribute(&name).map(str::to_owned);
        let value = match action {
            AttributeAction::Query { quiet, default } => {
                let value = known.or(default).ok_or_else(not_found_error)?;
                return Ok((format_attribute("crm_config", &name, &value, quiet), None));
            }
            AttributeAction::Set(value) => Some(value),
            AttributeAction::Delete => None,
        };
        let (is_new, note) = (known != value, Note::ClusterAttribute { name, value });
        match keeper {
            _ if !is_new => Ok((String::new(), None)),
            _ if note.is_too_long() => Err((REFUSED, resource_api::notes::NoteLimitError.to_string())),
            AttributeStorage::Monitor => {
                self.store_note(note)?;
                Ok((String::new(), None))
            }
            AttributeStorage::Database => Ok((String::new(), Some(FromMonitor::Note { note }))),
            AttributeStorage::Nobody => Err((
                REFUSED,
                "cluster attributes are not available yet; upgrade all nodes, then run \
                 `steadfast cluster upgrade`"
                    .to_owned(),
            )),
        }
    }

    /// Returns the ID of the calling agent's resource, after checking that `name` refers to it.
    fn own_resource(&self, name: &str) -> ToolResult<ResourceId> {
        let id = self.caller_id()?;
        let own = self.facts.agent_name(&id);
        (name == own)
            .then_some(id)
            .ok_or_else(|| (REFUSED, format!("{name:?} is not the calling resource {own:?}")))
    }

    fn caller_id(&self) -> ToolResult<ResourceId> {
        let text = &self.request.resource;
        let id = text.split_once('/').and_then(|(group, resource)| {
            Some(ResourceId { group: group.parse().ok()?, resource: resource.parse().ok()? })
        });
        id.ok_or_else(|| (REFUSED, format!("{text:?} is not a valid resource ID")))
    }

    fn handle_score(&mut self, node: String, action: AttributeAction) -> CommandResult {
        let id = self.caller_id()?;
        let score = match action {
            AttributeAction::Query { quiet, default } => {
                let known =
                    self.facts.notes.score(&id, &node).filter(|_| !self.is_offline(&node)).map(format_score);
                let value = known.or(default).ok_or_else(not_found_error)?;
                return Ok((format_attribute("status", "promotion", &value, quiet), None));
            }
            AttributeAction::Set(text) => {
                Some(parse_score(&text).ok_or_else(|| (USAGE, format!("{text:?} is not a valid score")))?)
            }
            AttributeAction::Delete => None,
        };
        Ok((String::new(), self.store_note(Note::Score { id, node, score })?))
    }

    fn handle_node_attribute(
        &mut self,
        node: String,
        name: String,
        action: AttributeAction,
        lasting: bool,
    ) -> CommandResult {
        let value = match action {
            AttributeAction::Query { quiet, default } => {
                let value = self.node_attribute(&node, &name).or(default).ok_or_else(not_found_error)?;
                let out = match self.request.tool.as_str() {
                    "attrd_updater" => format!("name={name:?} host={node:?} value={value:?}\n"),
                    _ => format_attribute(if lasting { "nodes" } else { "status" }, &name, &value, quiet),
                };
                return Ok((out, None));
            }
            AttributeAction::Set(value) => Some(value),
            AttributeAction::Delete => None,
        };
        Ok((String::new(), self.store_note(Note::Attribute { node, name, value, lasting, dampening: None })?))
    }

    /// Stores a value, and returns a message for the daemon only if it changed: agents set it at every health check.
    fn store_note(&mut self, note: Note) -> ToolResult<Option<FromMonitor>> {
        let new = self.facts.notes.apply(note.clone()).map_err(|error| (REFUSED, error.to_string()))?;
        Ok(new.then_some(FromMonitor::Note { note }))
    }
}

fn not_found_error() -> (u8, String) {
    // Pacemaker's exact message.
    (NO_SUCH, "Error performing operation: No such device or address".to_owned())
}

fn format_attribute(scope: &str, name: &str, value: &str, quiet: bool) -> String {
    if quiet { format!("{value}\n") } else { format!("scope={scope}  name={name} value={value}\n") }
}

/// Formats the nodes on which a resource runs. The DRBD agent searches for the older term `Master`.
fn format_locations(cluster: &Cluster, resource: &str, quiet: bool) -> ToolResult<String> {
    let all = cluster.instances.iter().filter(|instance| instance.agent_name() == resource);
    let line = |instance: &resource_api::cluster::ClusterInstance| match (quiet, instance.role) {
        (true, _) => format!("{}\n", instance.node),
        (false, Role::Primary) => format!("resource {resource} is running on: {} Master\n", instance.node),
        (false, _) => format!("resource {resource} is running on: {}\n", instance.node),
    };
    let out: String = all.map(line).collect();
    if out.is_empty() && !quiet { Ok(format!("resource {resource} is NOT running\n")) } else { Ok(out) }
}

fn parse_score(text: &str) -> Option<i64> {
    match text {
        "INFINITY" | "+INFINITY" | "infinity" => Some(INFINITY),
        "-INFINITY" | "-infinity" => Some(-INFINITY),
        number => Some(number.parse::<i64>().ok()?.clamp(-INFINITY, INFINITY)),
    }
}

fn format_score(score: i64) -> String {
    match score {
        INFINITY => "INFINITY".to_owned(),
        score if score == -INFINITY => "-INFINITY".to_owned(),
        score => score.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::cluster::{ClusterInstance, ClusterNode};
    use resource_api::{Cluster, Notes, Role};

    fn cluster_facts() -> ClusterFacts {
        ClusterFacts::new(Notes::default(), Cluster::single_node("n1"))
    }

    fn tool_request(line: &str) -> ToolRequest {
        let mut words = line.split(' ').map(str::to_owned);
        ToolRequest { resource: "g/db".to_owned(), tool: words.next().unwrap(), args: words.collect() }
    }

    fn run_tool(known: &mut ClusterFacts, line: &str) -> (u8, String) {
        let ToolResponse { code, out, .. } = execute_request("n1", known, &tool_request(line)).response;
        (code, out)
    }

    fn sent_note(known: &mut ClusterFacts, line: &str) -> Option<Note> {
        let reply = execute_request("n1", known, &tool_request(line));
        match (reply.response.code, reply.daemon_message) {
            (OK, Some(FromMonitor::Note { note })) => Some(note),
            (OK, None) => None,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn agent_can_score_only_its_own_resource() {
        let mut known = cluster_facts();
        assert!(sent_note(&mut known, "crm_attribute -p g.db -v 100").is_some());
        assert_eq!(run_tool(&mut known, "crm_attribute -p g.other -v 5").0, REFUSED);
        assert_eq!(run_tool(&mut known, "crm_attribute -p g.db:0 -G -q"), (OK, "100\n".to_owned()));
    }

    #[test]
    fn scores_are_per_resource_and_node_and_reported_on_change() {
        let mut known = cluster_facts();
        let score = |node: &str, score| {
            let id = ResourceId { group: "g".parse().unwrap(), resource: "db".parse().unwrap() };
            Some(Note::Score { id, node: node.to_owned(), score })
        };
        assert_eq!(run_tool(&mut known, "crm_master -G -q").0, NO_SUCH);
        assert_eq!(sent_note(&mut known, "crm_master -l reboot -v 5"), score("n1", Some(5)));
        assert_eq!(sent_note(&mut known, "crm_master -l reboot -v 5"), None, "unchanged");
        let other = ToolRequest { resource: "g/other".to_owned(), ..tool_request("crm_master -G") };
        assert_eq!(execute_request("n1", &mut known, &other).response.code, NO_SUCH);
        assert_eq!(run_tool(&mut known, "crm_master -G -q"), (OK, "5\n".to_owned()));
        run_tool(&mut known, "crm_attribute -p -v -INFINITY");
        assert_eq!(run_tool(&mut known, "crm_attribute -p -G -q"), (OK, "-INFINITY\n".to_owned()));
        assert_eq!(sent_note(&mut known, "crm_master -D"), score("n1", None));
        assert_eq!(run_tool(&mut known, "crm_master -v much").0, USAGE);
        let nobody = ToolRequest { resource: "no".to_owned(), ..tool_request("crm_master -v 5") };
        assert_eq!(execute_request("n1", &mut known, &nobody).response.code, REFUSED);
        // A primary sets the scores of its replicas, as pgsql does.
        let line = "crm_attribute -l reboot -N n2 -n master-g.db -v -INFINITY";
        assert_eq!(sent_note(&mut known, line), score("n2", Some(-INFINITY)));
        assert_eq!(run_tool(&mut known, "crm_master -N n2 -G -q"), (OK, "-INFINITY\n".to_owned()));
        let line = "crm_attribute -l reboot -N n2 -n master-g.db -G -q";
        assert_eq!(run_tool(&mut known, line), (OK, "-INFINITY\n".to_owned()));
        assert_eq!(run_tool(&mut known, "crm_attribute -p -G").0, NO_SUCH);
    }

    #[test]
    fn attributes_are_per_node_and_bounded() {
        let mut known = cluster_facts();
        assert_eq!(run_tool(&mut known, "crm_attribute -l reboot -n a -v 1"), (OK, String::new()));
        assert_eq!(run_tool(&mut known, "crm_attribute -N n1 -n a -G -q"), (OK, "1\n".to_owned()));
        assert_eq!(run_tool(&mut known, "crm_attribute -l reboot -n a").1, "scope=status  name=a value=1\n");
        assert_eq!(run_tool(&mut known, "attrd_updater -Q -n a").1, "name=\"a\" host=\"n1\" value=\"1\"\n");
        assert_eq!(run_tool(&mut known, "crm_attribute -N n2 -n a -G -q").0, NO_SUCH);
        assert_eq!(run_tool(&mut known, "crm_attribute -N n2 -n a -G -q -d 0"), (OK, "0\n".to_owned()));
        run_tool(&mut known, "crm_attribute -N n1 -n a -D");
        assert_eq!(run_tool(&mut known, "crm_attribute -N n1 -n a -G").0, NO_SUCH);
        let long = "x".repeat(Notes::TEXT_MAX_BYTES + 1);
        assert_eq!(run_tool(&mut known, &format!("crm_attribute -N n1 -n a1 -v {long}")).0, REFUSED);
        let (node, name, value) = ("n2".to_owned(), "a".to_owned(), Some("1".to_owned()));
        let note = Note::Attribute { node, name, value, lasting: true, dampening: None };
        assert_eq!(sent_note(&mut known, "crm_attribute -l forever -N n2 -n a -v 1"), Some(note));
    }

    #[test]
    fn delayed_update_is_visible_to_agents_and_carries_the_previous_value() {
        let mut known = cluster_facts();
        run_tool(&mut known, "attrd_updater -n pingd -B 1000 -d 5s");
        let Some(Note::Attribute { dampening, .. }) =
            sent_note(&mut known, "attrd_updater -n pingd -v 0 -d 5s")
        else {
            panic!("no attribute was sent")
        };
        assert_eq!(dampening, Some(Dampening { delay_ms: 5_000, previous: Some("1000".to_owned()) }));
        assert_eq!(run_tool(&mut known, "crm_attribute -l reboot -n pingd -G -q").1, "0\n");
        assert_eq!(sent_note(&mut known, "attrd_updater -n pingd -v 0 -d 5s"), None, "unchanged");
    }

    /// The forms of calls that resource-agents 4.18 makes and 4.12 does not.
    #[test]
    fn calls_of_resource_agents_4_18_succeed() {
        let mut known = cluster_facts();
        for (line, printed) in [
            ("crm_attribute -p g.db -v 5 -N n1", ""),
            ("crm_attribute -p g.db -G -N n1 -q", "5\n"),
            ("crm_attribute -p g.db -D -N n1", ""),
            ("crm_attribute --lifetime reboot --node n1 --name a --update 1", ""),
            ("crm_attribute --query --lifetime reboot --name a --node n1", "scope=status  name=a value=1\n"),
            ("crm_attribute --delete --lifetime reboot --node n1 --name a", ""),
            ("crm_attribute --type nodes --node n1 --name b --update 2", ""),
            ("crm_attribute --query --name b --node n1", "scope=nodes  name=b value=2\n"),
            ("crm_attribute --name c --update 3", ""),
            ("crm_attribute --query --name c", "scope=crm_config  name=c value=3\n"),
            ("crm_attribute --name c --delete", ""),
            ("attrd_updater -n #health-storage -U green -d 5s", ""),
        ] {
            assert_eq!(run_tool(&mut known, line), (OK, printed.to_owned()), "{line}");
        }
        assert!(run_tool(&mut known, "crm_mon -r --output-as=xml").1.contains(" type=\"member\""));
    }

    #[test]
    fn agents_see_cluster_state_from_daemon() {
        let mut known = cluster_facts();
        assert_eq!(run_tool(&mut known, "crm_node -n").1, "n1\n");
        assert_eq!(run_tool(&mut known, "crm_node -l").1, "1 n1 member\n");
        assert!(!run_tool(&mut known, "crm_mon -1 --output-as=xml").1.contains("<resource "));
        let node = |name: &str, online| ClusterNode { name: name.to_owned(), online, number: 0 };
        known.cluster = Cluster {
            nodes: vec![node("n1", true), node("n2", false), node("n3", true)],
            quorate: true,
            instances: vec![ClusterInstance {
                id: ResourceId { group: "g".parse().unwrap(), resource: "db".parse().unwrap() },
                kind: "ocf:heartbeat:pgsql".parse().unwrap(),
                node: "n3".to_owned(),
                role: Role::Primary,
                instance_name: None,
            }],
            ..Cluster::single_node("n1")
        };
        assert_eq!(run_tool(&mut known, "crm_node -i").0, NO_SUCH, "the node number is unknown");
        assert_eq!(
            run_tool(&mut known, "crm_resource -r g.db -W").1,
            "resource g.db is running on: n3 Master\n"
        );
        assert_eq!(run_tool(&mut known, "crm_resource -r g.db -W -Q").1, "n3\n");
        assert_eq!(run_tool(&mut known, "crm_resource -r g.no -W").1, "resource g.no is NOT running\n");
        let text = run_tool(&mut known, "crm_mon -1").1;
        assert!(text.contains("  * Online: [ n1 n3 ]\n  * OFFLINE: [ n2 ]\n"), "{text}");
        assert!(text.contains("  * g.db\t(ocf::heartbeat:pgsql):\t Promoted n3\n"), "{text}");
        assert_eq!(run_tool(&mut known, "crm_node -l").1, "1 n1 member\n2 n2 lost\n3 n3 member\n");
        assert_eq!(run_tool(&mut known, "crm_node -p").1, "n1 n3\n");
        assert_eq!(run_tool(&mut known, "crm_node -q").1, "1\n");
        assert!(run_tool(&mut known, "crm_mon -1 --output-as=xml").1.contains("role=\"Promoted\""));
        assert!(run_tool(&mut known, "pacemakerd -$").1.starts_with("Pacemaker 2.1.5\n"));
        assert!(run_tool(&mut known, "cibadmin -Q").1.contains("<node id=\"3\" uname=\"n3\">"));
        assert_eq!(run_tool(&mut known, "cibadmin -Q --xpath //nvpair[@name='x']").0, NO_SUCH);
        assert_eq!(run_tool(&mut known, "cibadmin -Q --xpath //primitive").0, USAGE);
    }

    #[test]
    fn offline_node_has_only_permanent_attributes() {
        let mut known = cluster_facts();
        let lines =
            ["crm_master -v 5", "crm_attribute -l reboot -n a -v 1", "crm_attribute -l forever -n b -v 2"];
        lines.iter().for_each(|line| assert_eq!(run_tool(&mut known, line).0, OK, "{line}"));
        let questions = ["crm_master -G -q", "attrd_updater -n a -Q", "crm_attribute -l forever -n b -G -q"];
        assert_eq!(questions.map(|line| run_tool(&mut known, line).0), [OK, OK, OK]);
        known.cluster.nodes[0].online = false;
        assert_eq!(questions.map(|line| run_tool(&mut known, line).0), [NO_SUCH, NO_SUCH, OK]);
    }

    #[test]
    fn cluster_attribute_takes_effect_after_commit() {
        let mut known = cluster_facts();
        let set = "crm_attribute --type crm_config --name INFO -s redis_replication -v n1 -q";
        let query = "crm_attribute --type crm_config --name INFO -s redis_replication --query -q";
        assert_eq!((run_tool(&mut known, query).0, run_tool(&mut known, set).0), (NO_SUCH, OK));
        assert_eq!(
            run_tool(&mut known, query).1,
            "n1\n",
            "without a cluster, the monitor stores the attribute"
        );

        let mut known = cluster_facts();
        known.cluster.attributes = AttributeStorage::Database;
        let reply = execute_request("n1", &mut known, &tool_request(set));
        assert_eq!(reply.pending_commit, Some(("INFO".to_owned(), Some("n1".to_owned()))));
        let Some(FromMonitor::Note { note }) = reply.daemon_message else {
            panic!("no message for the daemon")
        };
        assert_eq!(run_tool(&mut known, query).0, NO_SUCH);
        known.notes.apply(note).unwrap();
        assert_eq!(run_tool(&mut known, query).1, "n1\n");
        assert_eq!(run_tool(&mut known, "crm_attribute -n INFO").1, "scope=crm_config  name=INFO value=n1\n");
        assert_eq!(sent_note(&mut known, set), None, "unchanged");

        known.cluster.attributes = AttributeStorage::Nobody;
        let refused =
            execute_request("n1", &mut known, &tool_request("crm_attribute -t crm_config -n INFO -v n2"))
                .response;
        assert!(refused.code == REFUSED && refused.err.contains("steadfast cluster upgrade"), "{refused:?}");
        // In version 0.1.0, an attribute without a type was a node attribute.
        assert!(matches!(sent_note(&mut known, "crm_attribute -n x -v 1"), Some(Note::Attribute { .. })));
    }

    #[test]
    fn agents_of_clones_get_required_meta_attributes() {
        use resource_api::cluster::CloneLimits;
        let mut known = cluster_facts();
        let query = "crm_resource --resource g.db --meta --get-parameter notify";
        assert_eq!(run_tool(&mut known, query), (OK, String::new()), "the resource is not a clone");
        known.cluster.clones.insert("g".parse().unwrap(), CloneLimits { at_most: 3, primaries: 1 });
        assert_eq!(run_tool(&mut known, query).1, "true\n");
        assert_eq!(run_tool(&mut known, "crm_resource -r g.db -m -g clone-max").1, "3\n");
        assert_eq!(run_tool(&mut known, "crm_resource -r g.db -m -g master-max").1, "1\n");
        assert_eq!(run_tool(&mut known, "crm_resource -r g.x -m -g notify").0, REFUSED);
    }

    #[test]
    fn agent_can_ban_only_its_own_resource() {
        let mut known = cluster_facts();
        let id = ResourceId { group: "g".parse().unwrap(), resource: "db".parse().unwrap() };
        let ban = |on| Some(Note::Ban { id: id.clone(), node: "n1".to_owned(), on });
        assert_eq!(sent_note(&mut known, "crm_resource -B -r g.db -N n1 -Q"), ban(true));
        assert_eq!(sent_note(&mut known, "crm_resource -U -r g.db -Q"), ban(false));
        assert_eq!(run_tool(&mut known, "crm_resource -B -r g.other -N n1").0, REFUSED);
    }
}
