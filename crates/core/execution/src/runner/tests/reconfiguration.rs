//! Tests of configuration changes in a running group.

use super::*;
use model::stored::{ClusterState, GroupRecord, NeedRecord, OwnershipRecord, OwnershipStage};

/// A database of protocol 3 with `spec`, in which this node owns the group and has the needs of `started_as`.
pub(super) fn database(revision: u64, spec: &ClusterSpec, started_as: &ClusterSpec) -> ClusterState {
    let member = r#"{"name": "n1", "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
        "software": "1.0.0", "joined": "2026-01-01T00:00:00.000Z", "confirmed": true}"#;
    let resources = started_as.groups[0].resources.iter();
    let copy = OwnershipRecord {
        generation: Generation(1),
        stage: OwnershipStage::Held,
        primary: false,
        needs: resources
            .map(|spec| NeedRecord { resource: spec.name.clone(), exclusive: spec.exclusive })
            .collect(),
        since: Timestamp::default(),
        follows: false,
    };
    let record = GroupRecord { ownerships: [(NodeId(1), copy)].into(), ..GroupRecord::default() };
    ClusterState {
        revision: Revision(revision),
        nodes: [(NodeId(1), serde_json::from_str(member).unwrap())].into(),
        spec: spec.clone().into(),
        groups: [(group("web"), record)].into(),
        ..ClusterState::default()
    }
}

impl TestNode {
    pub(super) fn apply_database(&mut self, state: &ClusterState) {
        self.runner.load_records(state);
        self.runner.apply_revision(
            self.clock,
            state.revision,
            &state.spec,
            state.held_instances(NodeId(1)),
            BTreeSet::new(),
        );
        self.execute_effects();
    }

    /// The effects of the next heartbeat, half a second from now.
    fn next_heartbeat(&mut self) -> Vec<Effect> {
        self.log.clear();
        self.advance_ms(500);
        self.heartbeat(0);
        self.log.clone()
    }

    pub(super) fn next_proposals(&mut self) -> Vec<Command> {
        let effects = self.next_heartbeat().into_iter();
        effects
            .filter_map(|effect| if let Effect::Propose(command) = effect { Some(*command) } else { None })
            .collect()
    }

    fn renews(&mut self, gate: &Target) -> bool {
        self.next_heartbeat()
            .iter()
            .any(|effect| matches!(effect, Effect::ExtendDeadline { targets, .. } if targets.contains(gate)))
    }

    pub(super) fn notices(&self) -> Vec<Notice> {
        let effects = self.log.iter().cloned();
        effects
            .filter_map(|effect| if let Effect::Notify(notice) = effect { Some(notice) } else { None })
            .collect()
    }

    fn stop(&mut self, name: &str) {
        self.order(Action::Stop, Some(name), 1).unwrap();
        assert_eq!(self.finish_call(&Outcome::done()), format!("offline {name}"));
    }
}

pub(super) fn id(name: &str) -> ResourceId {
    ResourceId { group: group("web"), resource: resource(name) }
}

fn confirmation(as_of: u64) -> Command {
    let ownerships = vec![(group("web"), Generation(1))];
    Command::ConfirmConfiguration { node: NodeId(1), ownerships, as_of: Revision(as_of) }
}

fn with_exclusive(spec: &ClusterSpec, exclusive: Exclusive) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.groups[0].resources[0].exclusive = exclusive;
    spec
}

fn address_gate() -> Target {
    Target::Address("10.0.0.9".parse().unwrap())
}

#[test]
fn removed_disk_is_confirmed_and_frees_watchdog_only_after_stop() {
    let (before, after) =
        (spec(&[("ip", "ip-address"), ("disk", "physical-disk")]), spec(&[("ip", "ip-address")]));
    let mut node = TestNode::running(&before);
    node.apply_database(&database(3, &after, &before));
    node.order(Action::Stop, Some("disk"), 1).unwrap();
    assert_eq!(node.next_proposals(), []);
    assert_eq!(fed_until(&mut node), lease(&node));
    node.finish_call(&Outcome::done());
    assert_eq!(node.next_proposals(), [confirmation(3)]);
    assert_eq!(fed_until(&mut node), WatchdogDeadline::UNLIMITED.until);
    assert_eq!(node.next_proposals(), [confirmation(3)], "repeated until the database contains it");
    node.apply_database(&database(4, &after, &after));
    assert_eq!(node.next_proposals(), []);
}

