//! Devices with scripts as agents, and with the agents of Debian.

// needs-packages: fence-agents

use super::*;
use crate::file::parse;
use std::os::unix::fs::PermissionsExt as _;

/// A device whose agent is this script; `$action` is what it is asked for, `$state` a file of its own.
fn device(folder: &Path, script: &str) -> Device {
    let write = |name: &str, text: String, mode| {
        let path = folder.join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        path
    };
    let state = folder.join("state");
    let read = "while read -r line; do case $line in action=*) action=${line#action=};; plug=*) plug=${line#plug=};; esac; done";
    write("fence_test", format!("#!/bin/sh\nstate={}\n{read}\n{script}\n", state.display()), 0o700);
    let file = write("n1", "# the plug of n1\nagent=fence_test\nplug=7\npassword=a b\n".to_owned(), 0o600);
    file::read(&file, folder).unwrap()
}

#[tokio::test]
async fn a_node_is_fenced_once_it_was_switched_off_and_is_off() {
    let folder = tempfile::tempdir().unwrap();
    let honest =
        "echo $plug:$action >>$state; case $action in status) grep -q 7:off $state && exit 2;; esac; exit 0";
    let device = device(folder.path(), honest);
    assert_eq!(device.power().await, Ok(Power::On));
    device.switch_off().await.unwrap();
    assert_eq!(device.power().await, Ok(Power::Off));
    device.switch_on().await.unwrap();
    let asked = std::fs::read_to_string(folder.path().join("state")).unwrap();
    assert_eq!(asked, "7:status\n7:off\n7:status\n7:status\n7:on\n");
}

#[tokio::test]
async fn a_machine_with_two_power_supplies_is_off_when_both_are() {
    let folder = tempfile::tempdir().unwrap();
    // Outlet 8 stays on.
    let script = "case $action in off) [ $plug = 8 ] || touch $state$plug;; on) rm -f $state$plug;; \
                      status) [ -e $state$plug ] && exit 2;; esac; exit 0";
    let one = device(folder.path(), script);
    let text = "agent=fence_test\nplug=7\nagent=fence_test\nplug=8\n";
    let both = parse(text, folder.path()).unwrap();
    assert!(both.switch_off().await.unwrap_err().to_string().contains("still on"));
    assert_eq!(both.power().await, Ok(Power::On));
    assert_eq!(one.power().await, Ok(Power::On), "the node is left with one supply");
    assert!(!both.shares_power());
    assert!(parse("agent=fence_ipmilan", folder.path()).unwrap().shares_power());
}

#[tokio::test]
async fn an_agent_that_lies_fails_or_says_nothing_useful_has_fenced_nobody() {
    for (script, why) in [
        ("exit 0", "says that the node is still on"),
        ("[ $action = status ] && exit 2; echo no route >&2; exit 1", "`off` ended with 1: no route"),
        ("[ $action = off ] && exit 0; echo garbage; exit 7", "`status` ended with 7: garbage"),
        ("kill -9 $$", "was ended by signal 9"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let error = device(folder.path(), script).switch_off().await.unwrap_err().to_string();
        assert!(error.contains(why), "{script}: {error}");
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let device = parse("\u{feff}agent = fence_test\r\n ip = 10.0.0.1\r\npassword= a b\r\n", Path::new("/"));
    assert_eq!(device.unwrap().outlets[0].options, "ip=10.0.0.1\npassword= a b\n");
}

#[test]
fn a_file_that_cannot_be_used_says_why() {
    let why = |text: &str| parse(text, Path::new("/")).unwrap_err();
    assert!(why("ip=10.0.0.1").contains("agent=fence_ipmilan"));
    assert!(why("agent=reboot").contains("no fence agent"));
    assert!(why("agent=fence_x/../../bin/sh").contains("no fence agent"));
    assert!(why("agent=fence_ack_manual").contains("confirm-down"));
    assert!(why("agent=fence_test\naction=off").contains("remove that line"));
    assert!(why("agent=fence_test\nsecret word").contains("line 2 is no option"));
    assert!(why("agent=fence_test\npcmk_off_retries=many").contains("from 0 to 10"));
    let folder = tempfile::tempdir().unwrap();
    let open = folder.path().join("open");
    std::fs::write(&open, "agent=fence_test\n").unwrap();
    std::fs::set_permissions(&open, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert!(Device::read(&open).unwrap_err().to_string().contains("chmod 600"));
    assert!(
        Device::read(&folder.path().join("none"))
            .unwrap_err()
            .to_string()
            .contains("no such file on this node")
    );
}

#[tokio::test]
async fn an_agent_that_hangs_is_ended_and_tried_again() {
    let folder = tempfile::tempdir().unwrap();
    let script = "case $action in off) [ -e $state$plug ] || { touch $state$plug; sleep 600; };; status) exit 2;; esac";
    device(folder.path(), script);
    let with = |lines: &str| {
        parse(&format!("agent=fence_test\npcmk_off_timeout=1s\n{lines}"), folder.path()).unwrap()
    };
    let (once, repeated) = (with("plug=1"), with("plug=2\npcmk_off_retries=10"));
    let (once, repeated) = tokio::join!(once.switch_off(), repeated.switch_off());
    assert!(once.unwrap_err().to_string().contains("did not end in time"));
    assert_eq!(repeated, Ok(()));
}

#[tokio::test]
async fn a_password_that_an_agent_prints_is_not_passed_on() {
    let folder = tempfile::tempdir().unwrap();
    device(folder.path(), "echo login with sesame failed; exit 1");
    let error = parse("agent=fence_test\npassword=sesame", folder.path()).unwrap().power().await.unwrap_err();
    assert!(error.to_string().ends_with("login with *** failed"), "{error}");
}

#[tokio::test]
async fn the_agents_of_debian_work_unmodified_and_their_metadata_is_used() {
    if !Path::new("/usr/sbin/fence_dummy").exists() {
        return lab::machine_lacks("the_agents_of_debian_work_unmodified", "fence-agents");
    }
    let folder = tempfile::tempdir().unwrap();
    let text = format!("agent=fence_dummy\nstatus-file={}/plug\ndelay=0", folder.path().display());
    let dummy = Device::parse(&text).unwrap();
    dummy.check_options().await.unwrap();
    dummy.switch_on().await.unwrap();
    assert_eq!(dummy.power().await, Ok(Power::On));
    dummy.switch_off().await.unwrap();
    assert!(!dummy.needs_unfencing().await);
    assert!(Device::parse("agent=fence_brocade").unwrap().needs_unfencing().await);
    for (text, why) in [
        ("agent=fence_ipmilan\nlanpuls=1", "no option `lanpuls`"),
        ("agent=fence_kdump", "no action `status`"),
    ] {
        let error = Device::parse(text).unwrap().check_options().await.unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}
