//! `lab-agent run`: stands in for a program that runs in the guest.

use std::ffi::OsString;
use std::io::{self, BufReader, BufWriter, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::ffi::OsStrExt as _;
use std::{env, thread};

use super::frame::{self, Kind};
use super::{WORKING_DIR_VARIABLE, connect};

/// Runs `command` in the guest, and returns its exit code.
pub(super) fn run(command: &[OsString]) -> io::Result<u8> {
    let stream = connect()?;
    send_request(&stream, command)?;
    let input = stream.try_clone()?;
    thread::spawn(|| forward_input(input));
    let mut stream = BufReader::new(stream);
    loop {
        match frame::read(&mut stream)? {
            (Kind::Stdout, data) => io::stdout().write_all(&data).and_then(|()| io::stdout().flush())?,
            (Kind::Stderr, data) => io::stderr().write_all(&data)?,
            (Kind::Exit, code) if code.len() == 1 => return Ok(code[0]),
            (kind, _) => return Err(io::Error::other(format!("unexpected frame {kind:?}"))),
        }
    }
}

fn send_request(stream: &TcpStream, command: &[OsString]) -> io::Result<()> {
    let mut stream = BufWriter::new(stream);
    for argument in command {
        frame::write(&mut stream, Kind::Argument, argument.as_bytes())?;
    }
    for (name, value) in env::vars_os() {
        frame::write(&mut stream, Kind::Variable, &[name.as_bytes(), value.as_bytes()].join(&b'='))?;
    }
    let dir = env::var_os(WORKING_DIR_VARIABLE).unwrap_or_else(|| "/".into());
    frame::write(&mut stream, Kind::Start, dir.as_bytes())?;
    stream.flush()
}

fn forward_input(mut stream: TcpStream) -> io::Result<()> {
    let mut buffer = vec![0; frame::PAYLOAD_MAX];
    loop {
        let length = io::stdin().read(&mut buffer)?;
        frame::write(&mut stream, Kind::Stdin, &buffer[..length])?;
        if length == 0 {
            return Ok(());
        }
    }
}
