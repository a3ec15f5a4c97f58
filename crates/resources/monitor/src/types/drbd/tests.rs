//! Tests of the parsers and the assessment. The texts have the formats of drbd-utils 9.22.

use super::assessment::Assessment;
use super::demotion::Obstacle;
use super::settings::{Settings, check_usermode_helper};
use super::status::{Disk, Status};
use crate::types::physical_disk::openers::Opener;
use model::NodeId;
use model::stored::{ReplicationReport, ReplicationState};
use resource_api::replication::{Peer, ReplicationView};
use std::time::Duration;
use tokio::time::Instant;

const FILE: &str = r#"# resource r0 on n1: not ignored, not stacked
# defined at /etc/drbd.d/r0.res:1
resource r0 {
    on n1 { device /dev/drbd0 minor 0; disk /dev/vdb; address ipv4 192.0.2.1:7788; }
    on n2.example.com { device /dev/drbd0 minor 0; disk /dev/vdb; address ipv4 192.0.2.2:7788; }
    net { protocol C; shared-secret "a; protocol A; \" # {"; }
    disk { fencing resource-and-stonith; }
    handlers { fence-peer "/usr/bin/steadfast drbd fence-peer"; }
}"#;
const KERNEL: &str = "resource r0 {\n net {\n protocol\tC; # default\n allow-two-primaries\tno; # default\n }\n\
                      _this_host { volume 0 { disk { fencing\tresource-and-stonith; } } } }";
const FENCE_LINE: &str = "set `handlers { fence-peer \"/usr/bin/steadfast drbd fence-peer\"; }`";

fn parse_settings(file: &str, kernel: &str) -> Settings {
    Settings::parse(file, kernel, "/usr/bin/steadfast", &|word| !word.starts_with("/missing"))
}

/// The status in DRBD 8.4. `peer` has the connection state, the role, the replication state and the disk.
fn status_text(role: &str, disk: &str, [connection, peer_role, replication, peer_disk]: [&str; 4]) -> String {
    format!(
        "exists resource name:r0 role:{role} suspended:no write-ordering:flush
         exists connection name:r0 peer-node-id:0 conn-name:peer connection:{connection} role:{peer_role}
         exists device name:r0 volume:0 minor:0 disk:{disk} size:1000 read:0
         exists peer-device name:r0 peer-node-id:0 volume:0 replication:{replication} peer-disk:{peer_disk} out-of-sync:250
         exists -"
    )
}

const CURRENT: [&str; 4] = ["Connected", "Secondary", "Established", "UpToDate"];
const LOST: [&str; 4] = ["Connecting", "Unknown", "Off", "DUnknown"];

struct Node {
    view: ReplicationView,
    settings: Result<Settings, String>,
    has_split_brain: bool,
}

impl Node {
    fn with_file(file: &str) -> Self {
        let peer = |number: u8| Peer {
            id: NodeId(number.into()),
            name: format!("n{number}"),
            addresses: vec![[10, 0, 0, number].into()],
            is_up: true,
            is_fit: true,
            is_move_target: false,
        };
        let view = ReplicationView {
            addresses: Vec::new(),
            me: NodeId(1),
            record: model::stored::ReplicaRecord::default(),
            designated: Some(NodeId(1)),
            peers: vec![peer(2), peer(3)],
            is_frozen: false,
            password: model::Secret::new(""),
        };
        Self { view, settings: Ok(parse_settings(file, KERNEL)), has_split_brain: false }
    }

    fn assess(&self, status: &str) -> (Vec<u64>, ReplicationReport) {
        let (status, Self { view, settings, has_split_brain }) =
            (&Status::parse(status, "r0").unwrap(), self);
        let found = Assessment {
            resource: "r0",
            node: "n1",
            view,
            status,
            settings,
            has_split_brain: *has_split_brain,
        };
        (found.select_members().iter().map(|id| id.0).collect(), found.report())
    }

    fn members(&self, disk: &str, peer: [&str; 4]) -> Vec<u64> {
        self.assess(&status_text("Primary", disk, peer)).0
    }
}

#[test]
fn drbd_settings_of_the_example_are_safe() {
    for file in [FILE, include_str!("../../../../../../examples/drbd/data.res")] {
        let settings = parse_settings(file, KERNEL);
        assert_eq!(settings.describe_problem("r0"), None);
        assert!(settings.keeps_replicas_current());
    }
}

