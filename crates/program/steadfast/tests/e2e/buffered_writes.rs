//! Nothing that a former owner has written, or writes while it stops, arrives after the takeover.

use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::reconfiguration::{wait_until_gated, with_systemd};
use lab::Init;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

/// Writes to a connection to the fourth host every 20 ms. On SIGTERM, it writes to a file, which no gate can prevent.
const WRITER: &str = "trap 'echo >>/run/flushed; exit' TERM
exec 3<>/dev/tcp/10.99.0.4/7777
while :; do echo x >&3; sleep 0.02 & wait; done
";

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "web"
preferred_owners = ["n3"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "fd99::200/64"
[[group.resource]]
name = "unit"
type = "systemd:writer"
[[group.resource]]
name = "program"
type = "process"
command = ["/bin/bash", "/run/writer"]
"#;

const ADDRESS: Ipv6Addr = Ipv6Addr::new(0xfd99, 0, 0, 0, 0, 0, 0, 0x200);
const PORT: u16 = 7777;

/// The number of bytes that have arrived since the last call.
fn count_received(stream: &mut TcpStream) -> usize {
    stream.set_nonblocking(true).unwrap();
    let mut bytes = Vec::new();
    // The error is a reset, or that no more data is available.
    let _ = stream.read_to_end(&mut bytes);
    bytes.len()
}

/// The time until each of the node's sockets on [`PORT`] has retransmitted once more.
fn time_to_retransmit(node: Node<'_>) -> Duration {
    let (table, port) = (node.sh("cat /proc/net/tcp /proc/net/tcp6"), format!(":{PORT:04X} "));
    let timers = table.lines().filter(|line| line.contains(&port)).filter_map(|line| {
        let (kind, centiseconds) = line.split_whitespace().nth(5)?.split_once(':')?;
        // The retransmission timer, and the probe timer that runs if nothing could be sent.
        u64::from_str_radix(centiseconds, 16).ok().filter(|_| matches!(kind, "01" | "04"))
    });
    Duration::from_millis(timers.max().unwrap_or(0) * 10)
}

#[test]
#[ignore = "cargo xtask test"]
fn former_owner_delivers_no_buffered_writes_and_gets_no_grace_period() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3, client] = cluster.all();
    for node in [n1, n2, n3] {
        node.write_file("/run/writer", WRITER);
        node.write_file(
            &format!("{}/writer.service", Init::UNITS),
            "[Service]\nExecStart=/bin/bash /run/writer\n",
        );
    }
    cluster.form(1..=3);
    let database = client.within(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))).unwrap();
    database.set_nonblocking(true).unwrap();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    wait_until_gated(n1);
    let mut streams =
        Vec::from([(); 2].map(|()| wait_for("a writer to connect", || database.accept().ok()).0));
    // A server outside the group, which only the gate of the address covers.
    let server = n3.within(|| TcpListener::bind((ADDRESS, PORT))).unwrap();
    streams.push(client.within(|| TcpStream::connect((ADDRESS, PORT))).unwrap());
    let (mut accepted, _) = server.accept().unwrap();

    cluster.lab().isolate(n3.host()).unwrap();
    accepted.write_all(b"stale").unwrap();
    drop(accepted);
    wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    streams.iter_mut().for_each(|stream| _ = count_received(stream));
    eventually("n3 to stop the writers", || {
        n3.sh("grep -ls /run/write[r] /proc/[0-9]*/cmdline || true").is_empty()
    });
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&[n1, n2, n3]);
    // The margin is for the slack of the timer, and for neighbor discovery.
    std::thread::sleep(time_to_retransmit(n3).mul_f32(1.2) + Duration::from_secs(1));

    let late: Vec<usize> = streams.iter_mut().map(count_received).collect();
    let was_graceful = n3.within(|| std::fs::exists("/run/flushed")).unwrap();
    assert_eq!(
        (late, was_graceful),
        (vec![0; 3], false),
        "bytes after the takeover, and whether SIGTERM was handled"
    );
}
