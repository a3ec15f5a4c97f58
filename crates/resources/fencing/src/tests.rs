//! Tests of fence devices, with shell scripts as agents and with Debian's fence agents.

// needs-packages-full: fence-agents

use super::*;
use crate::file::parse;
use std::os::unix::fs::PermissionsExt as _;

/// Writes a file through a shell. A child of another test could inherit a descriptor of this process, and a file that
/// is open for writing cannot be executed.
fn write_file(path: &Path, text: &str, mode: u32) {
    let script = format!(r#"printf %s "$1" >"$0" && chmod {mode:o} "$0""#);
    let status = std::process::Command::new("/bin/sh").args(["-c", &script]).arg(path).arg(text).status();
    assert!(status.unwrap().success());
}

/// Creates a device whose agent is `script`. In the script, `$action` is the requested action and `$state` is the path
/// of a scratch file.
fn device(dir: &Path, script: &str) -> Device {
    let write = |name: &str, text: String, mode| {
        let path = dir.join(name);
        write_file(&path, &text, mode);
        path
    };
    let state = dir.join("state");
    let read = "while read -r line; do case $line in action=*) action=${line#action=};; plug=*) plug=${line#plug=};; esac; done";
    write("fence_test", format!("#!/bin/sh\nstate={}\n{read}\n{script}\n", state.display()), 0o700);
    let file = write("n1", "# the plug of n1\nagent=fence_test\nplug=7\npassword=a b\n".to_owned(), 0o600);
    file::read_device(&file, dir).unwrap()
}

#[tokio::test]
async fn switch_off_is_confirmed_by_status() {
    let dir = tempfile::tempdir().unwrap();
    let honest =
        "echo $plug:$action >>$state; case $action in status) grep -q 7:off $state && exit 2;; esac; exit 0";
    let device = device(dir.path(), honest);
    assert_eq!(device.query_power().await, Ok(Power::On));
    device.switch_off().await.unwrap();
    assert_eq!(device.query_power().await, Ok(Power::Off));
    device.switch_on().await.unwrap();
    let actions = std::fs::read_to_string(dir.path().join("state")).unwrap();
    assert_eq!(actions, ":metadata\n7:status\n7:off\n7:status\n7:status\n7:on\n");
}

#[tokio::test]
async fn node_with_two_outlets_is_off_only_when_both_are() {
    let dir = tempfile::tempdir().unwrap();
    // Outlet 8 stays on.
    let script = "case $action in off) [ $plug = 8 ] || touch $state$plug;; on) rm -f $state$plug;; \
                      status) [ -e $state$plug ] && exit 2;; esac; exit 0";
    let first_outlet = device(dir.path(), script);
    let text = "agent=fence_test\nplug=7\nagent=fence_test\nplug=8\n";
    let both = parse(text, dir.path()).unwrap();
    assert!(both.switch_off().await.unwrap_err().to_string().contains("still on"));
    assert_eq!(both.query_power().await, Ok(Power::On));
    assert_eq!(
        first_outlet.query_power().await,
        Ok(Power::On),
        "the node must not be left on one power supply"
    );
    assert_eq!(both.has_outlet_off().await, Ok(false));
    first_outlet.switch_off().await.unwrap();
    assert_eq!((both.query_power().await, both.has_outlet_off().await), (Ok(Power::On), Ok(true)));
}

#[test]
fn device_shares_power_unless_its_agent_or_its_file_rules_that_out() {
    let shares =
        |text: &str| Device::parse(&format!("agent=fence_{text}")).map(|device| device.shares_power());
    for text in ["ipmilan", "custom", "virsh\nindependent_power=false", "apc\nagent=fence_ipmilan"] {
        assert_eq!(shares(text), Ok(true), "{text}");
    }
    for text in ["apc", "vmware_rest", "aws", "sbd", "scsi", "ipmilan\nindependent_power = true"] {
        assert_eq!(shares(text), Ok(false), "{text}");
    }
    assert!(shares("apc\nindependent_power=maybe").unwrap_err().to_string().contains("`true` or `false`"));
    assert_eq!(Device::parse("agent=fence_a\nindependent_power=true").unwrap().outlets[0].options, "");
}

#[tokio::test]
async fn failed_or_unconfirmed_power_off_is_an_error() {
    for (script, expected) in [
        ("exit 0", "reports that the node is still on"),
        ("[ $action = status ] && exit 2; echo no route >&2; exit 1", "`off` exited with code 1: no route"),
        ("[ $action = off ] && exit 0; echo garbage; exit 7", "`status` exited with code 7: garbage"),
        ("kill -9 $$", "was killed by signal 9"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let error = device(dir.path(), script).switch_off().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{script}: {error}");
    }
}

#[test]
fn parser_accepts_bom_crlf_and_spaces() {
    let device = parse("\u{feff}agent = fence_test\r\n ip = 10.0.0.1\r\npassword= a b\r\n", Path::new("/"));
    assert_eq!(device.unwrap().outlets[0].options, "ip=10.0.0.1\npassword= a b\n");
}

#[test]
fn invalid_device_file_reports_reason() {
    let error_of = |text: &str| parse(text, Path::new("/")).unwrap_err();
    assert!(error_of("ip=10.0.0.1").contains("agent=fence_ipmilan"));
    assert!(error_of("agent=reboot").contains("is not a fence agent"));
    assert!(error_of("agent=fence_x/../../bin/sh").contains("is not a fence agent"));
    assert!(error_of("agent=fence_ack_manual").contains("confirm-down"));
    assert!(error_of("agent=fence_test\naction=off").contains("remove that line"));
    assert!(error_of("agent=fence_test\nsecret word").contains("line 2 is not a valid option"));
    assert!(error_of("agent=fence_test\npcmk_off_retries=many").contains("from 0 to 10"));
    assert!(error_of("agent=fence_test\npcmk_reboot_action=cycle").contains("`reboot` or `off`"));
    let dir = tempfile::tempdir().unwrap();
    let open = dir.path().join("open");
    std::fs::write(&open, "agent=fence_test\n").unwrap();
    std::fs::set_permissions(&open, std::fs::Permissions::from_mode(0o644)).unwrap();
    let error_of = |path: &Path| file::read_device(path, Path::new("/")).unwrap_err().to_string();
    assert!(error_of(&open).contains("chmod 600"));
    assert!(error_of(&dir.path().join("none")).contains("does not exist on this node"));
}

#[tokio::test]
async fn hanging_agent_is_killed_and_retried() {
    let dir = tempfile::tempdir().unwrap();
    let script = "case $action in off) [ -e $state$plug ] || { touch $state$plug; sleep 600; };; status) exit 2;; esac";
    device(dir.path(), script);
    let with =
        |lines: &str| parse(&format!("agent=fence_test\npcmk_off_timeout=1s\n{lines}"), dir.path()).unwrap();
    let (once, repeated) = (with("plug=1"), with("plug=2\npcmk_off_retries=10"));
    let (once, repeated) = tokio::join!(once.switch_off(), repeated.switch_off());
    assert!(once.unwrap_err().to_string().contains("timed out"));
    assert_eq!(repeated, Ok(()));
}

#[tokio::test]
async fn password_in_agent_output_is_redacted() {
    let dir = tempfile::tempdir().unwrap();
    device(dir.path(), "echo login with sesame failed; exit 1");
    let error =
        parse("agent=fence_test\npassword=sesame", dir.path()).unwrap().query_power().await.unwrap_err();
    assert!(error.to_string().ends_with("login with (secret) failed"), "{error}");
}

#[tokio::test]
#[ignore = "cargo xtask test --full"]
async fn debian_agents_work_unmodified_and_metadata_is_used() {
    if !Path::new("/usr/sbin/fence_dummy").exists() {
        return lab::skip(
            "debian_agents_work_unmodified_and_metadata_is_used",
            "fence-agents is not installed",
        );
    }
    let dir = tempfile::tempdir().unwrap();
    let text = format!("agent=fence_dummy\nstatus-file={}/plug\ndelay=0", dir.path().display());
    let dummy = Device::parse(&text).unwrap();
    dummy.check_options().await.unwrap();
    dummy.switch_on().await.unwrap();
    assert_eq!(dummy.query_power().await, Ok(Power::On));
    dummy.switch_off().await.unwrap();
    assert!(!dummy.needs_unfencing().await);
    assert!(Device::parse("agent=fence_brocade").unwrap().needs_unfencing().await);
    for (text, expected) in [
        ("agent=fence_ipmilan\nlanpuls=1", "does not list the option `lanpuls`"),
        ("agent=fence_kdump", "does not list the action `status`"),
    ] {
        let error = Device::parse(text).unwrap().check_options().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// An agent script that logs each action to `$state` and reports "off" between the actions `off` and `on`.
const POWER_SWITCH_SCRIPT: &str = "[ $action = metadata ] || echo $action >>$state; case $action in off) touch $state.off;; \
                      on) rm $state.off;; status) [ -e $state.off ] && exit 2;; esac; exit 0";

/// Runs a complete fence with a mock named `agent`, and returns the actions that the mock received.
async fn fence_actions(agent: &str, options: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    device(dir.path(), POWER_SWITCH_SCRIPT);
    std::fs::rename(dir.path().join("fence_test"), dir.path().join(agent)).unwrap();
    let device = parse(&format!("agent={agent}\n{options}"), dir.path()).unwrap();
    device.fence().await.unwrap();
    device.restore_power().await.unwrap();
    std::fs::read_to_string(dir.path().join("state")).unwrap().trim().replace('\n', " ")
}

#[test]
fn network_fence_is_rejected_as_power_switch() {
    for (text, expected) in [
        ("agent=fence_aws_vpc_net\nplug=i-1", "onfence_poweroff=true"),
        ("agent=fence_aws_vpc_net\nonfence-poweroff=1\nonfence_poweroff=false", "onfence_poweroff=true"),
        ("agent=fence_test\nagent=fence_aws_vpc", "leaves the node running"),
        ("agent=fence_azure_arm\nnetwork-fencing=0", "before the node is off"),
        ("agent=fence_heuristics_ping", "does not power off the node"),
    ] {
        let error = parse(text, Path::new("/")).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(parse("agent=fence_azure_arm\nplug=n1", Path::new("/")).is_ok());
}

#[tokio::test]
async fn fenced_node_is_powered_on_unless_file_or_agent_prevents_it() {
    assert_eq!(fence_actions("fence_test", "").await, "off status on");
    assert_eq!(fence_actions("fence_test", "pcmk_reboot_action=off").await, "off status");
    assert_eq!(fence_actions("fence_aws_vpc_net", "onfence-poweroff=True").await, "off status");
    assert_eq!(fence_actions("fence_sbd", "").await, "reboot");
    assert_eq!(fence_actions("fence_sbd", "pcmk_reboot_action=off").await, "off status");
}

#[tokio::test]
async fn known_agents_are_classified_without_their_metadata() {
    let dir = tempfile::tempdir().unwrap();
    let device = |agent: &str| parse(&format!("agent=fence_{agent}"), dir.path()).unwrap();
    for agent in ["ilo_ssh", "ilo3_ssh", "ilo4_ssh", "ilo5_ssh", "ilo_mp", "amt_ws", "alom", "rsb"] {
        assert!(device(agent).shares_power(), "{agent}");
    }
    assert!(!device("ilo_moonshot").shares_power(), "a chassis manager has its own power");
    assert!(device("ifmib").needs_unfencing().await && !device("apc").needs_unfencing().await);
}

#[test]
fn device_timeout_covers_retries_and_outlets() {
    let seconds = |text: &str| parse(text, Path::new("/")).unwrap().timeout().as_secs();
    assert_eq!(seconds("agent=fence_a"), DEFAULT_TIMEOUT.as_secs());
    assert_eq!(seconds("agent=fence_a\npcmk_off_timeout=10\npcmk_off_retries=2"), 3 * 10 + 30);
    assert_eq!(seconds("agent=fence_a\nagent=fence_a"), 2 * (120 + 30 + 120));
}

/// The real `fence_sbd` for n2, with a mock `sbd` program that logs each message and reports the slot as clear.
fn real_fence_sbd(dir: &Path, options: &str) -> Device {
    let (sbd, dir_text) = (dir.join("sbd"), dir.display());
    let script = format!(
        "#!/bin/sh\ncase $3 in list) echo 0 n2 clear;; message) echo $4 $5 >>{dir_text}/log;; esac\n"
    );
    write_file(&sbd, &script, 0o700);
    Device::parse(&format!("agent=fence_sbd\nplug=n2\nsbd_path={dir_text}/sbd\n{options}")).unwrap()
}

#[tokio::test]
#[ignore = "cargo xtask test --full"]
async fn real_fence_sbd_resets_node() {
    if !Path::new("/usr/sbin/fence_sbd").exists() {
        return lab::skip("real_fence_sbd_resets_node", "fence-agents is not installed");
    }
    let dir = tempfile::tempdir().unwrap();
    let device = real_fence_sbd(dir.path(), "devices=/dev/null\nmethod=onoff");
    device.fence().await.unwrap();
    device.restore_power().await.unwrap();
    assert_eq!(std::fs::read_to_string(dir.path().join("log")).unwrap(), "n2 reset\n");
}

#[tokio::test]
#[ignore = "cargo xtask test --full"]
async fn real_agent_obeys_device_timeout_and_reports_cause() {
    if !Path::new("/usr/sbin/fence_sbd").exists() {
        return lab::skip(
            "real_agent_obeys_device_timeout_and_reports_cause",
            "fence-agents is not installed",
        );
    }
    let dir = tempfile::tempdir().unwrap();
    let error =
        async |options| real_fence_sbd(dir.path(), options).switch_off().await.unwrap_err().to_string();
    // The node is never reported as off. Without sleeps, the agent's own limit of 30 polls would expire immediately.
    let unlimited = error("devices=/dev/null\nstonith_status_sleep=0\npcmk_off_timeout=2").await;
    assert!(unlimited.contains("`off` timed out"), "{unlimited}");
    let limited = error("devices=/dev/null\nstonith_status_sleep=0\npower-timeout=9").await;
    assert!(limited.contains("Timed out waiting to power OFF"), "{limited}");
    let incomplete = error("").await;
    assert!(incomplete.contains("No SBD devices specified"), "{incomplete}");
}
