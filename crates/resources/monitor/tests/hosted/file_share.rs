//! `file-share`, tested with an NFS-Ganesha that is slow to start.

// needs-packages-full: nfs-ganesha, nfs-ganesha-vfs, libnfs-utils, strace

use crate::client::{Client, run_on, text};
use model::desired::Value;
use resource_api::Verb;
use std::time::{Duration, Instant};

/// Delays the first `listen` of Ganesha, which follows the beginning of its grace period, for longer than 40 s.
const SLOW_DOWN: &str = r#"mv /usr/bin/ganesha.nfsd /usr/bin/ganesha.real
printf '#!/bin/sh\nexec strace -D -o /dev/null -e trace=listen -e inject=listen:delay_enter=46s:when=1 /usr/bin/ganesha.real "$@"\n' \
    > /usr/bin/ganesha.nfsd
chmod +x /usr/bin/ganesha.nfsd"#;

#[test]
#[ignore = "cargo xtask test --full"]
fn clients_of_a_slow_ganesha_get_the_whole_grace_period() {
    let Some(lab) = lab::or_skip("clients_of_a_slow_ganesha_get_the_whole_grace_period", 1) else { return };
    let n1 = &lab.hosts()[0];
    let sh = |script: &str| run_on(n1, "sh", &["-ec", script]);
    sh(
        "mkdir -p /srv/disk; mount -t tmpfs disk /srv/disk; mkdir /srv/disk/data; echo hello > /srv/disk/data/file",
    );
    let can_open = || {
        n1.command("nfs-cat").arg("nfs://127.0.0.1/data/file?version=4").output().unwrap().status.success()
    };
    let recorded_clients = || sh("find /srv/disk/.steadfast-shares -mindepth 4 -type d -printf '%f\\n'");
    let mut client = Client::start(n1);
    client.open(
        "file-share",
        &[
            ("path", text("/srv/disk/data")),
            ("protocol", text("nfs")),
            ("listen", text("127.0.0.1:2049")),
            ("clients", Value::List(vec!["127.0.0.1".to_owned()])),
            ("share", text("data")),
        ],
    );
    let started = client.call(Verb::Online);
    assert!(started.is_success(), "{started}");
    assert!(can_open());
    assert!(client.call(Verb::Terminate).is_success());
    let clients = recorded_clients();
    assert!(!clients.is_empty());

    sh(SLOW_DOWN);
    let too_slow = client.call_within(Verb::Online, Duration::from_secs(8));
    assert!(!too_slow.is_success(), "{too_slow}");
    let started = client.call_within(Verb::Online, Duration::from_secs(75));
    let reachable_since = Instant::now();
    assert!(started.is_success(), "{started}");
    assert_eq!(recorded_clients(), clients, "the client may still reclaim its locks");
    lab::eventually("the end of the grace period", Duration::from_secs(180), can_open);
    assert!(reachable_since.elapsed() >= Duration::from_secs(40), "{:?}", reachable_since.elapsed());
    assert!(client.call(Verb::Terminate).is_success());
}
