//! The full lifecycle of promotable agents: the DRBD agent with a stand-in for its tools, `conntrackd` and `Stateful`.

// needs-packages-full: conntrackd, drbd-utils, python3, resource-agents

use crate::e2e::cluster::{Node, eventually, wait_for};

/// A service with a promotable agent.
struct Service {
    /// The resource definition for the cluster configuration.
    resource: &'static str,
    /// A script that prepares a host, whose number is `$1`. It must also run after each boot.
    prepare: &'static str,
    /// A script that prints `primary` or `replica`, or nothing if the service is not running.
    role: &'static str,
}

fn shell(node: Node<'_>, script: &str) -> String {
    let number = node.host().number().to_string();
    let done = node.host().command("bash").args(["-ec", script, "bash", &number]).output().unwrap();
    assert!(done.status.success(), "{}: {script}: {}", node.name(), String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).trim().to_owned()
}

impl Service {
    fn file(&self) -> String {
        format!(
            "[cluster]\nname = \"shop\"\n[[group]]\nname = \"db\"\n[group.clones]\nprimaries = 1\n\
             [[group.resource]]\nname = \"data\"\nexclusive = \"none\"\nlooks_alive = \"1s\"\n{}",
            self.resource
        )
    }

    /// The primary, once there is one and all others are replicas.
    fn primary<'c>(&self, nodes: &[Node<'c>]) -> Option<Node<'c>> {
        let roles: Vec<String> = nodes.iter().map(|node| shell(*node, self.role)).collect();
        let primaries = roles.iter().filter(|role| *role == "primary").count();
        assert!(primaries <= 1, "{roles:?}");
        let all_run = roles.iter().all(|role| !role.is_empty()) && !has_stale_replica(nodes);
        let index = roles.iter().position(|role| role == "primary")?;
        all_run.then_some(nodes[index])
    }

    /// Starts, moves, stops and restarts the service, then kills the primary's node. Returns the last primary.
    fn run_lifecycle<'c>(&self, nodes: [Node<'c>; 3]) -> Node<'c> {
        let [n1, ..] = nodes;
        n1.apply(&self.file()).ok();
        let first = wait_for("all instances run and one is primary", || self.primary(&nodes));

        // Ignore the result: the command stops waiting early if the agent is slow.
        first.run(&format!("node drain {}", first.name()));
        let others: Vec<_> = nodes.into_iter().filter(|node| node.name() != first.name()).collect();
        wait_for("another instance is promoted during the drain", || self.primary(&others));
        eventually("nothing runs on the drained node", || shell(first, self.role).is_empty());
        first.ok(&format!("node resume {}", first.name()));
        wait_for("all instances run again", || self.primary(&nodes));

        n1.run("group offline db");
        eventually("no instance runs", || nodes.iter().all(|node| shell(*node, self.role).is_empty()));
        n1.run("group online db");
        let lost = wait_for("all instances run again", || self.primary(&nodes));
        lost.host().kill().unwrap();
        let rest: Vec<_> = nodes.into_iter().filter(|node| node.name() != lost.name()).collect();
        wait_for("another instance is promoted", || self.primary(&rest))
    }
}

/// Whether one of `nodes` is outside the in-sync set of a tracked group.
fn has_stale_replica(nodes: &[Node<'_>]) -> bool {
    let Some(status) = nodes[0].try_status() else { return true };
    let mut instances = status.groups.into_iter().filter_map(|group| group.replication).flatten();
    instances.any(|own| own.in_sync == Some(false) && nodes.iter().any(|node| node.name() == own.node))
}

/// A stand-in for DRBD 9. A file holds the role, and peers read it over the network. The script also fakes the kernel
/// files that the agent checks with `test`, and logs the agent's notifications.
const DRBD_STAND_IN: &str = r#"
mkdir -p /run/drbd /usr/local/sbin
cat >/usr/local/sbin/drbdadm <<'END'
#!/bin/bash
role() {
  timeout 0.5 bash -c 'exec 3<>/dev/tcp/'"$1"'/7789; printf "GET /role HTTP/1.0\r\n\r\n" >&3; tail -n 1 <&3' 2>/dev/null
}
peers() { printf '%s\n' n1 n2 n3 | grep -v "$(uname -n)"; }
if [ "$1" = -c ]; then shift 2; fi
case "${0##*/} $1" in
"drbdadm --version") echo DRBD_KERNEL_VERSION_CODE=0x090200 ;;
"drbdadm -d") echo 'resource r0 { on n1 { } on n2 { } on n3 { } net { fencing resource-and-stonith; }
  handlers { fence-peer "/usr/local/sbin/steadfast drbd fence-peer"; } }' ;;
