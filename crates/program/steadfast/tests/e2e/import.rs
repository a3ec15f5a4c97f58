//! Runs `steadfast import` and compares the result with Pacemaker's `crm_simulate`.

// needs-packages-full: pacemaker-cli-utils

const CIB: &str = include_str!("../../../importer/tests/samples/cib.xml");

#[test]
#[ignore = "cargo xtask test --full"]
fn import_is_compared_with_crm_simulate_or_else_with_the_cib_status() {
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let imported = n1.run_with("import -", CIB).exited(0);
    assert!(
        imported.stdout.contains("name = \"web\"") && imported.stderr.contains("line 14"),
        "{}",
        imported.stderr
    );
    n1.run_with("import -", &CIB[..300]).refused(&["cannot import", "line ", "cibadmin -Q"]);
    n1.run_with("import --compare -", "primitive a Dummy").refused(&["requires a CIB"]);
    if !std::path::Path::new("/usr/sbin/crm_simulate").exists() {
        return lab::skip(test_name!(), "crm_simulate is not installed");
    }
    assert_eq!(
        n1.run_with("import --compare -", CIB).ok(),
        "the placement is the same in 4 of 4 situations\n"
    );
    let with_ticket =
        CIB.replace("</constraints>", "<rsc_ticket id='t' rsc='web' ticket='site'/></constraints>");
    assert!(n1.run_with("import --compare -", &with_ticket).exited(3).stdout.contains("stopped"));

    n1.within(|| std::fs::remove_file("/usr/sbin/crm_simulate").unwrap());
    let without_simulator = n1.run_with("import --compare -", CIB).exited(0);
    assert!(
        without_simulator.stdout.contains("1 of 1")
            && without_simulator.stderr.contains("crm_simulate is not installed"),
        "{}",
        without_simulator.stderr
    );
}
