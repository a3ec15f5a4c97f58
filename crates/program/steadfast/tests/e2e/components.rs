//! Components: a file that differs from the baseline is detected and explained, and affects placement, regardless of
//! what changed it.

mod baselines;
mod found;
mod joining;
pub(crate) mod shelf;

use crate::e2e::cluster::eventually;
use crate::e2e::failover::{online_on, wait_until_group_on};
use api::ReadinessLevel;
use shelf::{
    FILE, LIBRARY, LIBRARY_DIR, PROGRAM, Shelf, findings_on, lowered, not_ready, set_up_validated, sh,
};

#[test]
#[ignore = "cargo xtask test"]
fn downgraded_library_excludes_only_affected_node() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    // Add a group that does not depend on the library.
    n1.apply(&format!("{FILE}{UNRELATED_GROUP}")).ok();
    wait_until_group_on(n2, "idle", "n1");
    n1.run("component diff n1 n2").exited(0);
    // The plan predicts the outcome before the fault occurs.
    let lost = "plan --if node:n1=down --if type:process@n2=broken --json";
    let planned: serde_json::Value = serde_json::from_str(&n1.run(lost).exited(3).stdout).unwrap();
    assert_eq!(planned["placement"]["db"]["node"], "n3", "{planned}");

    sh(
        n2,
        &format!(
            "mkdir -p x{LIBRARY_DIR}; cp libhelper.so.3.0 x{LIBRARY}; tar -C x -cf old.tar .; tar -C / -xf old.tar"
        ),
    );
    // tar removes the file before it writes the new one, so the first report may be that it is missing.
    for node in [n1, n3] {
        eventually("n2 to be reported with an older library", || {
            not_ready(node, "n2").iter().any(|entry| entry.reason.contains("older"))
        });
    }
    let [known] = not_ready(n3, "n2").try_into().expect("only the dependent resource is affected");
    assert_eq!((known.kind.as_str(), known.resource.as_deref()), ("process", Some("data")));
    assert_eq!(known.degree, ReadinessLevel::NotReady);
    let expected = [LIBRARY, "older", "baseline 1", "helped 4.0-1"];
    assert!(expected.iter().all(|part| known.reason.contains(part)), "{}", known.reason);
    assert!(not_ready(n1, "n1").is_empty() && not_ready(n1, "n3").is_empty(), "only n2 is affected");
    let event = n2.wait_for_event(events::ComponentBroken::ENTRY);
    assert_eq!((event.node.as_str(), event.fields["path"].as_str()), ("n2", Some(LIBRARY)));
    assert!(event.fields["process"].as_str().unwrap().starts_with("process "), "{}", event.text);
    assert_eq!(event.fields["resources"], "db/data");
    n1.run("component diff n2").exited(3);
    let between = n3.run("component diff n1 n2").exited(3).stdout;
    assert!([LIBRARY, "4.0-1", "n2 has"].iter().all(|part| between.contains(part)), "{between}");
    n3.run("component diff n1 n3").exited(0);
    n3.run("component diff n1 n9").refused(&["no node n9", "steadfast node list"]);
    assert!(n3.ok(&format!("component show {LIBRARY}")).contains("db/data"));
    n3.run("component show /etc/hostname")
        .refused(&["no resource in this cluster depends on", "steadfast component list"]);
    let plan = n1.run("plan --if node:n1=down").exited(3).stdout;
    assert!(plan.contains("n3"), "{plan}");
    assert_eq!(online_on(n3, "db").as_deref(), Some("n1"), "the running group is unaffected");

    n1.host().kill().unwrap();
    wait_until_group_on(n3, "db", "n3");
}

const UNRELATED_GROUP: &str = "[[group]]\nname = \"idle\"\npreferred_owners = [\"n1\"]\n[[group.resource]]\nname = \"sleep\"\n\
                     type = \"process\"\nexclusive = \"none\"\ncommand = [\"/usr/bin/sleep\", \"1000000\"]\n";

/// A change to a node's files, the expected finding, and the script that reverts the change.
struct Fault {
    what: &'static str,
    inject: &'static str,
    class: &'static str,
    path: &'static str,
    revert: &'static str,
}

const C_LIBRARY: &str = if cfg!(target_arch = "aarch64") {
    "/usr/lib/aarch64-linux-gnu/libc.so.6"
} else {
    "/usr/lib/x86_64-linux-gnu/libc.so.6"
};

