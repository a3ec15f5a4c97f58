//! The cluster configuration is applied atomically and exported byte for byte.

use crate::e2e::cluster::{Cluster, eventually};
use events::{ConfigurationApplied, ConfigurationRefused};

const FILE: &str = "\
# Der Laden: ein Kommentar mit Umlauten, und ein Ende mit Leerzeichen   \n\
\n\
[cluster]\t# a tab\n\
name = \"shop\"\n\
\n\
[[group]]\n\
name = \"web\"\n\
preferred_owners = [\n  \"n1\", # first\n  \"n2\",\n]\n\
[[group.resource]]\n\
name = \"ip\"\n\
type = \"ip-address\"\n\
address = \"10.99.0.100/24\"\n\
[[group.resource]]\n\
name = \"site\"\n\
type = \"web-site\"\n\
depends_on = [\"ip\"]\n\
root = \"/srv/site\"\n\
listen = \"10.99.0.100:80\"\n\
# the end, without a line feed";

#[test]
#[ignore = "cargo xtask test"]
fn export_is_byte_identical_and_reapplying_changes_nothing() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    cluster.wait_until_settled(&[n1, n2]);
    assert_eq!(n2.ok("export"), FILE);
    let again = n2.apply(FILE).exited(0);
    assert!(again.stdout.contains("no changes"), "{again:?}");
    // Count events instead of comparing revisions, because starting the groups also advances the revision.
    cluster.wait_until_settled(&[n1, n2]);
    n1.wait_for_event(ConfigurationApplied::ENTRY);
    assert_eq!(n1.events_with_id(ConfigurationApplied::ENTRY.id).len(), 1);

    // The configuration survives a crash of all daemons.
    for node in [n1, n2] {
        node.kill();
    }
    for node in [n1, n2] {
        node.start();
    }
    for node in [n1, n2] {
        // A daemon responds before it has opened its database, and `export` fails until then.
        node.until("the members in its database", |status| !status.nodes.is_empty());
    }
    eventually("the same export after the restart", || n1.ok("export") == FILE && n2.ok("export") == FILE);
}

#[test]
#[ignore = "cargo xtask test"]
fn groups_and_built_in_types_are_stored_and_shown() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    let status = n1.status();
    let group = &status.groups[0];
    assert_eq!(group.name, "web");
    let resources: Vec<_> =
        group.resources.iter().map(|resource| (&*resource.name, &*resource.kind)).collect();
    assert_eq!(resources, [("ip", "ip-address"), ("site", "web-site")]);
    assert!(n1.ok("group list").contains("web"));
    assert!(n1.ok("group show web").contains("ip-address"));
    assert!(n1.ok("resource list").contains("web-site"));
}

#[test]
#[ignore = "cargo xtask test"]
fn files_that_are_not_applied() {
    in_process!(1).run_cases(cases! {
        invalid_file_is_rejected_with_all_locations_and_suggestions,
        dry_run_with_changes_exits_with_3_and_applies_nothing,
    });
}

fn dry_run_with_changes_exits_with_3_and_applies_nothing(cluster: &Cluster) {
    let [n1] = cluster.all();
    let export = n1.ok("export");
    let dry = n1.run_with("apply --file - --dry-run", FILE).exited(3);
    assert!(dry.stdout.contains("+ group web"), "{}", dry.stdout);
    assert_eq!(n1.ok("export"), export);
    assert!(n1.events_with_id(ConfigurationApplied::ENTRY.id).is_empty());
    n1.apply(FILE).ok();
    n1.run_with("apply --file - --dry-run", FILE).exited(0);
    n1.wait_for_event(ConfigurationApplied::ENTRY);
}

#[test]
#[ignore = "cargo xtask test"]
fn omitted_objects_are_removed_and_shown_in_diff() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    let output = n1.apply("[cluster]\nname = \"shop\"\nprofile = \"patient\"\n").ok();
    assert!(
        output.contains("- group web") && output.contains("objects that the file omits are removed"),
        "{output}"
    );
    // The profile changes the timers, and the cluster keeps its quorum with them.
    let status =
        n1.until("its new profile", |status| status.quorum.has && status.profile.as_str() == "patient");
    assert!(status.groups.is_empty(), "{status:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn apply_with_wrong_revision_is_rejected() {
    let cluster = in_process!(2);
    let [n1, n2] = cluster.all();
    let seen = n1.status().revision;
    let apply = |revision: u64| n2.run_with(&format!("apply --file - --if-revision {revision}"), FILE);
    n1.apply("[cluster]\nname = \"shop\"\n# in between\n").ok();
    apply(seen).refused(&[&format!("not {seen}, because it was changed in the meantime")]);
    apply(seen + 100).refused(&["it was changed in the meantime"]);
    cluster.wait_until_settled(&[n1, n2]);
    apply(n1.status().revision).ok();
}

fn invalid_file_is_rejected_with_all_locations_and_suggestions(cluster: &Cluster) {
    let [n1] = cluster.all();
    let before = n1.ok("export");
    let file = FILE.replace("preferred_owners", "prefered_owners").replace("\"web-site\"", "\"web-sight\"");
    n1.write_file("./shop.toml", &file);
    let output = n1.run("apply -f ./shop.toml").refused(&[
        "./shop.toml:8:1: unknown key `prefered_owners`",
        "= try: preferred_owners",
        "./shop.toml:18:8: ",
        "= try: web-site",
        "2 errors; nothing was changed",
    ]);
    assert!(output.contains("8 | prefered_owners = ["), "the error quotes the line: {output}");
    assert_eq!(n1.ok("export"), before, "the valid parts must not be applied either");
    n1.wait_for_event(ConfigurationRefused::ENTRY);
    n1.apply("[cluster]\nname = \"sohp\"\n").refused(&["standard input:2:", "`shop`"]);
    n1.apply("[cluster]\nname = \n").refused(&["standard input:2:"]);
    assert_eq!(n1.ok("export"), before);
}

#[test]
#[ignore = "cargo xtask test"]
fn concurrent_applies_are_atomic() {
    let cluster = in_process!(3);
    let nodes = cluster.all::<3>();
    let files = ["n1", "n2", "n3"].map(|name| FILE.replace("\"web\"", &format!("\"web-{name}\"")));
    std::thread::scope(|scope| {
        for (node, file) in nodes.into_iter().zip(&files) {
            scope.spawn(move || (0..5).for_each(|_| drop(node.apply(file).ok())));
        }
    });
    cluster.wait_until_settled(&nodes);
    let result = nodes[0].ok("export");
    assert!(files.contains(&result), "{result}");
    eventually("the same export on all nodes", || nodes.iter().all(|node| node.ok("export") == result));
}
