//! Scripted tests of the state machine. The files `machine/*.txt` contain commands (lines that begin with `> `) and
//! their expected results. `UPDATE_GOLDEN=1` regenerates the results; review the diff before committing it.
//!
//! Every command is also checked against invariants: a rejected command changes only the request cache, an accepted
//! one increments the revision by at most one, and a state gives the same result after a JSON round trip.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]
#![allow(clippy::disallowed_methods, reason = "the scripts are read from files")]

use model::desired::{ClusterSpec, GroupSpec};
use model::stored::{
    Actor, ClusterRecord, ClusterState, Command, CredentialKind, NewNode, Outcome, Proposal, ProtocolRange,
    Role, SoftwareVersion, TypeProblem, VotePlace,
};
use model::{
    ClusterId, Endpoint, Incarnation, NodeId, NodeName, RequestId, Revision, Secret, Timestamp, TokenId,
    TypeName,
};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use store::machine::apply;

#[test]
fn scripts_match_golden_results() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/machine");
    let mut files: Vec<PathBuf> = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(files.len() > 5);
    for file in files {
        test_support::golden::assert_current(&file, &run_script(&std::fs::read_to_string(&file).unwrap()));
    }
}

/// Runs a script, and returns it with the actual results in place of the expected ones.
fn run_script(script: &str) -> String {
    let mut runner = ScriptRunner::default();
    let mut out = String::new();
    for line in script.lines() {
        if line.is_empty() || line.starts_with('#') {
            writeln!(out, "{line}").unwrap();
        } else if let Some(command) = line.strip_prefix("> ") {
            writeln!(out, "{line}").unwrap();
            out.push_str(&runner.run(command));
        }
    }
    out
}

#[derive(Default)]
struct ScriptRunner {
    state: ClusterState,
    at: u64,
    requests: u8,
    last: Option<Proposal>,
}

impl ScriptRunner {
    fn run(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[0] {
            "at" => {
                self.at = words[1].parse().unwrap();
                String::new()
            }
            "show" => show(&self.state),
            "again" => {
                let proposal = self.last.clone().unwrap();
                self.propose(proposal)
            }
            _ => {
                self.requests += 1;
                let n1 = "n1".parse().unwrap();
                let actor = match words[0] {
                    "update" | "types" | "attribute" => Actor::Node(n1),
                    _ => Actor::Local { node: n1, uid: 0 },
                };
                let proposal = Proposal {
                    request: RequestId([self.requests; 16]),
                    at: Timestamp::from_unix_ms(self.at),
                    actor,
                    command: command(&words),
                };
                self.propose(proposal)
            }
        }
    }

    fn propose(&mut self, proposal: Proposal) -> String {
        let before = self.state.clone();
        let (outcome, notices) = apply(&mut self.state, &proposal);

        let mut same: ClusterState = serde_json::from_slice(&serde_json::to_vec(&before).unwrap()).unwrap();
        assert_eq!(apply(&mut same, &proposal).0, outcome, "same outcome after a JSON round trip");
        assert_eq!(same, self.state);
        let without_cache =
            |state: &ClusterState| ClusterState { recent: Default::default(), ..state.clone() };
        match &outcome {
            Outcome::Refused(_) => {
                assert_eq!(without_cache(&self.state), without_cache(&before), "a rejection changes nothing");
            }
            Outcome::Done { revision, .. } if *revision == before.revision => {
                assert_eq!(
                    without_cache(&self.state),
                    without_cache(&before),
                    "no change without a new revision"
                );
            }
            Outcome::Done { revision, .. } => assert!(*revision <= self.state.revision),
            Outcome::Nothing => panic!("every command has an outcome"),
        }
        assert!(self.state.revision.0 <= before.revision.0 + 1);
        assert!(self.state.version() >= before.version(), "the active protocol version never decreases");

        self.last = Some(proposal);
        let mut out = match outcome {
            Outcome::Done { revision, node: Some(node) } => {
                format!("done: revision {revision}, node {node}\n")
            }
            other => format!("{other}\n").replace("done at revision", "done: revision"),
        };
        for notice in notices {
            writeln!(out, "  {} {}", notice.entry.name, notice.text()).unwrap();
        }
        out
    }
}

