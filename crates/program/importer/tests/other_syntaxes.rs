//! `crm configure show` and keepalived.conf.

use crate::{CRM, KEEPALIVED, assert_finding, assert_group, imported};
use importer::Fidelity;

#[test]
fn drbd_database_is_imported_in_old_and_new_syntax() {
    let import = imported(CRM);
    assert_group(&import, "storage", &["primaries = 1", "max = 2", "type = 'ocf:linbit:drbd'"]);
    assert_group(
        &import,
        "shop",
        &["runs_with = ['storage:primary']", "start_after = ['storage:primary']", "stickiness = 300"],
    );
    assert_group(
        &import,
        "shop",
        &["type = 'ocf:heartbeat:IPaddr2'", "depends_on = ['ip']", "restarts = '2 in 10m'"],
    );
    assert_group(
        &import,
        "shop",
        &["node = { pingd = 'not set' }\nthen = 'never'", "node = { pingd = '<= 0' }\nthen = 'never'"],
    );
    assert_finding(&import, 19, Fidelity::NoEquivalent, "`agent=fence_ipmilan`");
    assert!(!import.file.contains("rejected"), "{}", import.file);
    let newer = CRM
        .replace("ms storage", "clone storage")
        .replace("master-max", "promotable=true promoted-max")
        .replace("Master", "Promoted");
    for spelling in [newer, CRM.replace("ms storage", "master storage")] {
        assert_eq!(imported(&spelling).file, import.file);
    }
}

#[test]
fn unknown_or_incomplete_statement_is_reported() {
    for statement in [
        "wish w shop",
        "colocation c inf:",
        "colocation c inf: shop",
        "order o Mandatory: shop",
        "location l shop",
        "location l shop rule 5:",
    ] {
        assert_finding(&imported(&format!("{CRM}{statement}\n")), 34, Fidelity::NoEquivalent, "");
    }
}

#[test]
fn keepalived_instance_becomes_group_with_check_and_email() {
    let import = imported(KEEPALIVED);
    assert_group(
        &import,
        "VI_1",
        &["address = '10.0.0.100/24'\ninterface = 'eth0'", "address = '10.0.1.100/32'\ninterface = 'eth1'"],
    );
    assert_group(&import, "VI_1", &["failback = 'immediate'", "node = { haproxy = 'ok' }\nthen = 2"]);
    assert_finding(&import, 20, Fidelity::Differs, "scores");
    assert_finding(&import, 32, Fidelity::NoEquivalent, "not a load balancer");
    let spec = import.spec.unwrap();
    assert_eq!(spec.checks[0].command, ["/usr/bin/pgrep", "haproxy"]);
    assert_eq!((spec.checks[0].interval_ms, spec.checks[0].fall, spec.notify.len()), (2_000, 3, 1));
}

#[test]
fn sync_group_keeps_instances_together() {
    let second = "vrrp_instance VI_2 {\nnopreempt\nvirtual_ipaddress {\nfd00::1\n}\n}\nvrrp_sync_group G {\ngroup {\nVI_1\nVI_2\n}\n}\n";
    let import = imported(&format!("{KEEPALIVED}{second}"));
    assert_group(
        &import,
        "G",
        &["failback = 'never'", "address = '10.0.0.100/24'", "address = 'fd00::1/128'"],
    );
    assert_eq!(import.spec.unwrap().groups.len(), 1);
}

#[test]
fn unrunnable_resource_stays_stopped_after_import() {
    let start = "node n1 attributes kernel=5.10 utilization cpu=1\nprimitive a Dummy utilization cpu=2\nprimitive b Dummy\n";
    assert!(!imported(start).file.contains("never"));
    for cause in [
        "property placement-strategy=balanced",
        "clone many b meta clone-min=2\norder o Mandatory: many a",
        "primitive c Dummy meta target-role=Stopped\ngroup g b c\ncolocation o inf: a g",
        "location l a rule -inf: kernel version:gt 5.9",
    ] {
        assert_group(&imported(&format!("{start}{cause}")), "a", &["then = 'never'"]);
    }
}

#[test]
fn cloned_address_is_imported_once_and_container_is_followed() {
    let import = imported(
        "primitive ip IPaddr2 params ip=10.0.0.9\nclone all ip\nprimitive a Dummy meta container=ip",
    );
    assert_group(&import, "all", &["ip = '10.0.0.9'"]);
    assert_finding(&import, 2, Fidelity::Differs, "cannot be cloned");
    assert_group(&import, "a", &["runs_with = ['all']", "start_after = ['all']"]);
}

#[test]
fn order_of_clones_with_different_interleave_is_reported() {
    let import = imported(
        "primitive a Dummy\nprimitive b Dummy\nclone c a\nclone d b meta interleave=true\norder o Mandatory: c d\n\
         primitive e Dummy\nclone f e\norder p Mandatory: c f\n",
    );
    assert_finding(&import, 5, Fidelity::Differs, "`interleave`");
}

#[test]
fn priority_lowered_for_anti_colocation_is_reported() {
    let text = "primitive a Dummy\nprimitive b Dummy\ncolocation apart -inf: b a";
    assert_finding(&imported(text), 2, Fidelity::Differs, "the priority is -1 instead of 0");
}
