//! A standby drills a container, and the image that runs is compared with the one that a takeover would start.

use super::{IMAGE, configuration, containers, prepare, sh};
use crate::e2e::cluster::Node;
use crate::e2e::failover::wait_until_group_on;
use api::{ProtectionState, Status};
use events::ImageNotReady;

const PARAMETERS: &str = "ports = [\"8080:8080\"]\nvolumes = [\"/srv/data:/data:ro\"]\nstop_timeout = \"1s\"\n\
    health_command = [\"wget\", \"-q\", \"-O\", \"/dev/null\", \"http://127.0.0.1:8080/\"]";

/// The default driver. It cannot work on the root of a host, which is an overlay itself.
const OVERLAY_STORAGE: &str = "mkdir -p /var/lib/lab-containers; mount -t tmpfs tmpfs /var/lib/lab-containers
    sed -i s/vfs/overlay/ /etc/containers/storage.conf";

fn is_in(state: ProtectionState) -> impl Fn(&Status) -> bool {
    move |status| status.groups[0].protection.as_ref().is_some_and(|it| it.state == state)
}

fn replace_image(node: Node<'_>, instruction: &str) {
    let build = format!("podman build --timestamp 0 -t {IMAGE} -f - /root/new");
    sh(node, &format!("mkdir -p /root/new; printf 'FROM {IMAGE}\\n{instruction}\\n' | {build}"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn broken_image_under_the_same_tag_on_all_nodes_removes_the_protection() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    sh(n1, OVERLAY_STORAGE);
    prepare(&[n1, n2]);
    n1.apply(&configuration(PARAMETERS)).ok();
    wait_until_group_on(n1, "web", "n2");
    for node in ["n1", "n2"] {
        n3.until("the images to be known", is_in(ProtectionState::Protected));
        assert!(n3.ok(&format!("drill web --node {node}")).contains("passed"));
    }
    assert_eq!(containers(n1), "", "the drill has storage of its own");
    assert_eq!(sh(n1, "ip -o link | grep podman || iptables-save | grep 8080 || true"), "", "and a network");
    let running = sh(n2, &format!("podman images --quiet {IMAGE}"));

    [n1, n2].into_iter().for_each(|node| replace_image(node, "CMD [\"/missing\"]"));
    let words = format!("the container on n2 runs {running}");
    n3.until(&words, |status| {
        let alarms =
            status.alarms.iter().filter(|it| it.event == ImageNotReady::ENTRY.id && it.text.contains(&words));
        alarms.count() == 2 && is_in(ProtectionState::Unprotected)(status)
    });
    let drilled = n3.run("drill web");
    assert!(drilled.stdout.contains("/missing"), "{}", drilled.stdout);
    drilled.exited(3);

    [n1, n2].into_iter().for_each(|node| drop(sh(node, &format!("podman tag {running} {IMAGE}"))));
    n3.until("no alarm", |status| status.alarms.is_empty() && is_in(ProtectionState::Protected)(status));

    [n1, n2].into_iter().for_each(|node| replace_image(node, "ENV VERSION=2"));
    n3.until("an untried image", is_in(ProtectionState::Unprotected));
    n3.ok("resource restart web/app");
    n3.until("no alarm", |status| status.alarms.is_empty() && is_in(ProtectionState::Protected)(status));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn damaged_layer_on_a_standby_and_a_hang_on_the_owner_are_noticed() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    sh(n1, OVERLAY_STORAGE);
    prepare(&[n1, n2]);
    n1.apply(&configuration("ports = [\"8080:8080\"]\nvolumes = [\"/srv/data:/data:ro\"]")).ok();
    wait_until_group_on(n1, "web", "n2");
    let wait_for_alarm = |words: &str| {
        let find_alarm = || n3.status().alarms.into_iter().find(|alarm| alarm.text.contains(words));
        crate::e2e::cluster::wait_for_within(std::time::Duration::from_secs(90), words, find_alarm);
    };
    n3.until("the drill", |status| {
        let mut evidence = status.groups[0].protection.iter().flat_map(|it| &it.evidence);
        evidence.any(|it| it.basis == api::EvidenceBasis::Drill)
    });
    sh(n1, "find /var/lib/lab-containers -path '*/diff/*' -name busybox -type f | xargs truncate -s 1000");
    wait_for_alarm("the drill of group web failed");

    sh(n2, "pkill -STOP -x httpd");
    assert_eq!(super::request(n3, ""), None);
    wait_for_alarm("it hangs: connections wait on TCP port 8080");
}