/// Returns the word that follows `key`.
fn word_after<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().position(|word| *word == key).and_then(|at| words.get(at + 1)).copied()
}

fn command(words: &[&str]) -> Command {
    let node = |name: &str| name.parse::<NodeName>().unwrap();
    let number = |text: &str| text.parse::<u64>().unwrap();
    match words[0] {
        "form" => Command::Form {
            cluster: ClusterRecord {
                id: ClusterId([1; 16]),
                name: words[1].parse().unwrap(),
                formed: Timestamp::from_unix_ms(0),
                ca_certificate: String::new(),
                ca_key: Secret::new(""),
                heartbeat_key: Secret::new(""),
            },
            node: new_node(words[2], words),
        },
        "token" => Command::CreateToken {
            token: token(words[1]),
            secret_hash: "right".to_owned(),
            node: word_after(words, "for").map(node),
            expires: Timestamp::from_unix_ms(number(word_after(words, "until").unwrap())),
            witness: words.contains(&"witness"),
        },
        "witness" => Command::AdmitWitness {
            token: token(word_after(words, "with").unwrap()),
            secret_hash: "right".to_owned(),
            witness: new_node(words[1], words),
        },
        "admit" => Command::Admit {
            token: token(word_after(words, "with").unwrap()),
            secret_hash: word_after(words, "secret").unwrap_or("right").to_owned(),
            node: new_node(words[1], words),
        },
        "place" => Command::SetVotePlace {
            place: VotePlace {
                at: words[1].to_owned(),
                credentials: None,
                record: word_after(words, "record").unwrap().to_owned(),
                number: 1,
            },
        },
        "number" => Command::NumberVotePlace { node: NodeId(number(words[1])), number: number(words[2]) },
        "confirm" => Command::Confirm { node: NodeId(number(words[1])) },
        "update" => Command::UpdateNode {
            node: NodeId(number(words[1])),
            endpoints: endpoints(words),
            protocol: protocol(words),
            software: SoftwareVersion(word_after(words, "software").unwrap_or("1.0").to_owned()),
            incarnation: Incarnation([number(word_after(words, "life").unwrap_or("1")) as u8; 8]),
        },
        "types" => Command::ReportTypes {
            node: NodeId(number(words[1])),
            types: words[2..].iter().map(|word| type_report(word)).collect(),
        },
        "attribute" => Command::SetAttribute {
            node: word_after(words, "of").map(|id| NodeId(number(id))),
            name: words[1].to_owned(),
            value: word_after(words, "is").map(str::to_owned),
        },
        "evict" => Command::Evict { node: node(words[1]) },
        "credential" => Command::CreateCredential {
            name: words[1].parse().unwrap(),
            kind: CredentialKind::Token { hash: "h".to_owned() },
            role: Role::Administrator,
            expires: word_after(words, "until").map(|at| Timestamp::from_unix_ms(number(at))),
        },
        "revoke" => Command::RevokeCredential { name: words[1].parse().unwrap() },
        "configure" => Command::Configure {
            cluster: words[1].parse().unwrap(),
            spec: ClusterSpec {
                groups: word_after(words, "groups").unwrap_or("").split_terminator(',').map(group).collect(),
                profile: serde_json::from_str(&format!(
                    "{:?}",
                    word_after(words, "profile").unwrap_or("default")
                ))
                .unwrap(),
                ..ClusterSpec::default()
            },
            text: words.join(" "),
            if_revision: word_after(words, "if").map(|revision| Revision(number(revision))),
        },
        other => panic!("no such command: {other}"),
    }
}

fn token(number: &str) -> TokenId {
    TokenId([number.trim_start_matches('t').parse().unwrap(); 8])
}

fn endpoints(words: &[&str]) -> Vec<Endpoint> {
    let at = word_after(words, "at").unwrap();
    at.split(',').map(|octet| format!("10.0.0.{octet}:7400").parse().unwrap()).collect()
}

fn protocol(words: &[&str]) -> ProtocolRange {
    let (min, max) = word_after(words, "protocol").unwrap_or("1-1").split_once('-').unwrap();
    ProtocolRange { min: min.parse().unwrap(), max: max.parse().unwrap() }
}

