//! The output of configuration diffs.

use declaration::{diff, interruptions, parse};
use model::desired::ClusterSpec;

fn spec(text: &str) -> ClusterSpec {
    parse(text).expect("a valid file").spec
}

const OLD: &str = r#"
[cluster]
name = "shop"
[[node]]
name = "n1"
[[group]]
name = "web"
description = "the shop"
preferred_owners = ["n1"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.100/24"
[[group.resource]]
name = "site"
type = "web-site"
depends_on = ["ip"]
root = "/srv/site"
listen = "10.99.0.100:80"
[[group]]
name = "old"
[[group.resource]]
name = "a"
type = "dummy"
"#;

const NEW: &str = r#"
[cluster]
name = "shop"
profile = "fast"
[[node]]
name = "n1"
failure_domain = "rack-1"
[[group]]
name = "new"
[[group.resource]]
name = "agent"
type = "ocf:heartbeat:Dummy"
parameters = { fake = "x" }
[[group]]
name = "web"
preferred_owners = ["n1", "n2"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.101/24"
interface = "eth1"
"#;

#[test]
fn diff_lists_additions_changes_and_removals() {
    let expected = r#"~ cluster
~   profile = "default" -> "fast"
~ node n1
~   failure_domain = "rack-1"
+ group new
+   failback = "never"
+ resource new/agent
+   type = "ocf:heartbeat:Dummy"
+   exclusive = "none"
+   parameters.fake = "x"
~ group web
~   preferred_owners = ["n1"] -> ["n1", "n2"]
~   description = "the shop" -> (unset)
~ resource web/ip
~   address = "10.99.0.100/24" -> "10.99.0.101/24"
~   interface = "eth1"
- resource web/site
- group old
- resource old/a
objects that the file omits are removed: 3 in total
"#;
    assert_eq!(diff(&spec(OLD), &spec(NEW), true).to_string(), expected);
}

#[test]
fn empty_and_comment_only_diffs_are_described() {
    let old = spec(OLD);
    let nothing = diff(&old, &spec(OLD), false);
    assert!(nothing.is_empty());
    assert_eq!(nothing.to_string(), "no changes: this configuration is already applied\n");
    let comment = diff(&old, &spec(&format!("# a comment\n{OLD}")), true);
    assert!(!comment.is_empty() && comment.changes.is_empty());
    assert_eq!(comment.to_string(), "only comments or formatting changed; cluster behavior is unchanged\n");
    assert_eq!(comment.summary(), comment.lines()[0]);
}

#[test]
fn reordering_is_change() {
    let mut other = spec(OLD);
    other.groups.reverse();
    other.groups[1].resources.reverse();
    let expected = "\
~ cluster
~   order of groups = web, old -> old, web
~ group web
~   order of resources = ip, site -> site, ip
";
    assert_eq!(diff(&spec(OLD), &other, true).to_string(), expected);
}

#[test]
fn summary_is_one_short_line() {
    assert_eq!(
        diff(&spec(OLD), &spec(NEW), true).summary(),
        "cluster changed, node n1 changed, group new added, resource new/agent added, group web changed, \
         and 4 more changes"
    );
}

#[test]
fn diff_round_trips_through_json() {
    let sent = diff(&spec(OLD), &spec(NEW), true);
    let json = serde_json::to_string(&sent).unwrap();
    assert_eq!(serde_json::from_str::<declaration::Diff>(&json).unwrap(), sent);
}

#[test]
fn plug_in_type_is_listed_with_library() {
    let file = |library: &str| {
        format!("[cluster]\nname = \"shop\"\n[[type]]\nname = \"vendor-disk\"\nlibrary = \"{library}\"\n")
    };
    let (bare, old, new) = (spec("[cluster]\nname = \"shop\"\n"), spec(&file("/a.so")), spec(&file("/b.so")));
    assert_eq!(diff(&bare, &old, true).lines(), ["+ type vendor-disk", "+   library = \"/a.so\""]);
    let changed = diff(&old, &new, true).lines();
    assert_eq!(changed, ["~ type vendor-disk", "~   library = \"/a.so\" -> \"/b.so\""]);
    let removed = diff(&new, &bare, true).lines();
    assert_eq!(removed, ["- type vendor-disk", "objects that the file omits are removed: 1 in total"]);
}

const POLICIES: &str = include_str!("cases/accepted_every_policy.toml");

#[test]
fn policies_are_listed_in_file_notation() {
    let bare = spec("[cluster]\nname = \"shop\"\n");
    let output = diff(&bare, &spec(POLICIES), true).to_string();
    for line in [
        "~   maintenance = true",
        r#"~   one_at_a_time = [["db", "mail"], ["web", "cache", "mail"]]"#,
        r#"+   attributes."power.feed" = "2""#,
        "+   capacity.memory = 64000",
        "+   priority = 10",
        "+   scores.n2 = -50",
        r#"+   runs_with = ["db", "cache:primary"]"#,
        r#"+   near."cache:primary" = -50"#,
        r#"+   apart_by = "failure_domain""#,
        r#"+   start_after = ["db", ["web", "cache:primary"]]"#,
        r#"+   restarts = "3 in 15m""#,
        r#"+   found_twice = "keep_owner""#,
        r#"+   rule 1 = { node = { "power.feed" = ">= 2", rack = "a", ssd = "true" }, hours = "22-04", days = ["sat", "sun"], from = "2026-12-24", until = "2027-01-06", then = 100 }"#,
        r#"+   rule 3 = { hours = "01-03", then = "never" }"#,
        r#"+   rule 1 = { node = { rack = "a" }, primary = true, then = -20 }"#,
        "+   clones.max = 3",
        "+   clones.one_by_one = true",
        "+   clones.min = 1",
        r#"+   depends_on = ["store", ["spare", "store"]]"#,
        r#"+   on_fail = "demote""#,
        r#"+   looks_alive = "1500ms""#,
        r#"+   is_alive = "1m""#,
        r#"+   offline_within = "90m""#,
        "+   live_migration = true",
    ] {
        assert!(output.lines().any(|output| output == line), "{line}\nis not in\n{output}");
    }
}

#[test]
fn changed_policy_shows_old_value() {
    let change = |old: &str, new: &str| {
        assert!(POLICIES.contains(old), "{old}");
        diff(&spec(POLICIES), &spec(&POLICIES.replacen(old, new, 1)), true).lines()
    };
    assert_eq!(
        change("n2 = -50 }", "n3 = -50 }"),
        ["~ group mail", "~   scores.n3 = -50", "~   scores.n2 = -50 -> (unset)"]
    );
    assert_eq!(change("primaries = 1", "primaries = 2"), ["~ group cache", "~   clones.primaries = 1 -> 2"]);
    assert_eq!(change("clones = {}\n", ""), ["~ group web", "~   clones.min = 1 -> (unset)"]);
    assert_eq!(
        change("is_alive = \"60s\"", "is_alive = \"1m\""),
        ["only comments or formatting changed; cluster behavior is unchanged"]
    );
}

#[test]
fn interruptions_are_listed_with_reasons() {
    let lines = interruptions(&spec(OLD), &spec(NEW));
    assert_eq!(
        lines,
        [
            "web/ip is restarted: its type or parameters change",
            "web/site is stopped: it was removed from the configuration",
            "old/a is stopped: it was removed from the configuration",
        ]
    );
}

/// A group with a disk, a process and an address, and a second group that starts after it.
const STACK: &str = r#"
[cluster]
name = "shop"
[[group]]
name = "db"
[[group.resource]]
name = "disk"
type = "physical-disk"
device = "/dev/disk/by-id/one"
mount_point = "/srv/db"
[[group.resource]]
name = "server"
type = "process"
command = ["/usr/bin/server"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.100/24"
[[group]]
name = "web"
start_after = ["db"]
[[group.resource]]
name = "site"
type = "dummy"
"#;

#[test]
fn only_dependents_of_changed_resource_are_restarted() {
    let changed = |from: &str, to: &str| interruptions(&spec(STACK), &spec(&STACK.replace(from, to)));
    assert_eq!(
        changed("/srv/db", "/srv/data"),
        [
            "db/disk is restarted: its type or parameters change",
            "db/server is restarted: it depends on disk",
            "web/site is restarted: its group starts after db",
        ]
    );
    let of_address = changed("0.100/24", "0.101/24");
    assert_eq!(of_address[0], "db/ip is restarted: its type or parameters change");
    assert!(!of_address.iter().any(|line| line.contains("server")), "{of_address:?}");
    let one_more = "[[group.resource]]\nname = \"new\"\ntype = \"dummy\"\n[[group]]\nname = \"web\"";
    assert!(changed("[[group]]\nname = \"web\"", one_more).is_empty(), "a new resource interrupts nothing");
    assert!(changed("start_after", "restarts = \"never\"\nstart_after").is_empty(), "nor does a new policy");
}

#[test]
fn dependent_group_restarts_only_if_its_prerequisite_goes_down() {
    let changed = |from: &str, to: &str| interruptions(&spec(STACK), &spec(&STACK.replace(from, to)));
    let address = "[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"10.99.0.100/24\"\n";
    assert_eq!(changed(address, ""), ["db/ip is stopped: it was removed from the configuration"]);
    let web = "name = \"web\"\nstart_after = [\"db\"]";
    let cache = "name = \"cache\"\n[[group.resource]]\nname = \"c\"\ntype = \"dummy\"\n[[group]]\n";
    assert_eq!(
        changed(web, &format!("{cache}{}", web.replace("db", "cache"))),
        ["web/site may be restarted: its group starts after cache"]
    );
    let (_, rest) = STACK.split_once("[[group]]\nname = \"web\"").unwrap();
    let (head, _) = STACK.split_once("[[group]]").unwrap();
    let replaced = format!("{head}[[group]]\n{}name = \"web\"{rest}", cache.replace("cache", "db"));
    let lines = interruptions(&spec(STACK), &spec(&replaced));
    assert_eq!(lines.last().unwrap(), "web/site may be restarted: its group starts after db");
}

#[test]
fn dependent_of_a_group_that_becomes_a_clone_may_keep_running() {
    let file = |policy: &str, program: &str| {
        format!(
            "[cluster]\nname = \"shop\"\n[[group]]\nname = \"db\"\n{policy}\n\
             [[group.resource]]\nname = \"server\"\ntype = \"process\"\ncommand = [\"{program}\"]\n\
             [[group]]\nname = \"web\"\nstart_after = [\"db\"]\n\
             [[group.resource]]\nname = \"site\"\ntype = \"dummy\"\n"
        )
    };
    let lines = interruptions(&spec(&file("", "/bin/old")), &spec(&file("clones = {}", "/bin/new")));
    assert_eq!(lines[1], "web/site may be restarted: its group starts after db");
}

#[test]
fn settings_of_postgresql_announce_a_rolling_restart_only_if_they_need_one() {
    let with = |settings: &str| {
        spec(&format!(
            "[cluster]\nname = 'shop'\n[[group]]\nname = 'db'\n[[group.resource]]\nname = 'server'\ntype = 'postgresql'\n\
             data_directory = '/srv/db'\nsettings = [{settings}]"
        ))
    };
    let changed =
        |settings: &str| interruptions(&with("'max_connections = 200', 'work_mem = 8MB'"), &with(settings));
    let line = |text: &str| [format!("db/server {text}: the replicas one at a time, then the primary")];
    assert_eq!(changed("'work_mem = 9MB', 'Max_Connections=200'"), [""; 0]);
    assert_eq!(changed("'wal_level = logical'"), line("is restarted for max_connections, wal_level"));
    assert_eq!(
        changed("'max_connections = 200', 'cron.database_name = a'"),
        line("may be restarted for cron.database_name")
    );
}