#[test]
fn nothing_is_confirmed_below_protocol_3() {
    let before = spec(&[("app", "process")]);
    let mut node = TestNode::running(&before);
    let mut state = database(3, &with_exclusive(&before, Exclusive::Gate), &before);
    state.nodes.get_mut(&NodeId(1)).unwrap().protocol.min = 2;
    node.apply_database(&state);
    assert_eq!(node.next_proposals(), []);
}

#[test]
fn restarted_daemon_probes_removed_resources_before_confirming() {
    let (before, after) =
        (spec(&[("ip", "ip-address"), ("disk", "physical-disk")]), spec(&[("ip", "ip-address")]));
    let mut node = TestNode::restarted();
    node.runner.load_saved_state(TestNode::running(&before).notes, BTreeMap::new());
    node.apply_database(&database(3, &after, &before));
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    for _ in 0..2 {
        assert_eq!(node.next_proposals(), []);
    }
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe disk");
    assert_eq!(node.next_proposals(), [confirmation(3)]);
}

#[test]
fn gate_declared_for_running_resource_is_installed_and_confirmed_without_restart() {
    let after = spec(&[("ip", "ip-address")]);
    let before = with_exclusive(&after, Exclusive::Process);
    let mut node = TestNode::running(&before);
    assert!(!node.renews(&address_gate()));
    node.apply_database(&database(3, &after, &before));
    assert!(
        node.log
            .iter()
            .any(|effect| matches!(effect, Effect::ExtendDeadline { targets, .. } if targets.len() == 1))
    );
    assert_eq!((node.next_proposals(), node.state("ip")), (vec![confirmation(3)], State::Online));
}

#[test]
fn restarted_daemon_renews_gate_declared_or_dropped_after_start() {
    let gated = spec(&[("ip", "ip-address")]);
    let open = with_exclusive(&gated, Exclusive::None);
    for (started_as, configured) in [(&open, &gated), (&gated, &open)] {
        let mut node = TestNode::restarted();
        node.runner.load_saved_state(TestNode::running(started_as).notes, BTreeMap::new());
        node.apply_ownership(3, configured, Some(1));
        node.finish_call(&Outcome::running());
        assert!(node.renews(&address_gate()));
    }
}

#[test]
fn unconfigured_gate_stays_open_until_resource_stops() {
    let before = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::running(&before);
    node.apply_ownership(3, &with_exclusive(&before, Exclusive::None), Some(1));
    assert!(node.renews(&address_gate()) && node.addresses_up.len() == 1);
    node.stop("ip");
    assert!(node.log.contains(&Effect::RemoveGates(vec![address_gate()])));
    assert!(!node.renews(&address_gate()));
}

#[test]
fn gate_of_removed_address_is_removed_after_stop() {
    let mut node = TestNode::running(&spec(&[("d", "dummy"), ("ip", "ip-address")]));
    node.apply_ownership(3, &spec(&[("d", "dummy")]), Some(1));
    let removal = Effect::RemoveGates(vec![address_gate()]);
    assert!(!node.log.contains(&removal) && node.renews(&address_gate()));
    node.stop("ip");
    assert!(node.log.contains(&removal));
}

#[test]
fn stop_order_includes_added_resource() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    node.apply_ownership(3, &spec(&[("d", "dummy"), ("new", "dummy")]), Some(1));
    let stops = vec![vec![resource("new")], vec![resource("d")]];
    assert!(node.log.contains(&Effect::UpdateStopOrder {
        group: group("web"),
        until: lease(&node),
        stop_order: stops
    }));
}