#[test]
fn drbd_unsafe_setting_is_reported_with_its_replacement() {
    let fencing = "set `disk { fencing resource-and-stonith; }`";
    let fence_peer = "/usr/bin/steadfast drbd fence-peer";
    for (old, new, change, keeps_replicas_current) in [
        ("fencing resource-and-stonith;", "", fencing, false),
        ("resource-and-stonith", "resource-only", fencing, false),
        ("fence-peer \"", "pri-lost \"", FENCE_LINE, false),
        (fence_peer, "/usr/lib/drbd/crm-fence-peer.9.sh", FENCE_LINE, false),
        (fence_peer, "/missing/steadfast drbd fence-peer", FENCE_LINE, false),
        (fence_peer, "/usr/bin/steadfast drbd fence-peer; exit 4", FENCE_LINE, false),
        ("protocol C;", "protocol A;", "set `net { protocol C; }`", false),
        ("protocol C;", "protocol B;", "set `net { protocol C; }`", false),
        ("protocol C;", "on-congestion pull-ahead;", "set `net { on-congestion block; }`", false),
        ("protocol C;", "allow-two-primaries;", "set `net { allow-two-primaries no; }`", true),
        (
            "protocol C;",
            "after-sb-0pri discard-least-changes;",
            "set `net { after-sb-0pri disconnect; }`",
            true,
        ),
        ("protocol C;", "after-sb-1pri discard-secondary;", "set `net { after-sb-1pri disconnect; }`", true),
        ("protocol C;", "after-sb-2pri violently-as0p;", "set `net { after-sb-2pri disconnect; }`", true),
        ("protocol C;", "rr-conflict violently;", "set `net { rr-conflict disconnect; }`", true),
        (
            "handlers {",
            "handlers { unfence-peer /usr/lib/drbd/crm-unfence-peer.9.sh;",
            "set `handlers { unfence-peer \"/usr/bin/steadfast drbd unfence-peer\"; }`",
            true,
        ),
        (
            "handlers {",
            "handlers { after-resync-target /usr/lib/drbd/crm-unfence-peer.sh;",
            "remove `crm-unfence-peer` from the handler `after-resync-target`",
            true,
        ),
    ] {
        let settings = parse_settings(&FILE.replace(old, new), KERNEL);
        let expected = format!(
            "DRBD resource r0 has unsafe settings: in /etc/drbd.d/r0.res:1, {change}, then run `drbdadm adjust r0`"
        );
        assert_eq!(settings.describe_problem("r0"), Some(expected), "{new}");
        assert_eq!(settings.keeps_replicas_current(), keeps_replicas_current, "{new}");
    }
}

#[test]
fn drbd_settings_count_only_once_the_kernel_has_them() {
    let settings = parse_settings(FILE, &KERNEL.replace("resource-and-stonith", "dont-care"));
    assert!(settings.describe_problem("r0").unwrap().ends_with("unsafe settings: run `drbdadm adjust r0`"));
    assert!(!settings.keeps_replicas_current());
}

#[test]
fn drbd_without_a_usermode_helper_is_unsafe() {
    for (helper, is_safe) in
        [("/sbin/drbdadm\n", true), ("", true), ("disabled\n", false), ("/bin/true\n", false)]
    {
        let mut settings = parse_settings(FILE, KERNEL);
        settings.handler_problem = check_usermode_helper(helper);
        assert_eq!(
            (settings.keeps_replicas_current(), settings.describe_problem("r0").is_none()),
            (is_safe, is_safe)
        );
    }
}

#[test]
fn drbd_blocks_that_differ_are_reported_unless_they_are_being_copied() {
    let (node, status) = (Node::with_file(FILE), status_text("Primary", "UpToDate", CURRENT));
    let (members, report) = node.assess(&status);
    assert!(report.problem.unwrap().contains("blocks that differ on n2") && members == [1, 2]);
    let syncing =
        status_text("Primary", "UpToDate", ["Connected", "Secondary", "SyncSource", "Inconsistent"]);
    for status in [status.replace("out-of-sync:250", "out-of-sync:0"), syncing] {
        assert_eq!(node.assess(&status).1.problem, None);
    }
}

