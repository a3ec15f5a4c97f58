//! The program `lab-agent`, through which the lab reaches a host that has its own kernel.
//!
//! `lab-agent serve` runs in the guest. `lab-agent run PROGRAM ARGS` runs outside it, in place of a program that the
//! server executes: it forwards the environment, the standard streams and the exit code, and the program is killed
//! with it. They communicate over a link of their own, which no injected fault affects.

mod carrier;
mod client;
mod frame;
mod server;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use frame::Kind;

/// The two ends of the control link. The addresses are reserved for documentation, and never leave a host.
pub(crate) const OUTSIDE_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 253);
pub(crate) const GUEST_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 254);

const SERVER: SocketAddr = SocketAddr::V4(SocketAddrV4::new(GUEST_ADDRESS, 99));

/// Names the working directory of the program in the guest, where it need not exist outside.
pub(crate) const WORKING_DIR_VARIABLE: &str = "LAB_AGENT_DIR";

/// Generous, because a guest has one CPU. A guest that is booting refuses at once or not at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The exit code if the guest cannot be reached or goes away, as in `ssh`.
const EXIT_UNREACHABLE: u8 = 255;

/// The main function of `lab-agent`. `args` does not include the program's name.
pub fn agent_main(args: &[OsString]) -> ExitCode {
    let result = match args {
        [mode] if mode == "serve" => server::serve(),
        [mode, command @ ..] if mode == "run" && !command.is_empty() => client::run(command),
        _ => Err(io::Error::other("usage: lab-agent serve | lab-agent run PROGRAM [ARGS]")),
    };
    ExitCode::from(result.unwrap_or_else(|error| {
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(io::stderr(), "lab-agent: {error}");
        EXIT_UNREACHABLE
    }))
}

/// Whether the server accepts connections. The calling thread must be in the host's network namespace.
pub(crate) fn is_serving() -> bool {
    TcpStream::connect_timeout(&SERVER, Duration::from_millis(200)).is_ok()
}

/// Connects to a Unix socket in the guest. If that fails, the stream ends without data.
pub(crate) fn connect_unix(path: &Path) -> io::Result<TcpStream> {
    let mut stream = connect()?;
    frame::write(&mut stream, Kind::Connect, path.as_os_str().as_bytes())?;
    Ok(stream)
}

fn connect() -> io::Result<TcpStream> {
    use rustix::net::sockopt;
    let stream = TcpStream::connect_timeout(&SERVER, CONNECT_TIMEOUT)?;
    stream.set_nodelay(true)?;
    // A guest that its watchdog has reset answers a probe with a reset, which ends the wait for its program.
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, Duration::from_secs(2))?;
    sockopt::set_tcp_keepintvl(&stream, Duration::from_secs(2))?;
    sockopt::set_tcp_keepcnt(&stream, 60)?;
    Ok(stream)
}
