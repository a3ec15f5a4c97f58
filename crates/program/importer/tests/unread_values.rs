//! Values are read as the old program reads them, and the report names those that have no effect.

use crate::{assert_finding, assert_group, imported, remarks, two_nodes};
use importer::{Fidelity, Import};

#[track_caller]
fn assert_remark(import: &Import, subject: &str, words: &str) {
    assert!(remarks(import, subject).concat().contains(words), "{subject}: {words}: {:?}", import.findings);
}

/// Imports the instance `web`, which has an address, between two other texts.
fn instance(before: &str, settings: &str, after: &str) -> Import {
    let fixed = "interface eth0\nvirtual_router_id 7\nvirtual_ipaddress { 192.0.2.9/24 }";
    let text = format!("{before}\nvrrp_instance web {{\n{fixed}\n{settings}\n}}\n{after}");
    importer::import_in(&text, Some("/".as_ref())).unwrap()
}

fn tracked_script(settings: &str) -> Import {
    instance(&format!("vrrp_script up {{\n{settings}\n}}"), "track_script { up }", "")
}

#[test]
fn rule_on_a_node_that_the_input_does_not_list_is_lost() {
    let statements = "primitive a Dummy\nlocation l a rule -inf: #uname ne n3";
    for import in [imported(statements), two_nodes(statements)] {
        assert_eq!(import.losses().map(|finding| finding.subject.as_str()).collect::<Vec<_>>(), ["l"]);
    }
    assert_finding(
        &imported("primitive a Dummy\nlocation l a rule 5: #uname eq n2"),
        2,
        Fidelity::NoEquivalent,
        "no nodes",
    );
}

#[test]
fn failures_are_recovered_if_the_monitors_differ() {
    for (second, expected) in [("ignore", None), ("block", None), ("demote", Some("on_fail = \"demote\""))] {
        let import = two_nodes(&format!(
            "primitive a Stateful op monitor interval=10s op monitor interval=9s role=Promoted on-fail={second}\nms m a"
        ));
        assert_eq!(import.file.lines().find(|line| line.starts_with("on_fail")), expected);
        assert_remark(&import, "a", "the monitors differ in `on-fail`");
    }
}

#[test]
fn durations_are_read_as_pacemaker_reads_them() {
    for (given, expected) in [
        ("10minutes", "10m"),
        ("120secs", "2m"),
        ("'2 Hours'", "2h"),
        ("1.5min", "1m"),
        ("1500msec", "1500ms"),
    ] {
        let import = two_nodes(&format!("primitive a Dummy op start timeout={given}"));
        assert_group(&import, "a", &[&format!("online_within = '{expected}'")]);
    }
    assert_remark(
        &two_nodes("primitive a Dummy op start timeout=1day"),
        "a",
        "invalid value: `op start timeout=1day`",
    );
}

#[test]
fn settings_of_an_operation_are_named_in_both_syntaxes() {
    let crm =
        "primitive a Dummy op monitor interval=10s start-delay=120s OCF_CHECK_LEVEL=10 op_params key=hunter2";
    let cib = "<configuration><resources><primitive id='a' class='ocf' type='Dummy'><operations>\
        <op name='monitor' interval='10s' start-delay='120s'><instance_attributes>\
        <nvpair name='OCF_CHECK_LEVEL' value='10'/><nvpair name='key' value='hunter2'/>\
        </instance_attributes></op></operations></primitive></resources></configuration>";
    let expected = "these settings are not imported: `op monitor start-delay=120s`, `op monitor OCF_CHECK_LEVEL=10`, \
                    `op monitor key`";
    for text in [crm, cib] {
        assert_eq!(remarks(&imported(text), "a"), [expected]);
    }
}

#[test]
fn usual_settings_are_not_reported() {
    let import = two_nodes(
        "primitive a Stateful op start interval=0 timeout=60 on-fail=restart op stop interval=0s timeout=60 on-fail=fence \
         op monitor interval=10 timeout=30 meta migration-threshold=2 failure-timeout=1h target-role=Started\n\
         ms m a meta master-max=1 master-node-max=1 clone-max=2 clone-node-max=1 notify=true globally-unique=false\n\
         location l m rule -inf: #uname string:eq n1\nproperty dc-version=2.1.5 cluster-name=shop",
    );
    assert!(import.findings.iter().all(|finding| finding.verdict == Fidelity::Same), "{:?}", import.findings);
}

