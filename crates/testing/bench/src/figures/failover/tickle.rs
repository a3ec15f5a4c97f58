//! Time from a takeover until all clients that wait on an open TCP connection have been reset.

use super::{DUMMY, file, outage_figure, wait_for_failover};
use crate::cluster::BenchSettings;
use crate::hosts::{ADDRESS, GROUP, Hosts, MEMBERS};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::Figure;
use lab::Host;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{self, ErrorKind, Read as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 10_000;

/// The connections stay in the accept queues, where they need no file descriptor. `somaxconn` is 4,096 by default.
const CONNECTIONS_PER_LISTENER: u16 = 2_500;

const RESET_TIME_MAX: Duration = Duration::from_secs(1);

/// Time for the owner to share the connections before it loses power.
const SHARE_DELAY: Duration = Duration::from_secs(3);

/// Time for the repeated tickles of one round to end before the next round.
const REPEAT_DELAY: Duration = Duration::from_secs(6);

/// Only detects failures and does not affect results.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The resolution of the time of the takeover.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    raised.map_err(io::Error::from).with_context(|| "raise the limit of open files".to_owned())?;
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    let (mut moves, mut losses) = (Vec::new(), Vec::new());
    for round in 0..place.rounds {
        let (first, second) = (round % MEMBERS, (round + 1) % MEMBERS);
        hosts.move_group_to(first).await?;
        let (listeners, clients) = open_connections(&hosts, first)?;
        let arguments = ["group", "move", GROUP, "--to", hosts.host(second).name()];
        moves.push(time_resets(&hosts, first, &clients, || hosts.run(first, &arguments, "").map(drop))?);
        drop((listeners, clients));
        tokio::time::sleep(REPEAT_DELAY).await;

        let (listeners, clients) = open_connections(&hosts, second)?;
        tokio::time::sleep(SHARE_DELAY).await;
        losses.push(time_resets(&hosts, second, &clients, || Ok(hosts.host(second).kill()?))?);
        drop((listeners, clients));
        wait_for_failover(&hosts, second).await?;
        hosts.host(second).start()?;
        hosts.start(second)?;
        tokio::time::sleep(REPEAT_DELAY).await;
    }
    let note = "from the new owner having the address until the last client is reset";
    Ok(vec![
        outage_figure("10,000 waiting clients, planned move", moves, RESET_TIME_MAX, note),
        outage_figure("10,000 waiting clients, node lost", losses, RESET_TIME_MAX, note),
    ])
}

/// Connects the client host to the virtual IP on `owner`.
fn open_connections(hosts: &Hosts, owner: usize) -> Result<(Vec<TcpListener>, Vec<TcpStream>), BenchError> {
    let listen = || -> io::Result<TcpListener> {
        let listener = TcpListener::bind((ADDRESS, 0))?;
        rustix::net::listen(&listener, CONNECTIONS_PER_LISTENER.into())?;
        Ok(listener)
    };
    let count = CONNECTIONS.div_ceil(CONNECTIONS_PER_LISTENER.into());
    let listeners: io::Result<Vec<_>> =
        hosts.host(owner).within(|| (0..count).map(|_| listen()).collect())?;
    let listeners = listeners.with_context(|| format!("listen on {ADDRESS}"))?;
    let connect = |listener: &TcpListener| TcpStream::connect_timeout(&listener.local_addr()?, WAIT_TIMEOUT);
    let clients: io::Result<Vec<_>> =
        hosts.host(MEMBERS).within(|| listeners.iter().cycle().take(CONNECTIONS).map(connect).collect())?;
    Ok((listeners, clients.with_context(|| format!("open {CONNECTIONS} connections to {ADDRESS}"))?))
}

/// Runs `displace`, which makes the address leave `owner`, and returns the time from its arrival on another member
/// until the last client is reset.
fn time_resets(
    hosts: &Hosts,
    owner: usize,
    clients: &[TcpStream],
    displace: impl FnOnce() -> Result<(), BenchError>,
) -> Result<Duration, BenchError> {
    let arrived = OnceLock::new();
    let reset_at = std::thread::scope(|scope| {
        for host in (0..MEMBERS).filter(|index| *index != owner).map(|index| hosts.host(index)) {
            scope.spawn(|| watch_for_address(host, &arrived));
        }
        let reader = scope.spawn(|| clients.iter().try_for_each(wait_for_reset).map(|()| Instant::now()));
        displace()?;
        let reset_at = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        reset_at.with_context(|| "wait for the reset of a client".to_owned())
    })?;
    let arrived = arrived.get().ok_or_else(|| BenchError::Timeout {
        what: format!("{ADDRESS} to move"),
        waited: WAIT_TIMEOUT,
        last: "no other member has it".to_owned(),
    })?;
    Ok(reset_at.saturating_duration_since(*arrived))
}

/// Polls until this or another host has the address, and records that time in `arrived`.
fn watch_for_address(host: &Host, arrived: &OnceLock<Instant>) {
    let started = Instant::now();
    // The caller reports an address that was not found.
    let _ = host.within(|| {
        while arrived.get().is_none() && started.elapsed() < WAIT_TIMEOUT {
            match UdpSocket::bind((ADDRESS, 0)) {
                Ok(_) => _ = arrived.set(Instant::now()),
                Err(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    });
}

fn wait_for_reset(mut client: &TcpStream) -> io::Result<()> {
    client.set_read_timeout(Some(WAIT_TIMEOUT))?;
    match client.read(&mut [0]) {
        Err(error) if error.kind() == ErrorKind::ConnectionReset => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(io::Error::other("the server closed the connection or sent data")),
    }
}
