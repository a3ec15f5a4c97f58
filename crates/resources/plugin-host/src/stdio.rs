//! Sets up the standard file descriptors for the library, and exits the process.
#![allow(unsafe_code, reason = "`dup2` and `_exit` are called through libc")]

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::net::UnixStream;

/// Moves the daemon's socket off standard input, where the library or its child processes could interfere with
/// it. Standard input becomes `/dev/null`, and standard output is redirected to standard error.
pub(crate) fn take_socket() -> io::Result<UnixStream> {
    // The duplicate is close-on-exec, so programs that the library starts do not inherit it.
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr()?;
    socket.set_nonblocking(false)?;
    let dev_null = std::fs::File::open("/dev/null")?;
    // SAFETY: both sources are open descriptors, and nothing owns descriptors 0 and 1: std only borrows them.
    let results = unsafe { [libc::dup2(dev_null.as_raw_fd(), 0), libc::dup2(2, 1)] };
    if results.contains(&-1) { Err(io::Error::last_os_error()) } else { Ok(socket) }
}

/// Exits immediately, without running exit handlers.
pub(crate) fn exit_immediately(code: u8) -> ! {
    // SAFETY: `_exit` runs no more code in this process and has no preconditions.
    unsafe { libc::_exit(i32::from(code)) }
}