#[test]
fn address_runs_with_a_clone_that_started_after_it() {
    let import = two_nodes(
        "primitive ip IPaddr2 params ip=192.0.2.9\nprimitive proxy systemd:haproxy\nclone proxies proxy\n\
         colocation c inf: ip proxies\norder o Mandatory: ip proxies",
    );
    assert_group(&import, "ip", &["runs_with = ['proxies']"]);
    assert_group(&import, "proxies", &["prefer_after = ['ip']"]);
    assert_remark(&import, "o", "`prefer_after`");
    assert!(import.losses().next().is_none() && !import.file.contains("start_after"));
}

#[test]
fn numbers_are_read_as_keepalived_reads_them() {
    let import = tracked_script("script /bin/true\ninterval 5s\nfall three\nrise 2 times\nweight -20;");
    let check = &import.spec.as_ref().unwrap().checks[0];
    assert_eq!((check.interval_ms, check.timeout_ms, check.fall, check.rise), (5_000, 5_000, 1, 2));
    assert_group(&import, "web", &["then = -20"]);
    for (subject, words) in [
        ("interval", "read as 5"),
        ("fall", "not a number"),
        ("rise", "after `2`"),
        ("weight", "read as -20"),
    ] {
        assert_remark(&import, subject, words);
    }
    assert_remark(&instance("", "priority 150;", ""), "priority", "so the priority is 100");
}

#[test]
fn script_that_keepalived_ignores_is_reported() {
    for program in ["/etc/keepalived/removed.sh", "/etc/passwd", "removed-long-ago"] {
        assert_remark(
            &tracked_script(&format!("script {program}")),
            "vrrp_script up",
            "missing or not executable",
        );
    }
    assert_eq!(remarks(&tracked_script("script true"), "vrrp_script up"), [""; 0]);
    let later = instance("", "track_script { up }", "vrrp_script up { script /bin/false }");
    assert!(!later.file.contains("[[check]]") && !later.file.contains("never"));
    assert_remark(&later, "up", "defined further down");
}

#[test]
fn command_that_names_a_host_or_the_virtual_mac_interface_is_reported() {
    let unicast = "unicast_src_ip 192.0.2.1\nunicast_peer { 192.0.2.2 }\ntrack_script { up }";
    for (target, count) in [("192.0.2.2", 1), ("http://192.0.2.1:80/", 1), ("192.0.2.20", 0)] {
        let import = instance(&format!("vrrp_script up {{ script \"/bin/true {target}\" }}"), unicast, "");
        assert_eq!(remarks(&import, "vrrp_script up").len(), count, "{target}");
    }
    let import = instance("", "use_vmac\nnotify_master \"/bin/true vrrp.7\"\ntrack_interface { vrrp.7 }", "");
    assert_remark(&import, "use_vmac", "`vrrp.7` is replaced by one named `sfmac`");
    assert_remark(&import, "notify_master", "contains `vrrp.7`");
    assert_group(&import, "web", &["node = { link-eth0 = 'failed' }"]);
}

#[test]
fn recipients_are_imported_only_if_keepalived_sent_email() {
    for (globals, settings, count) in [
        ("", "smtp_alert", 0),
        ("smtp_server 192.0.2.25", "", 0),
        ("smtp_server 192.0.2.25\nsmtp_alert", "smtp_alert false", 0),
        ("smtp_server 192.0.2.25", "smtp_alert", 1),
        ("smtp_server 192.0.2.25\nsmtp_alert_vrrp on", "", 1),
    ] {
        let before = format!("global_defs {{\nnotification_email {{ a@example.org }}\n{globals}\n}}");
        let import = instance(&before, settings, "");
        assert_eq!(import.spec.as_ref().unwrap().notify.len(), count, "{globals} {settings}");
        assert_eq!(remarks(&import, "notification_email").len(), 1 - count);
    }
}

#[test]
fn word_after_a_notify_command_is_a_user_and_the_first_command_applies() {
    assert_remark(
        &instance("", "notify_master /bin/true promoted", ""),
        "notify_master",
        "`promoted` is the user",
    );
    let arguments = instance("", "notify_master /bin/true -p hunter2 now", "");
    assert!(!arguments.file.contains("hook") && !format!("{:?}", arguments.findings).contains("hunter2"));
    let twice = instance("", "notify_master /bin/true\nnotify_master /bin/false", "");
    assert_group(&twice, "web", &["command = ['/bin/true']"]);
    assert_remark(&twice, "notify_master", "another line");
}