"drbdadm sh-dev") echo /dev/drbd0 ;;
"drbdadm new-resource") printf Secondary >/run/drbd/role ;;
"drbdadm primary")
  for peer in $(peers); do
    if [ "$(role "$peer")" = Primary ]; then echo "Multiple primaries not allowed by config" >&2; exit 11; fi
  done
  printf Primary >/run/drbd/role ;;
"drbdadm secondary") printf Secondary >/run/drbd/role ;;
"drbdadm down") rm -f /run/drbd/role ;;
"drbdsetup events2")
  if [ -e /run/drbd/role ]; then
    echo "exists resource name:r0 role:$(cat /run/drbd/role) suspended:no"
    echo "exists device name:r0 volume:0 minor:0 disk:UpToDate client:no quorum:yes"
    for peer in $(peers); do
      id="name:r0 peer-node-id:${peer#n} conn-name:$peer"
      case "$(role "$peer")" in
      Primary) is="connection:Connected role:Primary" disk=UpToDate ;;
      Secondary) is="connection:Connected role:Secondary" disk=UpToDate ;;
      *) is="connection:Connecting role:Unknown" disk=DUnknown ;;
      esac
      echo "exists connection $id $is"
      echo "exists peer-device $id volume:0 replication:Established peer-disk:$disk peer-client:no"
    done
  fi
  echo "exists -" ;;
esac
END
chmod 755 /usr/local/sbin/drbdadm
ln -sf drbdadm /usr/local/sbin/drbdsetup
touch /usr/local/sbin/steadfast
functions=/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs
grep -q /run/drbd $functions || cat >>$functions <<'END'
test() { case "$*" in "-f /proc/drbd"|"-b /dev/drbd0") [ -d /run/drbd ] ;; *) [ "$@" ] ;; esac; }
if [ "$__OCF_ACTION" = notify ]; then
  about=OCF_RESKEY_CRM_meta_notify
  env | grep "^${about}_" | sed "s/^${about}_//" | sort | tr '\n' ';' >>/run/drbd/notified
  echo >>/run/drbd/notified
fi
END
touch /etc/drbd.conf
setsid python3 -m http.server --directory /run/drbd 7789 >/dev/null 2>&1 </dev/null &
"#;

const DRBD_SERVICE: Service = Service {
    resource: "type = \"ocf:linbit:drbd\"\n[group.resource.parameters]\ndrbd_resource = \"r0\"\n",
    prepare: DRBD_STAND_IN,
    role: "sed 's/Primary/primary/; s/Secondary/replica/' /run/drbd/role 2>/dev/null || true",
};