#[test]
fn failed_added_disk_is_stopped_locally_and_never_reported_as_failed() {
    let broken = Outcome::failed(Failure::Generic, "there is no /dev/wrong");
    let mut node = TestNode::running(&spec(&[("app", "process")]));
    node.apply_ownership(3, &spec(&[("app", "process"), ("disk", "physical-disk")]), Some(1));
    for failing_call in ["probe disk", "online disk"] {
        assert_eq!(node.finish_call(&broken), failing_call);
        assert_eq!(
            node.state("disk"),
            State::Starting,
            "the planner would stop the dependents of a failed disk"
        );
        node.heartbeat(3);
        assert_eq!(node.state("disk"), State::Starting);
        assert_eq!(node.finish_call(&Outcome::done()), "offline disk");
        assert_eq!((node.state("disk"), node.state("app")), (State::Offline, State::Online));
        node.order(Action::Start, Some("disk"), 1).unwrap();
    }
    assert_eq!(node.notices(), []);
}

#[test]
fn every_restart_is_reported_once_with_its_first_cause() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    assert_eq!(node.notices(), [], "the first start is not a restart");
    type Cause = fn(&mut TestNode);
    let causes: [(Cause, &str); 3] = [
        (|_| {}, "it was ordered"),
        (|node| node.runner.restart(&id("d")).unwrap(), "an administrator requested the restart"),
        (
            |node| node.runner.on_monitor_event(node.clock, &id("d"), &Outcome::not_running()),
            "a failure was detected (the resource is no longer running)",
        ),
    ];
    for (cause, reason) in causes {
        node.log.clear();
        cause(&mut node);
        node.stop("d");
        node.order(Action::Start, Some("d"), 1).unwrap();
        node.finish_call(&Outcome::done());
        assert_eq!(node.notices(), [Notice::Restarting(id("d"), reason.to_owned())]);
    }
    node.log.clear();
    for _ in 0..2 {
        node.advance_ms(1_401);
        node.heartbeat_without_grant();
    }
    assert_eq!(node.notices(), [Notice::LeaseExpired(group("web"))]);
}

#[test]
fn new_resource_exiting_during_probation_does_not_count_against_group() {
    for (beats, is_newcomer) in [(5, true), (6, false)] {
        let mut node = TestNode::running(&spec(&[("d", "dummy")]));
        node.apply_ownership(3, &spec(&[("d", "dummy"), ("new", "process")]), Some(1));
        node.finish_call(&Outcome::not_running());
        node.order(Action::Start, Some("new"), 1).unwrap();
        node.finish_call(&Outcome::done());
        for _ in 0..beats {
            node.next_heartbeat();
        }
        node.runner.on_monitor_event(node.clock, &id("new"), &Outcome::not_running());
        let failures = &node.runner.report(0).groups[&group("web")].failures;
        assert_eq!(crate::order::is_newcomer_failure(&failures[0].reason), is_newcomer);
    }
}

#[test]
fn disk_is_registered_with_dirsync_while_it_holds_an_nfs_share() {
    let mut node = TestNode::new();
    let shares = [
        ("nfs", "/srv/data/projects", true),
        ("smb", "/srv/data/projects", false),
        ("nfs", "/srv/data", true),
        ("nfs", "/srv/database", false),
    ];
    for (revision, (protocol, path, is_synchronous)) in (1..).zip(shares) {
        let mut spec = spec(&[("disk", "physical-disk"), ("share", "file-share")]);
        let text = |name: &str, value: &str| (name.to_owned(), Value::Text(value.to_owned()));
        spec.groups[0].resources[0].parameters = [text("mount_point", "/srv/data/")].into();
        spec.groups[0].resources[1].parameters = [text("protocol", protocol), text("path", path)].into();
        node.apply_ownership(revision, &spec, None);
        let disk = &node.registered[&ResourceId { group: group("web"), resource: resource("disk") }];
        let expected = is_synchronous.then(|| Value::List(vec!["dirsync".to_owned()]));
        assert_eq!(disk.parameters.get("options"), expected.as_ref(), "{protocol} {path}");
    }
}

#[test]
fn resource_that_moves_into_a_running_group_is_an_outage_until_it_has_started() {
    let (running, joined) = (spec(&[("d", "dummy")]), spec(&[("d", "dummy"), ("ip", "ip-address")]));
    let mut with_source = running.clone();
    with_source
        .groups
        .push(GroupSpec { name: group("old"), ..spec(&[("ip", "ip-address")]).groups.remove(0) });
    let moved = Interruption::Ordered("ip is being moved from another group".to_owned());
    for (before, interruption) in [(&running, None), (&with_source, Some(moved))] {
        let mut node = TestNode::running(&running);
        node.apply_ownership(3, before, Some(1));
        node.apply_ownership(4, &joined, Some(1));
        let web = node.runner.service_changes(node.clock, 0).find(|it| it.group == group("web")).unwrap();
        assert_eq!((web.serving.is_some(), web.interruption), (interruption.is_none(), interruption));
    }
}

