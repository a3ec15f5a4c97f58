//! Agents and constraints behave as they did under Pacemaker, or the report says that they do not.

use crate::{assert_group, imported, remarks, two_nodes};
use importer::Import;

/// The initial attributes, as `NODE NAME=VALUE`.
fn stored(import: &Import) -> Vec<String> {
    let all = import.spec.iter().flat_map(|spec| &spec.initial_attributes);
    all.map(|item| {
        format!("{} {}={}", item.node.as_ref().map_or("-", |node| node.as_str()), item.name, item.value)
    })
    .collect()
}

#[test]
fn agents_keep_their_instance_names() {
    let import = two_nodes("primitive _web apache\nprimitive unit systemd:cron\ngroup g _web unit");
    assert_group(&import, "g", &["name = 'web'\ntype = 'ocf:heartbeat:apache'\ninstance_name = '_web'"]);
    assert_eq!(import.file.matches("instance_name").count(), 1);
}

#[test]
fn longest_monitor_timeout_is_imported() {
    let import = two_nodes(
        "primitive a Dummy op monitor interval=5 timeout=25 op monitor interval=6 timeout=90s\n\
         primitive b Dummy op monitor interval=5 timeout=25 op monitor interval=6\n\
         op_defaults timeout=1min",
    );
    assert_group(&import, "a", &["check_within = '90s'"]);
    assert_group(&import, "b", &["check_within = '1m'"]);
}

#[test]
fn state_of_agents_is_stored_and_properties_for_rules_are_configured() {
    let import = imported(
        "node 1: n1 attributes db-data-status=\"STREAMING|SYNC\" rack=a site=x master-db=5\n\
         primitive db pgsql\nlocation l db rule 5: rack eq a\n\
         property redis_replication: cache_REPL_INFO=n1\nproperty batch-limit=3",
    );
    assert_eq!(stored(&import), ["- cache_REPL_INFO=n1", "n1 db-data-status=STREAMING|SYNC", "n1 site=x"]);
    assert!(import.file.contains("\nattributes = { rack = \"a\" }\n"), "{}", import.file);
    assert!(remarks(&import, "n1")[0].contains("promotion scores"));
}

#[test]
fn old_node_names_are_replaced_or_reported() {
    let import = imported(
        "node 1: a.example.com\nnode 2: B\n\
         primitive db pgsql params node_list=\"a.example.com B\" pghost=a.example.com pgdata=/a.example.com.d\n\
         property mysql_replication: db_REPL_INFO=\"a.example.com|log.1|4\"",
    );
    assert_group(&import, "db", &["node_list = 'a b'", "pghost = 'a.example.com'"]);
    let remarks = remarks(&import, "db").join("\n");
    assert!(remarks.contains("`node_list`") && remarks.contains("`pghost`") && !remarks.contains("`pgdata`"));
    assert_eq!(stored(&import), ["- db_REPL_INFO=a|log.1|4"]);
}

#[test]
fn colocation_against_an_order_is_reversed() {
    for constraints in [
        "order o Mandatory: a b\norder p Mandatory: b c\ncolocation x inf: a b\ncolocation y inf: b c",
        "order o Mandatory: a b c\ncolocation x inf: c b a",
        "order o Mandatory: a b c\ncolocation x inf: a b c",
    ] {
        let import =
            two_nodes(&format!("primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\n{constraints}"));
        assert_group(&import, "b", &["start_after = ['a']", "runs_with = ['a']"]);
        assert_group(&import, "c", &["start_after = ['b']", "runs_with = ['b']"]);
        assert_eq!(import.losses().count(), 0);
    }
    let mutual =
        two_nodes("primitive a Dummy\nprimitive b Dummy\ncolocation x inf: a b\ncolocation y inf: b a");
    assert_group(&mutual, "a", &["runs_with = ['b']"]);
    assert!(remarks(&mutual, "y")[0].contains("reversed") && mutual.losses().count() == 0);
}

#[test]
fn pair_of_one_way_orders_is_one_order() {
    let import = two_nodes(
        "primitive a Dummy\nprimitive b Dummy\norder up Mandatory: a:start b:start symmetrical=false\n\
         order down Mandatory: b:stop a:stop symmetrical=false",
    );
    assert_group(&import, "b", &["start_after = ['a']"]);
    assert_eq!([remarks(&import, "up"), remarks(&import, "down")].concat(), [""; 0]);
}

#[test]
fn address_stays_until_the_demotion_is_over() {
    for (agent, kind, count) in [("IPaddr2", "0", 0), ("IPaddr2", "Mandatory", 0), ("Dummy", "Mandatory", 1)]
    {
        let import = two_nodes(&format!(
            "primitive s Stateful\nms db s\nprimitive front {agent}\n\
             order down {kind}: db:demote front:stop symmetrical=false\n\
             order up Mandatory: db:promote front:start symmetrical=false\ncolocation c inf: front db:Promoted"
        ));
        assert_group(&import, "front", &["runs_with = ['db:primary']", "start_after = ['db:primary']"]);
        assert_eq!((remarks(&import, "up").len(), remarks(&import, "down").len()), (0, count));
        assert!(!import.file.contains("prefer_after") && !import.file.contains("rejected"));
    }
}

#[test]
fn high_migration_threshold_becomes_the_highest_count() {
    for threshold in ["1002", "INFINITY", "0"] {
        let import = two_nodes(&format!(
            "primitive a Dummy op monitor interval=9 meta migration-threshold={threshold}"
        ));
        assert_group(&import, "a", &["restarts = '1000 in 24h'"]);
        assert!(remarks(&import, "a")[0].contains("`restarts` is 1000"));
    }
    assert!(remarks(&two_nodes("primitive a Dummy"), "configuration")[0].contains("3 restarts"));
}