fn new_node(name: &str, words: &[&str]) -> NewNode {
    NewNode {
        name: name.parse().unwrap(),
        endpoints: endpoints(words),
        certificate: word_after(words, "certificate").map_or_else(|| words.join("-"), str::to_owned),
        protocol: protocol(words),
        software: SoftwareVersion("1.0".to_owned()),
    }
}

/// Parses `web` or `web:3`. The suffix becomes the group's description, which distinguishes versions of the group.
fn group(text: &str) -> GroupSpec {
    let (name, version) = text.split_once(':').unwrap_or((text, "1"));
    serde_json::from_value(serde_json::json!({ "name": name, "description": version, "resources": [] }))
        .unwrap()
}

/// Parses `disk` as a usable type, and `disk:REASON` as an unusable one.
fn type_report(word: &str) -> (TypeName, Option<TypeProblem>) {
    let (kind, reason) = word.split_once(':').map_or((word, None), |(kind, why)| (kind, Some(why)));
    let problem = reason.map(|reason| TypeProblem { reason: reason.to_owned(), event: Some(1058) });
    (kind.parse().unwrap(), problem)
}

fn show(state: &ClusterState) -> String {
    let mut out = format!("revision {}, last node {}\n", state.revision, state.last_node);
    for (id, node) in &state.nodes {
        let how = if node.confirmed { "member" } else { "joining" };
        let at: Vec<String> = node.endpoints.iter().map(Endpoint::to_string).collect();
        let token = node.token.map_or_else(String::new, |token| format!(", token {token}"));
        let software = &node.software;
        writeln!(out, "  node {id} {}: {how} at {}, {software}{token}", node.name, at.join(" ")).unwrap();
        for (kind, problem) in &node.types {
            let status = problem.as_ref().map_or("can be used", |problem| &problem.reason);
            writeln!(out, "    type {kind}: {status}").unwrap();
        }
        for (name, value) in &node.attributes {
            writeln!(out, "    attribute {name}: {value}").unwrap();
        }
    }
    for (id, witness) in &state.witnesses {
        let how = if witness.confirmed { "member" } else { "joining" };
        writeln!(out, "  witness {id} {}: {how}", witness.name).unwrap();
    }
    for (id, evicted) in &state.evicted {
        writeln!(out, "  evicted {id} {}: by {}", evicted.name, evicted.by).unwrap();
    }
    for (id, token) in &state.tokens {
        let node = token.node.as_ref().map_or("anybody", NodeName::as_str);
        let used = token.used.as_ref().map_or_else(String::new, |(by, _)| format!(", used by {by}"));
        writeln!(out, "  token {id} for {node}, until {}{used}", token.expires.unix_ms()).unwrap();
    }
    for (name, value) in &state.attributes {
        writeln!(out, "  attribute {name}: {value}").unwrap();
    }
    for name in state.credentials.keys() {
        writeln!(out, "  credential {name}").unwrap();
    }
    let groups: Vec<&str> = state.spec.groups.iter().map(|group| group.name.as_str()).collect();
    writeln!(out, "  groups [{}], text {:?}", groups.join(" "), state.declaration).unwrap();
    writeln!(out, "  {} requests remembered", state.recent.len()).unwrap();
    out
}

#[test]
fn initial_attributes_are_stored_once_and_replace_nothing() {
    let mut runner = ScriptRunner::default();
    runner.run("form shop n1 at 1 protocol 3-3");
    runner.run("attribute taken is agent");
    let configure = |runner: &mut ScriptRunner, value: &str| {
        let initial = [(None, "taken"), (None, "primary"), (Some("n1"), "mark"), (Some("n9"), "mark")];
        let initial = initial.map(|(node, name): (Option<&str>, &str)| model::desired::InitialAttribute {
            node: node.map(|node| node.parse().unwrap()),
            name: name.to_owned(),
            value: value.to_owned(),
        });
        let spec = ClusterSpec { initial_attributes: initial.into(), ..ClusterSpec::default() };
        runner.requests += 1;
        runner.propose(Proposal {
            request: RequestId([runner.requests; 16]),
            at: Timestamp::from_unix_ms(0),
            actor: Actor::Local { node: "n1".parse().unwrap(), uid: 0 },
            command: Command::Configure {
                cluster: "shop".parse().unwrap(),
                spec,
                text: value.to_owned(),
                if_revision: None,
            },
        });
    };
    configure(&mut runner, "first");
    assert_eq!(runner.state.attributes["taken"], "agent");
    assert_eq!(runner.state.nodes[&NodeId(1)].attributes["mark"], "first");
    runner.run("attribute mark of 1");
    configure(&mut runner, "second");
    assert_eq!(runner.state.attributes["primary"], "first");
    assert!(runner.state.nodes[&NodeId(1)].attributes.is_empty(), "a deleted attribute stays deleted");
}

