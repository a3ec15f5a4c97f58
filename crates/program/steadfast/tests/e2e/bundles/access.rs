//! The owner, group, mode and extended attributes of the files that a bundle installs.

use super::{build_bundle, create_source_dir, set_up_with_signer};
use crate::e2e::cluster::{Node, eventually, init_and_join};
use crate::e2e::components::shelf::{SHELF, Shelf, findings_on, sh};
use crate::e2e::mixed_versions::Released;
use crate::e2e::rollouts::{first_to_soak, rollout};

const KEY: &str = "/opt/pack/key.pem";
const NEW_KEY: &str = "/opt/pack/new.pem";
const HOOK: &str = "/opt/pack/hook";

/// Creates a source directory with two keys and an executable script.
fn create_source_with_keys(node: Node<'_>, version: &str, more: &str) -> String {
    let dir = create_source_dir(node, "keys", version, more, "");
    let key =
        format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n{version}", "A".repeat(64));
    for path in [KEY, NEW_KEY] {
        node.write_file(&format!("{dir}/files{path}"), &key);
    }
    node.write_script(&format!("{dir}/files{HOOK}"), "true");
    dir
}

/// Creates the files that the bundle replaces.
fn create_existing_files(node: Node<'_>) {
    let files = format!("{KEY} {HOOK}");
    sh(node, &format!("mkdir -p /opt/pack; echo old | tee {files}; chown 8:12 {files}"));
    sh(node, &format!("chmod 600 {KEY}; chmod 640 {HOOK}"));
}

/// Returns the mode and owner of [`KEY`], [`NEW_KEY`] and [`HOOK`].
fn access_on(node: Node<'_>) -> String {
    node.sh(&format!("stat -c '%a %u:%g' {KEY} {NEW_KEY} {HOOK}")).trim().replace('\n', ", ")
}

const KEPT: &str = "600 8:12, 600 0:0, 750 8:12";

#[test]
#[ignore = "cargo xtask test"]
fn bundle_keeps_access_of_existing_files() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_with_signer(&cluster, &shelf);
    // The node that receives the bundle lacks the files.
    create_existing_files(n2);
    create_existing_files(n3);
    let bundle = build_bundle(n1, &create_source_with_keys(n1, "1", ""), "alice");
    assert_eq!(n1.sh(&format!("stat -c %a {bundle}")).trim(), "600");

    sh(n3, &format!("chmod 644 {KEY}"));
    let install = format!("bundle install {bundle} --soak 1s");
    n1.run(&install).refused(&[KEY, "n2: mode 0600, owner 8:12", "n3: mode 0644", "[access."]);
    sh(n3, &format!("chmod 600 {KEY}"));
    let planned = n1.run(&format!("{install} --dry-run --json")).exited(3).stdout;
    assert!(planned.contains("mode 0750, owner 8:12"), "{planned}");

    n1.ok(&install);
    for node in [n1, n2, n3] {
        assert_eq!(access_on(node), KEPT, "{}", node.name());
        assert!(node.read_file(KEY).ends_with(b"\n1"));
        let readable = node.sh(&format!("find {} -perm /077", node.data_path("components")));
        assert_eq!(readable, "", "the stored copies are private");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn access_survives_abort_repair_and_rollback() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let nodes @ [n1, n2, _] = cluster.all();
    set_up_with_signer(&cluster, &shelf);
    nodes.into_iter().for_each(create_existing_files);
    let assert_access = |expected: &str| assert_eq!(nodes.map(access_on), [expected; 3]);
    let first = build_bundle(n1, &create_source_with_keys(n1, "1", ""), "alice");
    n1.ok(&format!("bundle install {first} --soak 1h --no-wait"));
    let updated = first_to_soak(n1, &nodes);
    n1.ok("rollout abort");
    eventually("the rollout to end", || {
        rollout(n1).is_some_and(|rollout| rollout.state.as_str() == "aborted")
    });
    assert_eq!(updated.sh(&format!("stat -c '%a %u:%g' {KEY} {HOOK}")), "600 8:12\n640 8:12\n");

    n1.ok(&format!("bundle install {first} --soak 1s"));
    sh(n2, &format!("rm {KEY}"));
    n1.ok("repair --node n2 --soak 1s");
    assert_access(KEPT);

    // The content of the script is unchanged, and it only loses permissions.
    let named = format!("[access.\"{KEY}\"]\nmode = \"644\"\n[access.\"{HOOK}\"]\nmode = \"700\"\nuid = 0\n");
    let second = build_bundle(n1, &create_source_with_keys(n1, "2", &named), "alice");
    n1.ok(&format!("bundle install {second} --soak 1s"));
    assert_access("644 8:12, 600 0:0, 700 0:12");
    n1.ok("baseline rollback --reason test --soak 1s");
    assert_access(KEPT);
    eventually("the nodes to match the baseline", || {
        nodes.iter().all(|node| findings_on(n1, node.name()).is_empty())
    });
}

/// n2 runs version 0.3.0. Each version builds a bundle that the other receives.
#[test]
#[ignore = "cargo xtask test --full"]
fn bundles_are_compatible_with_the_released_version() {
    let Some(released) = Released::find_third(test_name!()) else { return };
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = hosts!(3);
    let nodes @ [n1, n2, n3] = cluster.all();
    for node in nodes {
        node.start_program(&released.program);
    }
    init_and_join(&nodes);
    cluster.wait_until_settled(&nodes);
    for node in [n1, n3] {
        node.stop();
        node.start();
        cluster.wait_until_settled(&nodes);
    }
    set_up_with_signer(&cluster, &shelf);
    nodes.into_iter().for_each(create_existing_files);

    let (dir, program) = (create_source_with_keys(n1, "1", ""), released.program.display());
    sh(n1, &format!("{program} bundle build {dir} --cluster any --key alice.key --out old.bundle"));
    n1.ok(&format!("bundle install {SHELF}/old.bundle --soak 1s"));
    assert_eq!(nodes.map(access_on), [KEPT; 3]);

    let bundle = build_bundle(n1, &create_source_with_keys(n1, "2", ""), "alice");
    n2.write_file(&bundle, n1.read_file(&bundle));
    n2.ok(&format!("bundle install {bundle} --soak 1s"));
    // Version 0.3.0 installs the access in the manifest, which protects the keys.
    assert_eq!(nodes.map(access_on), ["600 0:0, 600 0:0, 755 0:0"; 3]);
}