#[test]
fn stopped_resource_that_is_removed_during_a_check_is_unregistered_afterwards() {
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec(&[("old", "dummy")]), None);
    node.finish_call(&Outcome::not_running());
    node.runner.call_monitor(&group("web"), &resource("old"), Verb::Validate);
    node.apply_ownership(2, &spec(&[]), None);
    assert_eq!(node.finish_call(&Outcome::done()), "validate old");
    assert_eq!(node.runner.resource_states(&group("web")).len(), 0, "it would block every promotion");
}

#[test]
fn database_with_its_previous_data_is_not_promoted_and_does_not_change_the_record() {
    let database = |directory: &str, port: u32| {
        let mut spec = spec(&[("db", "postgresql")]);
        let parameters = [("data_directory", directory.to_owned()), ("port", port.to_string())];
        spec.groups[0].resources[0].parameters =
            parameters.map(|(name, value)| (name.to_owned(), Value::Text(value))).into();
        spec
    };
    let id = ResourceId { group: group("web"), resource: resource("db") };
    for (next, has_data) in [(database("/a", 2), true), (database("/b", 1), false)] {
        let mut node = TestNode::running(&database("/a", 1));
        node.apply_ownership(3, &next, Some(1));
        assert_eq!(node.runner.has_configured_data(&id), has_data);
        assert!(node.order(Action::Promote, None, 1).is_err());
    }
}

#[test]
fn group_is_stopped_at_its_deadline_although_an_edit_has_reversed_a_dependency() {
    let before = spec(&[("disk", "dummy"), ("a", "dummy"), ("b", "dummy")]);
    let mut after = spec(&[("disk", "dummy"), ("b", "dummy"), ("a", "dummy")]);
    after.groups[0].resources[1].parameters.insert("folder".to_owned(), Value::Text("/new".to_owned()));
    after.groups[0].resources[2].depends_on.push(model::desired::AnyOf::One(resource("disk")));
    let mut node = TestNode::running(&before);
    node.apply_ownership(3, &after, Some(1));
    assert_eq!((node.state("a"), node.state("b")), (State::Online, State::Changed));
    node.advance_ms(2_000);
    node.heartbeat_without_grant();
    assert_eq!(node.calls.len(), 2, "the disk is still needed");
    for stop in ["offline a", "offline b", "offline disk"] {
        assert_eq!(node.finish_call(&Outcome::done()), stop);
    }
    assert_eq!(node.actions, ["close gate", "closed", "release 1"]);
}

#[test]
fn group_that_is_removed_before_its_first_start_is_released() {
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec(&[("d", "dummy")]), Some(1));
    node.finish_call(&Outcome::not_running());
    node.heartbeat(1);
    node.apply_ownership(2, &ClusterSpec::default(), Some(1));
    node.heartbeat(2);
    assert_eq!(node.actions, ["closed", "release 1"]);
}

#[test]
fn removed_resource_stops_before_its_dependencies() {
    let mut node = TestNode::running(&spec(&[("ip", "ip-address"), ("db", "dummy"), ("app", "dummy")]));
    node.apply_ownership(3, &spec(&[("ip", "ip-address")]), Some(1));
    for (first, second) in [("app", "db"), ("db", "ip")] {
        let refused = node.order(Action::Stop, Some(second), 1).unwrap_err();
        assert_eq!(refused.to_string(), format!("web/{first} must stop before web/{second}"));
        node.order(Action::Stop, Some(first), 1).unwrap();
        assert_eq!(node.order(Action::Stop, Some(second), 1), Err(refused));
        assert_eq!(node.finish_call(&Outcome::done()), format!("offline {first}"));
    }
    node.order(Action::Stop, Some("ip"), 1).unwrap();
}