/// Whether the agent on `node` received a notification with all of these variables.
fn was_notified(node: Node<'_>, variables: &[String]) -> bool {
    let log = shell(node, "cat /run/drbd/notified || true");
    log.lines().any(|line| {
        let line: Vec<&str> = line.split(';').map(str::trim).collect();
        variables.iter().all(|variable| line.contains(&variable.as_str()))
    })
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_drbd_promotes_one_instance_and_another_after_node_loss() {
    let cluster = hosts!(3);
    if !std::path::Path::new("/usr/lib/ocf/resource.d/linbit/drbd").exists() {
        return lab::skip(test_name!(), "the DRBD agent is not installed");
    }
    let service = DRBD_SERVICE;
    let nodes = cluster.all::<3>();
    nodes.iter().for_each(|node| drop(shell(*node, service.prepare)));
    cluster.form(1..=3);
    let last = service.run_lifecycle(nodes);
    let promoted = format!("promote_uname={}", last.name());
    for node in nodes.into_iter().filter(|node| node.host().is_up()) {
        for when in ["pre", "post"] {
            let variables = [format!("type={when}"), "operation=promote".to_owned(), promoted.clone()];
            eventually(&format!("{} is notified of {variables:?}", node.name()), || {
                was_notified(node, &variables)
            });
        }
        for operation in ["start", "stop", "demote"] {
            let variables = ["type=post".to_owned(), format!("operation={operation}")];
            eventually(&format!("{} is notified of {variables:?}", node.name()), || {
                was_notified(node, &variables)
            });
        }
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_conntrackd_promotes_one_instance_and_another_after_node_loss() {
    let cluster = hosts!(3);
    if !std::path::Path::new("/usr/sbin/conntrackd").exists() {
        return lab::skip(test_name!(), "conntrackd is not installed");
    }
    let service = Service {
        resource: "type = \"ocf:heartbeat:conntrackd\"\n[group.resource.parameters]\nconfig = \"/srv/conntrackd.conf\"\n",
        prepare: r#"
cat >/srv/conntrackd.conf <<END
Sync {
  Mode NOTRACK { }
  Multicast {
    IPv4_address 225.0.0.50
    Group 3780
    IPv4_interface 10.99.0.$1
    Interface eth0
  }
}
General {
  HashSize 1024
  HashLimit 4096
  LockFile /run/conntrackd.lock
  UNIX {
    Path /run/conntrackd.ctl
  }
}
END
"#,
        role: "if [ -S /run/conntrackd.ctl ]; then
  ls /run/resource-agents/conntrackd.*.master >/dev/null 2>&1 && echo primary || echo replica; fi",
    };
    let nodes = cluster.all::<3>();
    nodes.iter().for_each(|node| drop(shell(*node, service.prepare)));
    cluster.form(1..=3);
    service.run_lifecycle(nodes);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_primary_that_stops_unexpectedly_is_restarted() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    nodes.iter().for_each(|node| drop(shell(*node, DRBD_SERVICE.prepare)));
    cluster.form(1..=3);
    nodes[0].apply(&DRBD_SERVICE.file()).ok();
    let first = wait_for("all instances run and one is primary", || DRBD_SERVICE.primary(&nodes));
    shell(first, "rm /run/drbd/role");
    eventually("the failure is detected", || !first.events_with_id(1069).is_empty());
    wait_for("all instances run again", || DRBD_SERVICE.primary(&nodes));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_resource_restart_stops_and_starts_every_instance() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    nodes.iter().for_each(|node| drop(shell(*node, DRBD_SERVICE.prepare)));
    cluster.form(1..=3);
    nodes[0].apply(&DRBD_SERVICE.file()).ok();
    wait_for("all instances run and one is primary", || DRBD_SERVICE.primary(&nodes));
    for node in nodes {
        node.until("the group is online", |status| {
            status.groups.iter().any(|group| group.state.as_str() == "online")
        });
        // A stop removes the file, and so leaves this link as the only one.
        shell(node, "ln /run/drbd/role /run/drbd/role-before-restart");
    }
    nodes[0].ok("resource restart db/data");
    for node in nodes {
        eventually(&format!("the instance on {} has been stopped", node.name()), || {
            shell(node, "stat --format=%h /run/drbd/role-before-restart") == "1"
        });
    }
    wait_for("all instances run again", || DRBD_SERVICE.primary(&nodes));
    assert!(nodes[0].events_with_id(1069).is_empty(), "a restart is not a failure");
}

/// The reference agent of OCF, whose `stop` fails for a primary.
const STATEFUL_SERVICE: Service = Service {
    resource: "type = \"ocf:heartbeat:Stateful\"\n[group.resource.parameters]\nstate = \"/run/role\"\n",
    prepare: "",
    role: "sed 's/master/primary/; s/slave/replica/' /run/role 2>/dev/null || true",
};

#[test]
#[ignore = "cargo xtask test --full"]
fn stateful_primary_stops_when_its_lease_expires_its_daemon_stops_or_its_group_is_removed() {
    let cluster = formed!(3);
    if !std::path::Path::new("/usr/lib/ocf/resource.d/heartbeat/Stateful").exists() {
        return lab::skip(test_name!(), "resource-agents is not installed");
    }
    let nodes = cluster.all::<3>();
    let is_stopped = |node: Node<'_>| shell(node, STATEFUL_SERVICE.role).is_empty();
    let wait_for_primary =
        || wait_for("all instances run and one is primary", || STATEFUL_SERVICE.primary(&nodes));
    nodes[0].apply(&STATEFUL_SERVICE.file()).ok();
    wait_for_primary();

    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        cluster.cut_between(nodes[one], nodes[other]);
    }
    eventually("all instances stop without quorum", || nodes.into_iter().all(is_stopped));
    cluster.lab().heal().unwrap();

    // The last daemon to stop has no leader that could order a demotion.
    let primary = wait_for_primary();
    nodes.into_iter().filter(|node| node.name() != primary.name()).for_each(Node::stop);
    primary.stop();
    eventually("all instances stop with their daemons", || nodes.into_iter().all(is_stopped));
    nodes.into_iter().for_each(Node::start);
    cluster.wait_until_settled(&nodes);

    let remove_group = || {
        nodes[0].apply("[cluster]\nname = \"shop\"\n").ok();
        eventually("the removed instances stop", || nodes.into_iter().all(is_stopped));
        nodes[0].until("no alarm", |status| status.alarms.is_empty());
    };
    wait_for_primary();
    remove_group();

    // The next monitor gets the stop before its first health check.
    nodes[0].apply(&STATEFUL_SERVICE.file()).ok();
    super::watchdog::signal(wait_for_primary(), "KILL", &["monitor"]);
    remove_group();
}