#[test]
fn drbd_9_has_its_fencing_policy_in_the_net_section() {
    let settings = parse_settings(&FILE.replace("fencing", "x"), "resource r0 { _this_host { node-id 0; } }");
    assert!(settings.describe_problem("r0").unwrap().contains("`net { fencing resource-and-stonith; }`"));
}

#[test]
fn drbd_truncated_output_is_not_trusted() {
    let status = status_text("Primary", "UpToDate", CURRENT);
    for end in 0..status.find("peer-disk").unwrap() {
        let connections = Status::parse(&status[..end], "r0").unwrap_or_default().connections;
        assert!(!connections.iter().any(super::status::Connection::is_current), "{end}");
    }
    for end in 0..FILE.find("drbd fence-peer").unwrap() {
        assert!(!parse_settings(&FILE[..end], KERNEL).keeps_replicas_current(), "{end}");
    }
    assert!(Status::parse(&status, "r1").is_none() && Status::parse("exists -", "r0").is_none());
}

#[test]
fn drbd_members_are_the_disks_that_have_every_write() {
    let node = Node::with_file(FILE);
    assert_eq!(node.members("UpToDate", CURRENT), [1, 2]);
    assert_eq!(node.members("UpToDate", ["Connected", "Secondary", "VerifyS", "UpToDate"]), [1, 2]);
    assert_eq!(node.members("Diskless", CURRENT), [2]);
    assert_eq!(node.members("Inconsistent", ["Connected", "Secondary", "SyncTarget", "UpToDate"]), [2]);
    for peer in [
        LOST,
        ["Connected", "Secondary", "SyncSource", "Inconsistent"],
        ["Connected", "Secondary", "WFBitMapS", "UpToDate"],
        ["Connected", "Secondary", "Ahead", "UpToDate"],
        ["Connected", "Secondary", "Established", "Diskless"],
    ] {
        assert_eq!(node.members("UpToDate", peer), [1], "{peer:?}");
    }
}

#[test]
fn drbd_replica_with_unsafe_settings_is_a_member_only_for_a_move() {
    let mut node = Node::with_file(&FILE.replace("resource-and-stonith", "dont-care"));
    assert_eq!(node.members("UpToDate", CURRENT), [1]);
    node.view.peers[0].is_move_target = true;
    assert_eq!(node.members("UpToDate", CURRENT), [1, 2]);
    node.settings = Err("`drbdadm` failed".to_owned());
    assert_eq!(node.members("UpToDate", CURRENT), [1]);
}

#[test]
fn drbd_peer_is_found_by_address_before_name_or_reported() {
    assert_eq!(Node::with_file(&FILE.replace("192.0.2.2", "10.0.0.3")).members("UpToDate", CURRENT), [1, 3]);
    let (members, report) =
        Node::with_file(&FILE.replace("on n2", "on x")).assess(&status_text("Primary", "UpToDate", CURRENT));
    assert_eq!(members, [1]);
    assert!(report.problem.unwrap().contains("belongs to no known node"));
}

#[test]
fn drbd_9_peer_is_a_member_only_if_all_its_volumes_are_current() {
    let node = Node::with_file(
        &FILE.replace("    net {", "on n3 { node-id 2; address ipv6 [2001:db8::3]:7788; } net {"),
    );
    let mut text = "exists resource name:r0 role:Primary suspended:no\n".to_owned();
    for (id, name, second_disk) in [(1, "n2.example.com", "Inconsistent"), (2, "n3", "UpToDate")] {
        let peer = format!("name:r0 peer-node-id:{id} conn-name:{name}");
        text += &format!(
            "exists device name:r0 volume:{id} disk:UpToDate client:no quorum:yes
             exists connection {peer} connection:Connected role:Secondary
             exists peer-device {peer} volume:1 replication:Established peer-disk:UpToDate peer-client:no
             exists peer-device {peer} volume:2 replication:Established peer-disk:{second_disk} peer-client:no\n"
        );
    }
    assert_eq!(Status::parse(&text, "r0").unwrap().disk, Disk::UpToDate);
    assert_eq!(node.assess(&text).0, [1, 3]);
}

