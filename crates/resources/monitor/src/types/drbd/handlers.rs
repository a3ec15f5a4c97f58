//! The handlers that DRBD calls through `drbdadm`: `steadfast drbd fence-peer`, `unfence-peer` and `split-brain`.
//!
//! They use only `DRBD_RESOURCE`, which DRBD 8.4 and 9 both set. The variables that name the peer differ between the
//! versions, and the monitor finds the lost peers in DRBD's status.

use super::socket::{self, FENCE_REQUEST, FENCE_TIMEOUT, FENCED, UNFENCE_REQUEST};
use super::utilities::Utilities;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::time::Duration;

/// "The peer is outdated". Unlike 5, it also allows the promotion of a disk that is only `Consistent`. DRBD treats the
/// codes other than 3 to 7 as a failure: it refuses the promotion, or leaves the I/O suspended.
const EXIT_PEER_OUTDATED: u8 = 4;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The handler gives up after this many consecutive failures to read DRBD's status.
const STATUS_FAILURES_MAX: u32 = 5;

/// Returns 4 once the cluster will promote none of the disconnected peers.
///
/// DRBD calls the handler once for each lost connection, and a failure leaves the I/O suspended. The handler therefore
/// repeats its request for as long as the I/O is suspended, for example while the daemon restarts.
pub fn fence_peer() -> ExitCode {
    run_handler("fence-peer", |resource| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let utilities = Utilities { resource: resource.to_owned(), config_file: None };
        let mut status_failures = 0;
        loop {
            let Err(error) = request_fence(resource) else { return Ok(ExitCode::from(EXIT_PEER_OUTDATED)) };
            match runtime.block_on(utilities.read_status()) {
                Ok(Some(status)) if status.is_primary && status.is_suspended && !status.is_connected() => {
                    status_failures = 0;
                }
                Err(_) if status_failures < STATUS_FAILURES_MAX => status_failures += 1,
                _ => return Err(error),
            }
            std::thread::sleep(RETRY_DELAY);
        }
    })
}

/// Makes the primary's monitor check whether it can add a peer to the set. It never waits, because DRBD's worker
/// thread waits for it. On any other node it does nothing.
pub fn unfence_peer() -> ExitCode {
    run_handler("unfence-peer", |resource| {
        drop(send_request(resource, UNFENCE_REQUEST));
        Ok(ExitCode::SUCCESS)
    })
}

/// Records a split brain, which the monitor reports until the resource is connected again.
pub fn split_brain() -> ExitCode {
    run_handler("split-brain", |resource| {
        socket::create_directory()?;
        std::fs::write(socket::split_brain_path(resource), "")?;
        Ok(ExitCode::SUCCESS)
    })
}

fn run_handler(name: &str, handler: impl FnOnce(&str) -> io::Result<ExitCode>) -> ExitCode {
    let result = match std::env::var("DRBD_RESOURCE") {
        Ok(resource) if !resource.is_empty() => handler(&resource),
        _ => Err(io::Error::other(
            "DRBD_RESOURCE is not set; name this command in the `handlers` section of a DRBD resource",
        )),
    };
    result.unwrap_or_else(|error| {
        // The kernel gives a handler no standard error.
        let _ = writeln!(io::stderr(), "error: the DRBD handler {name} failed: {error}");
        ExitCode::FAILURE
    })
}

fn send_request(resource: &str, request: u8) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(socket::socket_path(resource))?;
    stream.write_all(&[request])?;
    Ok(stream)
}

fn request_fence(resource: &str) -> io::Result<()> {
    let mut stream = send_request(resource, FENCE_REQUEST).map_err(|error| {
        io::Error::other(format!(
            "the cluster has not designated this node as the primary of {resource}, or its daemon is not running \
             ({error}); see `steadfast status`"
        ))
    })?;
    stream.set_read_timeout(Some(FENCE_TIMEOUT * 2))?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.as_str() {
        FENCED => Ok(()),
        "" => Err(io::Error::other("the resource monitor did not respond; see `steadfast status`")),
        _ => Err(io::Error::other(response)),
    }
}
