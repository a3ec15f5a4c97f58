//! Baseline signers, rejected baselines, and waivers.

use super::shelf::{LIBRARY, PROGRAM, SHELF, Shelf, findings_on, not_ready, set_up_validated, sh};
use crate::e2e::cluster::{Node, eventually, wait_for};

/// Generates a signer key on a host, and returns the public key.
fn generate_signer_key(node: Node<'_>, name: &str) -> String {
    node.ok(&format!("baseline signer new {name} --out {SHELF}"));
    String::from_utf8(node.read_file(&format!("{SHELF}/{name}.pub"))).unwrap().trim().to_owned()
}

#[test]
#[ignore = "cargo xtask test"]
fn lowering_baseline_requires_two_signers_once_two_are_enrolled() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    // The cluster signs the first baseline even if another signer was enrolled before it.
    let alice = generate_signer_key(n1, "alice");
    n1.ok(&format!("baseline signer add alice --public-key {alice}"));
    set_up_validated(&cluster, &shelf);
    assert!(n2.ok("baseline signer list").contains("alice"));
    n1.run(&format!("baseline signer add alice --public-key {alice}")).refused(&["alice"]);
    n1.run("baseline signer add mallory --public-key nonsense").refused(&["key"]);
    for node in [n1, n2, n3] {
        sh(node, "dpkg -i helped-3.0-1.deb");
    }
    eventually("findings on all nodes", || {
        ["n1", "n2", "n3"].iter().all(|node| !findings_on(n1, node).is_empty())
    });
    n1.run("baseline capture").refused(&["a reason is required"]);
    n1.run("baseline capture --reason wanted").refused(&["requires 2 of the signers", "alice"]);
    // Write the baseline to a file and sign it offline.
    let file = format!("{SHELF}/lower.json");
    n1.ok(&format!("baseline capture --reason wanted --out {file}"));
    n1.run(&format!("baseline raise --file {file}")).refused(&["requires 2 of the signers"]);
    let mallory = generate_signer_key(n1, "mallory");
    n1.ok(&format!("baseline sign {file} --key {SHELF}/mallory.key"));
    n1.run(&format!("baseline raise --file {file}")).refused(&["`mallory` is not an enrolled signer"]);
    n1.ok(&format!("baseline capture --reason wanted --out {file}"));
    n1.ok(&format!("baseline sign {file} --key {SHELF}/alice.key"));
    n1.ok(&format!("baseline raise --file {file}"));
    eventually("no findings", || ["n1", "n2", "n3"].iter().all(|node| findings_on(n1, node).is_empty()));
    // An expired key is rejected with a different error than a key that was never enrolled.
    n1.ok(&format!("baseline signer add mallory --public-key {mallory} --ttl 1s"));
    eventually("the key to expire", || n1.ok("baseline signer list").contains("expired"));
    n1.run(&format!("baseline waive {PROGRAM} --reason x --for 1d --key {SHELF}/mallory.key"))
        .refused(&["`mallory` has an expired key"]);
    n1.ok(&format!("baseline waive {PROGRAM} --reason x --for 1d --key {SHELF}/alice.key"));
    assert!(n2.ok("baseline show").contains(PROGRAM));
}