/// Changes that dpkg either does not notice or performs with exit code 0.
const FAULTS: [Fault; 17] = [
    Fault {
        what: "an older package",
        inject: "dpkg -i helped-3.0-1.deb",
        class: "older",
        path: LIBRARY,
        revert: "dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "another package with `Replaces:`",
        inject: "dpkg -i option-pack-1.0.deb",
        class: "older",
        path: LIBRARY,
        revert: "dpkg -r option-pack; dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "another package by force",
        inject: "! dpkg -i intruder-1.0.deb 2>refused; dpkg --force-overwrite -i intruder-1.0.deb",
        class: "older",
        path: LIBRARY,
        revert: "dpkg -r intruder; dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a replacement for a diverted file",
        inject: "dpkg-divert --package option-pack --rename --divert /usr/lib/helped/away /usr/lib/helped/libhelper.so.4.0; \
               cp libhelper.so.3.0 /usr/lib/helped/libhelper.so.4.0",
        class: "older",
        path: LIBRARY,
        revert: "rm /usr/lib/helped/libhelper.so.4.0; \
                 dpkg-divert --package option-pack --rename --remove /usr/lib/helped/libhelper.so.4.0",
    },
    Fault {
        what: "a file with its checksum edited",
        inject: "cp libhelper.so.3.0 /usr/lib/helped/libhelper.so.4.0; cd /; \
               md5sum usr/lib/helped/libhelper.so.4.0 usr/bin/helped > /var/lib/dpkg/info/helped.md5sums",
        class: "older",
        path: LIBRARY,
        revert: "dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a symbolic link with another target",
        inject: "cp libhelper.so.3.0 /usr/lib/helped/libhelper.so.3.0; ln -sfn libhelper.so.3.0 /usr/lib/helped/libhelper.so.4",
        class: "older",
        path: "/usr/lib/helped/libhelper.so.4",
        revert: "ln -sfn libhelper.so.4.0 /usr/lib/helped/libhelper.so.4; rm /usr/lib/helped/libhelper.so.3.0",
    },
    Fault {
        what: "a removed permission",
        inject: "chmod 0644 /usr/bin/helped",
        class: "permission-lost",
        path: PROGRAM,
        revert: "chmod 0755 /usr/bin/helped",
    },
    Fault {
        what: "a write through a hard link",
        inject: "ln /usr/lib/helped/libhelper.so.4.0 /usr/lib/link; cat libhelper.so.3.0 > /usr/lib/link",
        class: "older",
        path: LIBRARY,
        revert: "rm -f /usr/lib/link; dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a bind mount over the file",
        inject: "mount --bind libhelper.so.3.0 /usr/lib/helped/libhelper.so.4.0",
        class: "older",
        path: LIBRARY,
        revert: "umount /usr/lib/helped/libhelper.so.4.0",
    },
    Fault {
        what: "a mount over the directory",
        inject: "mount -t tmpfs none /usr/lib/helped",
        class: "missing",
        path: "/usr/lib/helped/libhelper.so.4",
        revert: "umount /usr/lib/helped",
    },
    Fault {
        what: "a mount that only adds a library to the run path",
        inject: "cp -a /usr/lib/helped copy; cp /usr/lib/$(uname -m)-linux-gnu/libc.so.6 copy; mount --bind copy /usr/lib/helped",
        class: "shadowed",
        path: C_LIBRARY,
        revert: "umount /usr/lib/helped",
    },
    Fault {
        what: "a write through a memory mapping that stays open",
        inject: "chmod 755 mapped; ./mapped /usr/lib/helped/libhelper.so.4.0 >/dev/null 2>&1 </dev/null & echo $! > mapped.pid",
        class: "foreign",
        path: LIBRARY,
        revert: "kill $(cat mapped.pid); dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a changed byte with restored timestamps",
        inject: "touch -r /usr/lib/helped/libhelper.so.4.0 then; printf x | dd of=/usr/lib/helped/libhelper.so.4.0 bs=1 \
               seek=900 conv=notrunc 2>/dev/null; touch -r then /usr/lib/helped/libhelper.so.4.0",
        class: "foreign",
        path: LIBRARY,
        revert: "dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a deleted file",
        inject: "rm /usr/lib/helped/libhelper.so.4.0",
        class: "missing",
        path: LIBRARY,
        revert: "dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "an unrelated file",
        inject: "cp helped /usr/lib/helped/libhelper.so.4.0",
        class: "foreign",
        path: LIBRARY,
        revert: "dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a truncated file",
        inject: "head -c 2000 libhelper.so.4.0 > /usr/lib/helped/libhelper.so.4.0",
        class: "foreign",
        path: LIBRARY,
        revert: "dpkg -i helped-4.0-1.deb",
    },
    Fault {
        what: "a changed owner",
        inject: "chown 1:1 /usr/bin/helped",
        class: "permission-changed",
        path: PROGRAM,
        revert: "chown 0:0 /usr/bin/helped",
    },
];