#[test]
fn version_is_active_once_all_members_support_it_and_one_requires_it() {
    let mut runner = ScriptRunner::default();
    runner.run("form shop n1 at 1 protocol 1-2");
    runner.run("token t1 until 100");
    runner.run("admit n2 at 2 with t1 protocol 1-1");
    runner.run("confirm 2");
    runner.run("update 1 at 1 protocol 2-2");
    assert!(
        runner.state.supports_protocol(1) && !runner.state.supports_protocol(2),
        "n2 does not support version 2"
    );
    runner.run("update 2 at 2 protocol 1-2");
    assert!(!runner.state.supports_protocol(2), "no node requires version 2 yet");
    runner.run("update 1 at 1 protocol 2-2");
    assert!(runner.state.supports_protocol(2) && !runner.state.supports_protocol(3));
}

#[test]
fn tiebreaker_record_is_independent_of_software_version() {
    let mut runner = ScriptRunner::default();
    runner.run("form shop n1 at 1 protocol 2-3");
    runner.run("place dir:/mnt/nas/votes record aa");
    let protocols: Vec<_> = runner.state.witnesses.values().map(|place| place.protocol).collect();
    assert_eq!(protocols, [ProtocolRange { min: 2, max: 2 }]);
}

mod chance {
    //! Random command sequences, and the invariants that every state must satisfy.

    use super::*;
    use std::collections::BTreeSet;
    use test_support::Rng;

    /// Generates a command. Names, addresses, tokens and certificates come from small ranges, so that they collide.
    fn line(rng: &mut Rng) -> String {
        let mut pick = |end| rng.below(end);
        match pick(11) {
            0 => format!("at {}", pick(60)),
            1 => format!("token t{} until {}", pick(60), pick(90)),
            2 => format!("token t{} until {} for n{}", pick(60), pick(90), pick(5)),
            3..6 => {
                let (name, at, token, certificate) = (pick(5), pick(5) + 1, pick(60), pick(90));
                format!(
                    "admit n{name} at {at} with t{token} certificate c{certificate} protocol {}-2",
                    pick(2) + 1
                )
            }
            6..8 => format!("confirm {}", pick(40)),
            8 => {
                format!("update {} at {} life {} protocol {}-3", pick(40), pick(5) + 1, pick(3), pick(3) + 1)
            }
            9 => format!("evict n{}", pick(5)),
            _ => "again".to_owned(),
        }
    }

    #[test]
    fn random_commands_preserve_membership_invariants() {
        let mut joined = 0;
        for seed in 0..40 {
            let mut rng = Rng(seed);
            let mut runner = ScriptRunner::default();
            runner.run("form shop n0 at 1 certificate c0");
            let mut numbers = BTreeSet::new();
            for _ in 0..400 {
                let line = line(&mut rng);
                runner.requests = 0;
                if line != "again" && !line.starts_with("at") {
                    // Request IDs are reused, so clear the cache to prevent the command from being taken as a retry.
                    runner.state.recent.clear();
                }
                runner.run(&line);
                check_invariants(&runner.state, &mut numbers, &format!("seed {seed}, after `{line}`"));
            }
            joined += numbers.len() - 1;
        }
        assert!(joined > 100, "too few nodes joined: {joined}");
    }

