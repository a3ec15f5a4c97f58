//! `lab-agent serve`: runs programs and connects to sockets in the guest, with a thread for each request.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::frame::{self, Kind};
use super::{SERVER, carrier};

/// The exit code for a program that cannot be started, as in a shell.
const EXIT_NOT_STARTED: u8 = 127;

/// Returns only if the server cannot go on.
pub(super) fn serve() -> io::Result<u8> {
    thread::spawn(carrier::follow);
    let listener = TcpListener::bind(SERVER)?;
    loop {
        let (stream, _) = listener.accept()?;
        // An error closes the connection, which the client reports.
        thread::spawn(|| handle(stream));
    }
}

fn handle(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (kind, first) = frame::read(&mut stream)?;
    if kind == Kind::Connect {
        return relay(stream, UnixStream::connect(OsStr::from_bytes(&first))?);
    }
    let mut command = Command::new(OsStr::from_bytes(&first));
    command.env_clear().stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    loop {
        let (kind, payload) = frame::read(&mut stream)?;
        let mut parts = payload.splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
        match kind {
            Kind::Argument => command.arg(OsStr::from_bytes(&payload)),
            Kind::Variable => command.env(parts.next().unwrap_or_default(), parts.next().unwrap_or_default()),
            _ => return run(stream, command.current_dir(OsStr::from_bytes(&payload))),
        };
    }
}

fn relay(mut stream: TcpStream, mut socket: UnixStream) -> io::Result<()> {
    let (mut from, mut to) = (stream.try_clone()?, socket.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        to.shutdown(Shutdown::Write)
    });
    io::copy(&mut socket, &mut stream)?;
    stream.shutdown(Shutdown::Write)
}

fn run(mut stream: TcpStream, command: &mut Command) -> io::Result<()> {
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => {
            let message = format!("could not start {:?}: {error}\n", command.get_program());
            frame::write(&mut stream, Kind::Stderr, message.as_bytes())?;
            frame::write(&mut stream, Kind::Exit, &[EXIT_NOT_STARTED])?;
            // Closing with unread input would reset the connection, and could discard both frames.
            return io::copy(&mut stream, &mut io::sink()).map(drop);
        }
    };
    let pidfd = pidfd_open(Pid::from_child(&child), PidfdFlags::empty())?;
    let (input, stdin, victim) = (stream.try_clone()?, child.stdin.take(), pidfd.try_clone()?);
    thread::spawn(move || {
        forward_input(input, stdin);
        pidfd_send_signal(victim, Signal::KILL)
    });
    let mut pipes = take_pipes(&mut child);
    forward_output(&mut stream, &mut pipes, &pidfd)?;
    let status = child.wait()?;
    // Background processes that inherited the pipes must not get SIGPIPE.
    for (_, mut pipe) in pipes {
        thread::spawn(move || io::copy(&mut pipe, &mut io::sink()));
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    frame::write(&mut stream, Kind::Exit, &[code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)])
}

fn take_pipes(child: &mut Child) -> Vec<(Kind, File)> {
    let stdout = child.stdout.take().map(|pipe| (Kind::Stdout, OwnedFd::from(pipe)));
    let stderr = child.stderr.take().map(|pipe| (Kind::Stderr, OwnedFd::from(pipe)));
    stdout.into_iter().chain(stderr).map(|(kind, pipe)| (kind, pipe.into())).collect()
}

/// Returns when the client has gone.
fn forward_input(mut stream: TcpStream, mut stdin: Option<ChildStdin>) {
    while let Ok((_, data)) = frame::read(&mut stream) {
        stdin.take_if(|pipe| data.is_empty() || pipe.write_all(&data).is_err());
    }
}

/// Returns when the program has exited and its pipes are empty. Closed pipes are removed from `pipes`.
fn forward_output(stream: &mut TcpStream, pipes: &mut Vec<(Kind, File)>, pidfd: &OwnedFd) -> io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        // The pidfd comes first: once it is seen readable, all output of the program is in the pipes.
        let mut fds = vec![PollFd::new(pidfd, PollFlags::IN)];
        fds.extend(pipes.iter().map(|(_, pipe)| PollFd::new(pipe, PollFlags::IN)));
        rustix::io::retry_on_intr(|| poll(&mut fds, None))?;
        let Some(index) = fds[1..].iter().position(|fd| !fd.revents().is_empty()) else { return Ok(()) };
        let (kind, pipe) = &mut pipes[index];
        match pipe.read(&mut buffer)? {
            0 => drop(pipes.remove(index)),
            // If the client has gone, `forward_input` kills the program, which ends this loop.
            length => drop(frame::write(stream, *kind, &buffer[..length])),
        }
    }
}
