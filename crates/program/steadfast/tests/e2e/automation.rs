//! Automation: repeated `init` and `join`, the `curl` calls in the manual, the OpenAPI document, and Ansible.

// needs-packages: curl
// needs-packages-full: ansible-core, python3-apt, systemd

use crate::e2e::cluster::{CommandOutput, Node, wait_for};
use crate::e2e::logs::run_shell;
use crate::e2e::witness::{FILE, wait_online_on};
use lab::Init;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../../../docs/automation.md");
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

#[track_caller]
fn document_of(output: CommandOutput) -> Value {
    serde_json::from_str(&output.ok()).unwrap()
}

#[test]
#[ignore = "cargo xtask test"]
fn init_and_join_can_be_repeated_but_never_cross_clusters() {
    let cluster = hosts!(4);
    let [n1, n2, witness, other] = cluster.all();
    for node in [n1, n2, other] {
        node.start();
    }
    witness.start_witness();
    let init = |node: Node<'_>| node.run("init --name shop --if-not-member --json");
    let join = |node: Node<'_>, token: &Value| {
        node.run_with(
            &format!("join {} --token - --if-not-member --json", n1.address()),
            token.as_str().unwrap(),
        )
    };
    let (created, foreign) = (document_of(init(n1)), document_of(init(other)));
    assert_eq!(created["changed"], true);
    assert_eq!(document_of(join(n2, &created["token"]))["changed"], true);
    let for_witness = document_of(n1.run("token create --witness --json"));
    assert_eq!(document_of(join(witness, &for_witness["token"]))["changed"], true);

    // The leader marks a token as used after `join` has returned.
    let tokens = wait_for("both tokens to be used", || {
        Some(n1.ok("token list --json")).filter(|list| list.matches("\"used\"").count() == 2)
    });
    for node in [n1, n2] {
        let repeated = document_of(init(node));
        assert!(repeated["changed"] == false && repeated["token"].is_null(), "{repeated}");
    }
    for (node, token) in [(n1, &created), (n2, &created), (witness, &for_witness)] {
        assert_eq!(document_of(join(node, &token["token"]))["changed"], false);
    }
    assert_eq!(n1.ok("token list --json"), tokens);

    n1.run("init --name shop").refused(&["already a member"]);
    n1.run("init --name mail --if-not-member").refused(&["member of cluster shop, not of mail"]);
    join(n2, &foreign["token"]).refused(&["another cluster issued the token"]);
    join(n2, &"sfj1_x".into()).refused(&["damaged"]);
    other.kill();
    other.write_file(&other.data_path("identity.json"), "damaged");
    other.start();
    init(other).refused(&["not a full member now"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn documented_curl_calls_work_and_a_refused_post_gets_403_over_http2() {
    if !Path::new("/usr/bin/curl").exists() {
        return lab::skip(test_name!(), "curl is not installed");
    }
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(&FILE.replace("name = \"web\"\n", "name = \"web\"\npreferred_owners = [\"n1\"]\n")).ok();
    wait_online_on(n1, n1);
    assert!(document_of(n1.run("group offline web --json"))["revision"].is_u64());
    let plan = n1.run("group online web --dry-run --json").exited(3).stdout;
    assert!(serde_json::from_str::<Value>(&plan).unwrap()["steps"].is_array(), "{plan}");
    n1.ok("group online web");

    let blocks = PAGE.split_once("## HTTP API").unwrap().1.split("```sh\n").skip(1);
    let blocks: Vec<_> =
        blocks.map(|block| block.split("```").next().unwrap().replace("10.0.0.", "10.99.0.")).collect();
    let [create, remote, local] = &blocks[..] else { panic!("expected three blocks: {blocks:?}") };
    n1.ok(&create.replace("steadfast ", "").replace("--out ", "--out /steadfast/"));
    let run_curl = |script: &str| run_shell(n1, &format!("export no_proxy='*'\n{script}"));
    for script in [remote, local] {
        assert!(run_curl(script).contains("\"cluster\":\"shop\""));
    }
    wait_online_on(n1, n2);

    // An operator may not apply. The large body is still being sent when the request is rejected.
    let function = remote.split_once("\n}\n").unwrap().0;
    for bytes in [10, 3 << 20] {
        let call = "api --http2 -w '%{http_version} %{http_code}' https://10.99.0.1:7400/v1/apply --data-binary @body";
        let output =
            run_curl(&format!("{function}\n}}\nhead -c {bytes} /dev/zero > body\n{call} || echo \" $?\""));
        assert!(
            output.contains("requires the administrator role") && output.ends_with("}2 403 22\n"),
            "{output}"
        );
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn openapi_document_passes_openapi_spec_validator() {
    let program = std::env::var_os("STEADFAST_OPENAPI_VALIDATOR").unwrap_or("openapi-spec-validator".into());
    let Ok(output) = Command::new(program).arg(format!("{REPOSITORY}/crates/core/api/openapi.json")).output()
    else {
        return lab::skip(test_name!(), "openapi-spec-validator is not installed");
    };
    assert!(CommandOutput::new("openapi-spec-validator".to_owned(), output).ok().ends_with(": OK\n"));
}

/// Replaces `ssh`: enters the host whose PID is given as the user name, and runs the last argument.
///
/// The lab's systemd does not read `/etc/systemd/system` and would report every unit as disabled, so `systemctl` is told
/// to create and check the links there itself.
const SSH: &str = r#"#!/bin/sh
for argument; do
    case $argument in User=*) pid=$(echo "$argument" | tr -dc 0-9) ;; esac
done
exec nsenter --target "$pid" --all env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    SYSTEMCTL_INSTALL_CLIENT_SIDE=1 sh -c "$argument"
"#;

/// Boots systemd on a host without package repositories, and isolates it from this machine's watchdog and installation.
fn boot_clean_host(node: Node<'_>) {
    node.host().reboot_with(Init::Systemd).unwrap();
    node.write_file("/etc/default/steadfast", "");
    let script = format!(
        "rm -rf /etc/apt/sources.list* /var/lib/apt/lists/* /var/lib/steadfast /var/lib/man-db/auto-update
         cp {REPOSITORY}/packaging/steadfast.service {}",
        Init::UNITS
    );
    run_shell(node, &script);
}

/// Copies the example into `dir` with the lab's addresses, and builds the package there. Returns the package's path.
fn prepare_controller(dir: &Path, nodes: &[Node<'_>]) -> String {
    for name in ["playbook.yml", "inventory.ini", "cluster.toml"] {
        let text = std::fs::read_to_string(format!("{REPOSITORY}/examples/ansible/{name}")).unwrap();
        let text = nodes.iter().fold(text.replace("10.0.0.", "10.99.0."), |text, node| {
            let (name, pid) = (node.name(), node.host().pid().unwrap());
            text.replace(&format!("{name} ansible_host"), &format!("{name} ansible_user={pid} ansible_host"))
        });
        std::fs::write(dir.join(name), text).unwrap();
    }
    std::fs::write(dir.join("ssh"), SSH).unwrap();
    std::fs::set_permissions(dir.join("ssh"), std::fs::Permissions::from_mode(0o755)).unwrap();
    let settings = "[defaults]\ninterpreter_python = /usr/bin/python3\nlocal_tmp = ./tmp\nnocolor = true\n\
                    [ssh_connection]\nssh_args =\npipelining = true\ntransfer_method = piped\n";
    std::fs::write(dir.join("ansible.cfg"), format!("{settings}ssh_executable = {}/ssh\n", dir.display()))
        .unwrap();
    let binaries = Path::new(env!("CARGO_BIN_EXE_steadfast")).parent().unwrap();
    let mut build = Command::new(format!("{REPOSITORY}/packaging/build"));
    let built = build.env("PACKAGE_COMPRESSION", "none").arg("deb").args([binaries, dir]).output().unwrap();
    CommandOutput::new("packaging/build".to_owned(), built).ok().trim().to_owned()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn ansible_playbook_builds_a_cluster_and_its_second_run_changes_nothing() {
    let programs = ["/usr/bin/ansible-playbook", "/usr/lib/python3/dist-packages/apt"];
    if Init::Systemd.supported().is_err() || !programs.iter().all(|path| Path::new(path).exists()) {
        return lab::skip(test_name!(), "systemd, ansible-core or python3-apt is not installed");
    }
    let cluster = hosts!(3);
    let nodes: [Node<'_>; 3] = cluster.all();
    nodes.into_iter().for_each(boot_clean_host);
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let package = format!("steadfast_package={}", prepare_controller(dir.path(), &nodes));
    let run_playbook = || {
        let mut command = Command::new(programs[0]);
        command.current_dir(&dir).env("LC_ALL", "C.UTF-8").env("ANSIBLE_HOME", dir.path());
        // The lab's hosts have no `sudo`, and the connection is already root's.
        command.args([
            "-v",
            "-i",
            "inventory.ini",
            "playbook.yml",
            "-e",
            &package,
            "-e",
            "ansible_become=false",
        ]);
        CommandOutput::new("ansible-playbook".to_owned(), command.output().unwrap()).ok()
    };
    let count_unchanged_hosts = |output: &str| output.matches(" changed=0 ").count();

    let first = run_playbook();
    assert!(count_unchanged_hosts(&first) == 0 && !first.contains("sfj1_"), "{first}");
    cluster.wait_until_settled(&nodes);
    nodes[0].until("web is online", |status| {
        status.groups.iter().any(|group| group.state == api::GroupState::Online)
    });
    let cluster_state =
        || (nodes[0].ok("token list --json"), nodes[0].events_with_id(events::DaemonStarted::ENTRY.id).len());
    let before = cluster_state();
    let second = run_playbook();
    assert_eq!(count_unchanged_hosts(&second), 3, "{second}");
    assert_eq!(cluster_state(), before);
}