#[test]
fn drbd_replica_reports_whether_its_disk_can_be_promoted() {
    let node = Node::with_file(FILE);
    let following = ["Connected", "Primary", "Established", "UpToDate"];
    let syncing = ["Connected", "Primary", "SyncTarget", "UpToDate"];
    for (disk, peer, expected) in [
        ("UpToDate", following, (ReplicationState::Streaming, true, None)),
        ("UpToDate", LOST, (ReplicationState::Disconnected, false, None)),
        ("Consistent", LOST, (ReplicationState::Disconnected, false, None)),
        ("Outdated", LOST, (ReplicationState::Idle, false, None)),
        ("Inconsistent", LOST, (ReplicationState::Blocked, false, None)),
        ("Diskless", following, (ReplicationState::Blocked, false, None)),
        ("Inconsistent", syncing, (ReplicationState::Cloning, false, Some(75))),
        ("Negotiating", following, (ReplicationState::Recovering, false, None)),
    ] {
        let (_, report) = node.assess(&status_text("Secondary", disk, peer));
        assert_eq!((report.state, report.is_verified, report.percent_done), expected, "{disk} {peer:?}");
        assert_eq!(report.problem.is_some(), report.state == ReplicationState::Blocked, "{report:?}");
    }
}

#[test]
fn drbd_resume_io_is_advised_only_if_no_handler_will_resume_and_no_peer_is_a_member() {
    let status = status_text("Primary", "UpToDate", LOST).replace("suspended:no", "suspended:fencing");
    let is_advised = |node: &Node| node.assess(&status).1.problem.unwrap().contains("`drbdadm resume-io r0`");
    assert!(!is_advised(&Node::with_file(FILE)));
    let mut node =
        Node::with_file(&FILE.replace("/usr/bin/steadfast drbd fence-peer", "crm-fence-peer.9.sh"));
    assert!(is_advised(&node));
    node.view.record.in_sync.insert(NodeId(2));
    assert!(!is_advised(&node));
}

#[test]
fn drbd_split_brain_names_the_node_whose_changes_are_discarded() {
    let mut node = Node::with_file(FILE);
    node.view.peers.pop();
    node.view.record.primary = Some(NodeId(2));
    let status = status_text("Secondary", "UpToDate", ["StandAlone", "Unknown", "Off", "DUnknown"]);
    assert!(node.assess(&status).1.problem.unwrap().contains("run `drbdadm connect r0`"));
    node.has_split_brain = true;
    let problem = node.assess(&status).1.problem.unwrap();
    assert!(problem.ends_with("--discard-my-data r0` on n1, then `drbdadm adjust r0` on n2"), "{problem}");
}

fn openers(names: &[&str]) -> Vec<Opener> {
    names.iter().map(|name| Opener { key: (*name).to_owned(), description: (*name).to_owned() }).collect()
}

#[test]
fn drbd_obstacle_lasts_as_long_as_a_user_that_was_found_at_the_demotion() {
    let now = Instant::now();
    let mut obstacle = Obstacle::new(openers(&["a", "b", "c", "d"]), now);
    assert_eq!(obstacle.describe(), "a, and b, and c (and 1 more)");
    assert!(obstacle.remains(&openers(&["b", "own mount"]), now + Duration::from_secs(3_600)));
    assert_eq!(obstacle.describe(), "b");
    assert!(!obstacle.remains(&openers(&["own mount"]), now));

    let mut unknown = Obstacle::new(Vec::new(), now);
    assert!(unknown.remains(&[], now + Duration::from_secs(299)));
    assert!(!unknown.remains(&[], now + Duration::from_secs(300)));
}

#[test]
fn drbd_demotion_is_refused_until_the_leader_insists() {
    let now = Instant::now();
    let mut obstacle = Obstacle::new(openers(&["a"]), now);
    let refusals = [2, 100, 108, 110].map(|secs| obstacle.refuses(now + Duration::from_secs(secs)));
    assert_eq!(refusals, [true, true, true, false]);
}

#[test]
fn drbd_obstacle_with_the_mount_of_the_cluster_ends_after_its_series() {
    let (now, users) = (Instant::now(), ["own mount"]);
    let mut obstacle = Obstacle::new(openers(&users), now);
    obstacle.limit_to_series();
    let remains = [29, 30].map(|secs| obstacle.remains(&openers(&users), now + Duration::from_secs(secs)));
    assert_eq!(remains, [true, false]);
}