#[test]
#[ignore = "cargo xtask test"]
fn foreign_or_invalid_baseline_is_rejected_with_reason() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, _, _] = cluster.all();
    set_up_validated(&cluster, &shelf);
    let file = format!("{SHELF}/next.json");
    n1.ok(&format!("baseline capture --out {file}"));
    let text = String::from_utf8(n1.read_file(&file)).unwrap();
    let event = n1.wait_for_event(events::ClusterFormed::ENTRY);
    let id = event.fields["cluster_id"].as_str().unwrap().to_owned();
    let refused = |text: &str, words: &[&str]| {
        n1.write_file(&file, text);
        let ran = n1.run(&format!("baseline raise --file {file}"));
        assert_ne!(ran.code, Some(0), "{words:?}: {text}");
        ran.refused(words);
    };
    let other = text.replace(&id, &"0".repeat(id.len()));
    assert_ne!(other, text, "the document names its cluster {id}: {text}");
    refused(&other, &["another cluster"]);
    refused("{}", &[&file]);
    refused("no JSON", &[&file]);
    let newer = text.replace(r#"\"version\":1"#, r#"\"version\":9"#);
    assert_ne!(newer, text, "the document contains its version: {text}");
    refused(&newer, &["version"]);
    // The content is modified after it was signed.
    n1.write_file(&file, &text);
    n1.ok(&format!("baseline signer add bob --public-key {}", generate_signer_key(n1, "bob")));
    n1.ok(&format!("baseline sign {file} --key {SHELF}/bob.key"));
    let signed = String::from_utf8(n1.read_file(&file)).unwrap();
    refused(
        &signed.replace(LIBRARY, "/usr/lib/helped/another"),
        &["invalid signature", "`bob` signed different content"],
    );
    // Another baseline is installed in the meantime.
    n1.ok("baseline waive /usr/bin/helped --reason x --for 1d --key /steadfast/shelf/bob.key");
    refused(&signed, &["baseline"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn refused_first_baseline_enrols_no_signer() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let file = format!("{SHELF}/first.json");
    n1.sh(&format!("mkdir -p {SHELF}"));
    n1.ok(&format!("baseline signer add bob --public-key {}", generate_signer_key(n1, "bob")));
    n1.apply(crate::e2e::witness::FILE).ok();
    eventually("the components to be known", || {
        n1.run(&format!("baseline capture --reason genuine --out {file}")).code == Some(0)
    });
    n1.ok(&format!("baseline sign {file} --key {SHELF}/bob.key"));
    n1.sh(&format!("sed -i s/genuine/altered/ {file}"));
    let signers = n1.ok("baseline signer list");
    n1.run(&format!("baseline raise --file {file}")).refused(&["invalid signature"]);
    assert_eq!(n1.ok("baseline signer list"), signers);
}

#[test]
#[ignore = "cargo xtask test"]
fn finding_returns_when_waiver_expires() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    for node in [n2, n3] {
        sh(node, &format!("chmod 0644 {PROGRAM}"));
    }
    sh(n2, &format!("cp libhelper.so.3.0 {LIBRARY}"));
    let program = ("permission-lost".to_owned(), PROGRAM.to_owned());
    let library = ("older".to_owned(), LIBRARY.to_owned());
    eventually("all three findings", || {
        let on_n2 = findings_on(n1, "n2");
        on_n2.contains(&program) && on_n2.contains(&library) && findings_on(n1, "n3").contains(&program)
    });
    n1.run(&format!("baseline waive {PROGRAM}")).refused(&["a reason is required", "--reason"]);
    n1.ok(&format!("baseline waive {PROGRAM} --node n2 --reason vendor-case --for 1d"));
    eventually("the waiver to apply only to n2", || {
        !findings_on(n1, "n2").contains(&program) && findings_on(n1, "n3").contains(&program)
    });
    n1.ok(&format!("baseline waive {LIBRARY} --reason until-tonight --for 1s"));
    // The lowering of the baseline expires together with the waiver, and its event comes first.
    let event = wait_for("the event about the waiver", || {
        let logged = n2.events_with_id(events::LoweringExpired::ENTRY.id);
        logged.into_iter().find(|event| event.text.contains(LIBRARY))
    });
    assert!(event.text.contains("until-tonight"), "{}", event.text);
    eventually("the finding to return", || {
        findings_on(n3, "n2").contains(&library) && !not_ready(n3, "n2").is_empty()
    });
    assert!(!findings_on(n3, "n2").contains(&program), "the other waiver still applies");
    let is_alarm = |alarm: &api::Alarm| alarm.event == events::LoweringExpired::ENTRY.id;
    eventually("the alarm", || n3.status().alarms.iter().any(is_alarm));
}

#[test]
#[ignore = "cargo xtask test"]
fn capture_without_resources_fails_immediately() {
    let cluster = formed!(2);
    let [n1, _] = cluster.all();
    n1.run("baseline capture").refused(&["nothing to capture", "steadfast apply -f FILE"]);
}
