//! An in-process node cannot configure the machine that runs the tests.

#[test]
#[ignore = "cargo xtask test"]
fn in_process_node_runs_a_process_without_a_cgroup() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    let path = n1.local_path("cgroup");
    n1.apply(&super::witness::FILE.replace("exec ", &format!("cat /proc/self/cgroup > {path}; exec "))).ok();
    let read = || std::fs::read_to_string(&path).ok().filter(|text| !text.is_empty());
    let cgroup = super::cluster::wait_for("the process to start", read);
    assert_eq!(cgroup, std::fs::read_to_string("/proc/self/cgroup").unwrap());
    let backup = api::backup_file::decode(n1.ok("backup -").as_bytes()).unwrap();
    assert!(backup.state.nodes.values().all(|node| node.capabilities.gate.is_none()));
}