#[test]
fn ban_of_a_drbd_handler_is_kept_and_explained() {
    let import = two_nodes(
        "primitive r ocf:linbit:drbd op monitor interval=9\nms m r\n\
         location drbd-fence-by-handler-data-m m rule $role=Promoted -inf: #uname ne n2",
    );
    assert_group(&import, "m", &["node = { uname = 'n1' }\nprimary = true\nthen = 'never'"]);
    assert!(remarks(&import, "drbd-fence-by-handler-data-m")[0].contains("wait until the resync"));
    assert!(remarks(&import, "r")[0].contains("docs/drbd.md"));
}

#[test]
fn health_strategy_becomes_rules() {
    let import = two_nodes(
        "primitive a Dummy\nprimitive cpu ocf:pacemaker:HealthCPU\nclone all cpu meta allow-unhealthy-nodes=true\n\
         property node-health-strategy=progressive node-health-yellow=-10",
    );
    assert_group(
        &import,
        "a",
        &[
            "node = { '#health-cpu' = 'red' }\nthen = 'never'",
            "node = { '#health-cpu' = 'yellow' }\nthen = -10",
        ],
    );
    assert_eq!(import.file.matches("[[group.rule]]").count(), 2);
}

#[test]
fn clone_with_several_instances_per_node_becomes_groups() {
    let clone = "primitive a Dummy\nprimitive w Dummy\nclone pool w meta globally-unique=true clone-max=3 clone-node-max=2";
    let import = two_nodes(clone);
    assert_group(
        &import,
        "pool-2",
        &["uses = { pool = 1 }", "instance_name = 'w:2'", "CRM_meta_clone = '2'"],
    );
    assert_eq!(import.file.matches("capacity = { pool = 2 }").count(), 2);
    let needed = two_nodes(&format!("{clone}\ncolocation c inf: a pool"));
    assert_group(&needed, "a", &["runs_with = ['pool']"]);
    assert!(remarks(&needed, "pool").concat().contains("a node runs one"));
}

#[test]
fn colocation_by_an_attribute_that_identifies_nodes_is_by_node() {
    let import = imported(
        "node 1: n1 attributes site=x\nnode 2: n2 attributes site=y\nprimitive a Dummy\nprimitive b Dummy\n\
         colocation c inf: a b node-attribute=site",
    );
    assert_group(&import, "a", &["runs_with = ['b']"]);
}

#[test]
fn allow_migrate_becomes_live_migration() {
    let import = two_nodes(
        "primitive guest VirtualDomain params config=/etc/guest.xml meta allow-migrate=true op start timeout=90 op migrate_to timeout=10min",
    );
    assert_group(&import, "guest", &["live_migration = true", "online_within = '10m'"]);
}

#[test]
fn cloud_probe_agents_become_load_balancer_probes() {
    let import = two_nodes(
        "primitive a azure-lb params port=62500 nc=/usr/bin/socat\nprimitive b azure-lb\n\
         primitive c gcp-ilb params log_enable=true\nprimitive d azure-lb params port=http",
    );
    for (group, port) in [("a", "port = 62500"), ("b", "port = 61000"), ("c", "port = 60000")] {
        assert_group(&import, group, &["type = 'load-balancer-probe'", port]);
        assert!(remarks(&import, group).concat().contains("stop the `nc` or `socat` process"));
    }
    assert!(import.findings.iter().any(|finding| finding.text.contains("no equivalent of `log_enable`")));
    assert_group(&import, "d", &["type = 'ocf:heartbeat:azure-lb'"]);
}

#[test]
fn dependency_on_an_early_member_is_reported() {
    let resources =
        "primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\nprimitive d Dummy\ngroup g a b\ntag t a";
    for (constraint, is_reported) in [
        ("colocation x inf: d a", true),
        ("order x Mandatory: a d", true),
        ("order x Mandatory: t d", true),
        ("order x Mandatory: [ a c ] d", true),
        ("order x Mandatory: g d", false),
        ("order x Mandatory: b d", false),
        ("order x Mandatory: d a", false),
    ] {
        let import = two_nodes(&format!("{resources}\n{constraint}"));
        assert_eq!(remarks(&import, "x").concat().contains("members after `a`"), is_reported, "{constraint}");
    }
}

#[test]
fn later_member_that_stops_its_group_is_reported() {
    let monitor = "op monitor interval=5 on-fail=stop";
    let import = two_nodes(&format!("primitive a Dummy {monitor}\nprimitive b Dummy {monitor}\ngroup g a b"));
    assert_eq!(remarks(&import, "a"), [""; 0]);
    assert!(remarks(&import, "b")[0].contains("stops the whole group"));
}

#[test]
fn invalid_address_is_reported() {
    for (agent, is_reported) in [
        ("IPaddr2 params ip=192.0.2.300", true),
        ("IPv6addr params ipv6addr=2001:db8::g", true),
        ("IPaddr2 params ip=2001:db8::1", false),
        ("Dummy params ip=host", false),
    ] {
        let import = two_nodes(&format!("primitive a {agent}"));
        assert_eq!(remarks(&import, "a").concat().contains("not a valid IP address"), is_reported, "{agent}");
    }
}

#[test]
fn only_timers_are_referred_to_the_profile() {
    let import = two_nodes("property start-failure-is-fatal=false batch-limit=3 dc-deadtime=9");
    for (name, words) in [
        ("start-failure-is-fatal", "failed start"),
        ("batch-limit", "no equivalent"),
        ("dc-deadtime", "`profile`"),
    ] {
        assert!(remarks(&import, name)[0].contains(words), "{name}");
    }
}