#[test]
#[ignore = "cargo xtask test --full"]
fn file_faults_are_classified_and_clear_when_reverted() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    for Fault { what, inject: done, class, path, revert: undone } in FAULTS {
        sh(n2, done);
        let expected = ((*class).to_owned(), (*path).to_owned());
        eventually(&format!("{what}: {class} {path}; initial findings: {:?}", findings_on(n1, "n2")), || {
            findings_on(n1, "n2").contains(&expected)
        });
        let excludes = class != "permission-changed";
        let verdicts = || if excludes { not_ready(n3, "n2") } else { lowered(n3, "n2") };
        eventually(&format!("{what} to affect the node's readiness"), || {
            verdicts()
                .iter()
                .any(|entry| entry.resource.as_deref() == Some("data") && entry.reason.contains(path))
        });
        sh(n2, undone);
        eventually(&format!("{what} to be reverted; initial findings: {:?}", findings_on(n1, "n2")), || {
            findings_on(n1, "n2").is_empty()
        });
    }
    assert_eq!(online_on(n1, "db").as_deref(), Some("n1"), "the running group is unaffected");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn updates_on_all_nodes_keep_every_node_ready() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    for node in [n1, n2, n3] {
        sh(node, "dpkg -i helped-5.0-1.deb");
    }
    for node in [n1, n2, n3] {
        eventually("the update to be reported", || !lowered(n2, node.name()).is_empty());
        eventually("the node to be ready", || not_ready(n2, node.name()).is_empty());
    }
    n1.host().kill().unwrap();
    wait_until_group_on(n3, "db", "n2");
    // Make the version that all nodes now have the baseline.
    n1.host().start().unwrap();
    n1.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    n2.ok("baseline raise");
    eventually("the findings to clear", || findings_on(n3, "n1").is_empty() && lowered(n3, "n2").is_empty());
    let again = n3.run("baseline capture").stderr;
    assert!(again.contains("baseline 2 is already up to date"), "{again}");
    let changed = n3.ok("baseline diff");
    assert!([LIBRARY, "newer", "4.0-1", "5.0-1"].iter().all(|part| changed.contains(part)), "{changed}");
    let refused = n2.run("baseline rollback").refused(&["a reason is required"]);
    assert!(refused.contains("--reason"), "{refused}");
    n2.ok("baseline rollback --reason broken");
    // The installed version is now classified as withdrawn, not merely as newer.
    eventually("version 5.0 to be reported as withdrawn", || {
        let logged = n2.events_with_id(events::ComponentBroken::ENTRY.id);
        logged.iter().any(|event| event.fields["class"] == "withdrawn" && event.fields["path"] == LIBRARY)
    });
    eventually("baseline 3", || n3.status().baseline.generation == Some(3));
    let changed = n3.ok("baseline diff 2 3");
    assert!(changed.contains(LIBRARY) && changed.contains("older"), "{changed}");
    assert!(n3.ok("baseline diff 1 3").contains("the same files"));
    // A second rollback does not restore the withdrawn version.
    n3.run("baseline rollback --reason again")
        .refused(&["cannot roll back", "no retained baseline before 3"]);
    n3.run("baseline rollback --to 3").refused(&["baseline 3 is the current baseline", "steadfast repair"]);
    n3.run("baseline diff 1 9").refused(&["baseline 9", "steadfast baseline history"]);
    let history = n3.ok("baseline history");
    assert!(["3 *", "rollback to 1", "broken"].iter().all(|part| history.contains(part)), "{history}");
}