    fn check_invariants(state: &ClusterState, numbers: &mut BTreeSet<NodeId>, when: &str) {
        let all_different = |what: &str, values: Vec<String>| {
            let different: BTreeSet<&String> = values.iter().collect();
            assert_eq!(different.len(), values.len(), "{when}: {what} {values:?}");
        };
        let members: Vec<_> = state.nodes.values().filter(|node| node.confirmed).collect();
        all_different("names", state.nodes.values().map(|node| node.name.to_string()).collect());
        let addresses = members.iter().flat_map(|node| node.endpoints.iter().map(Endpoint::to_string));
        all_different("addresses of members", addresses.collect());
        let certificates = state.nodes.values().map(|node| node.certificate.clone());
        let evicted = state.evicted.values().map(|node| node.certificate.clone());
        all_different("certificates, former ones too", certificates.chain(evicted).collect());
        let joining = state.nodes.values().filter_map(|node| node.token).map(|token| token.to_string());
        all_different("tokens of unfinished joins", joining.collect());

        assert!(!members.is_empty(), "{when}: no member is left");
        assert!(state.nodes.keys().chain(state.evicted.keys()).all(|id| *id <= state.last_node), "{when}");
        assert!(state.nodes.keys().all(|id| !state.evicted.contains_key(id)), "{when}: member and evicted");
        numbers.extend(state.nodes.keys());
        let known: BTreeSet<NodeId> = state.nodes.keys().chain(state.evicted.keys()).copied().collect();
        assert_eq!(*numbers, known, "{when}: no node disappears, and no number is reused");
        for node in &members {
            let common = members.iter().all(|other| other.protocol.newest_common(node.protocol).is_some());
            assert!(common && node.token.is_none(), "{when}: {node:?}");
        }
        for used in state.tokens.values().filter_map(|token| token.used.as_ref()) {
            let existed = state
                .nodes
                .values()
                .map(|node| &node.name)
                .chain(state.evicted.values().map(|evicted| &evicted.name));
            assert!(existed.into_iter().any(|name| *name == used.0), "{when}: {used:?}");
        }
    }
}

mod limits {
    //! Tests of limits, which would be too long as scripts.

    use super::*;

    fn propose(state: &mut ClusterState, number: u64, at: u64, command: Command) -> Outcome {
        let mut request = [0; 16];
        request[..8].copy_from_slice(&number.to_be_bytes());
        let actor = Actor::Node("n1".parse().unwrap());
        let at = Timestamp::from_unix_ms(at);
        apply(state, &Proposal { request: RequestId(request), at, actor, command }).0
    }

    fn formed() -> ClusterState {
        let mut runner = ScriptRunner::default();
        runner.run("form shop n1 at 1");
        runner.state
    }

    fn token(number: u64, expires: u64) -> Command {
        let (token, expires) = (TokenId(number.to_be_bytes()), Timestamp::from_unix_ms(expires));
        Command::CreateToken { token, secret_hash: String::new(), node: None, expires, witness: false }
    }

    #[test]
    fn token_limit_applies_until_expired_tokens_are_deleted() {
        let week_ms = 7 * 86_400_000;
        let mut state = formed();
        for number in 0..1_000 {
            assert!(matches!(propose(&mut state, number, 0, token(number, 10)), Outcome::Done { .. }));
        }
        let refused = propose(&mut state, 1_000, week_ms + 10, token(1_000, 10));
        assert!(matches!(refused, Outcome::Refused(_)), "expired tokens are retained for a week");
        assert_eq!(state.tokens.len(), 1_000);
        propose(&mut state, 1_001, week_ms + 11, token(1_000, 10));
        assert_eq!(state.tokens.len(), 1, "only the new token remains");
    }

    #[test]
    fn request_cache_holds_1024_outcomes() {
        let mut state = formed();
        let first = propose(&mut state, 5_000, 0, token(0, 10));
        for number in 1..1_024 {
            propose(&mut state, 5_000 + number, 0, Command::Evict { node: "nobody".parse().unwrap() });
        }
        assert_eq!(state.recent.len(), 1_024);
        assert_eq!(propose(&mut state, 5_000, 0, token(0, 10)), first);
        propose(&mut state, 9_000, 0, Command::Evict { node: "nobody".parse().unwrap() });
        let reapplied = propose(&mut state, 5_000, 0, token(0, 10));
        assert!(matches!(reapplied, Outcome::Refused(_)), "{reapplied:?}");
    }
}
