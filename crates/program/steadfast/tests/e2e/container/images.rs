//! A node is ready for a container only if it has the owner's image.

use super::{IMAGE, configuration, containers, install, prepare, sh};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use events::ImageNotReady;

fn wait_for_alarm(node: Node<'_>, words: &str) {
    let status = node.until(words, |status| {
        let mut alarms = status.alarms.iter();
        alarms.any(|alarm| {
            alarm.event == ImageNotReady::ENTRY.id && alarm.node == "n1" && alarm.text.contains(words)
        })
    });
    let standby = status.nodes.iter().find(|node| node.name == "n1").unwrap();
    assert!(standby.not_ready.iter().any(|entry| entry.reason.contains(words)), "{standby:?}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_without_the_image_of_the_owner_is_not_ready() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    prepare(&[n2]);
    let warnings = n1.apply(&configuration("")).exited(0).stderr;
    assert!(warnings.contains("web/app cannot start on n1: ") && warnings.contains(IMAGE), "{warnings}");
    wait_until_group_on(n1, "web", "n2");
    wait_for_alarm(n3, &format!("is missing; on n2, run `podman save {IMAGE} | ssh n1 podman load`"));
    n1.wait_for_event(ImageNotReady::ENTRY);
    n1.run("group move web --to n1").refused(&["is missing"]);
    assert_eq!(sh(n1, "podman images --quiet"), "", "nothing may be pulled");

    install(&[n1]);
    let is_ready = |status: &api::Status| status.alarms.is_empty();
    n3.until("both nodes have built the same image", is_ready);

    // The new image also declares a volume that the configuration lacks.
    sh(
        n1,
        &format!(
            "mkdir /root/new; printf 'FROM {IMAGE}\\nVOLUME /state\\n' | podman build -t {IMAGE} -f - /root/new"
        ),
    );
    wait_for_alarm(n3, "has ID");
    sh(n2, &format!("podman save {IMAGE} >/root/image.tar"));
    n1.write_file("/root/image.tar", n2.read_file("/root/image.tar"));
    sh(n1, &format!("podman tag {IMAGE} localhost/stateful:1; podman load </root/image.tar"));
    n3.until("the command of the alarm has restored the image", is_ready);
    n1.run("group move web --to n1").ok();
    eventually("n2 has no container", || containers(n2).is_empty());

    n1.apply(&configuration("").replace(IMAGE, "localhost/stateful:1")).refused(&["`volumes` lacks /state"]);
}
