//! Emulates the Pacemaker tools that OCF agents call, such as `crm_master`.
//!
//! Agents were written for Pacemaker and call its tools by absolute path, to set their promotion score, to set a node
//! attribute, or to query the node name. The monitor points them to a directory of links with these names to its own
//! executable. When invoked under such a name, the program forwards its arguments to the monitor, prints the response,
//! and exits with the code in the response. It has no state of its own and runs no shell.
//!
//! The same directory replaces `su` and `runuser` (module `su`).

mod su;

use resource_api::frame::{self, Decoder};
use serde::{Deserialize, Serialize};
use std::ffi::{OsStr, OsString};
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
pub(crate) use su::USER_TOOLS;

/// The names of the emulated tools. `pacemakerd` is included because agents get the node name from `crm_node` only if
/// `pacemakerd` reports a version; otherwise they use the host name.
pub const TOOLS: [&str; 8] = [
    "attrd_updater",
    "cibadmin",
    "crm_attribute",
    "crm_master",
    "crm_mon",
    "crm_node",
    "crm_resource",
    "pacemakerd",
];

/// The environment variable with the socket on which the monitor serves its agents.
pub(crate) const ENV_SOCKET: &str = "STEADFAST_MONITOR_SHIM";
/// The environment variable with the agent's resource, as `group/resource`.
pub(crate) const ENV_RESOURCE: &str = "STEADFAST_RESOURCE";

/// The monitor responds immediately, so failing is better than making an agent wait longer than this.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of Pacemaker's tools when they cannot connect to the cluster.
const EXIT_NOT_CONNECTED: u8 = 102;

/// An invocation of a tool.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ToolRequest {
    pub(crate) resource: String,
    pub(crate) tool: String,
    pub(crate) args: Vec<String>,
}

/// The output and exit code of a tool.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ToolResponse {
    pub(crate) code: u8,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// Runs as a Pacemaker tool if `argv0` names one, and returns its exit code; otherwise returns `None`. Call this first
/// in `main`, with the arguments that follow `argv0`.
pub fn run(argv0: &OsStr, args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let name = Path::new(argv0).file_name()?.to_str()?;
    if USER_TOOLS.contains(&name) {
        return Some(su::run_as_user(name, &args.into_iter().collect::<Vec<_>>()));
    }
    let tool = TOOLS.into_iter().find(|tool| *tool == name)?;
    let args = args.into_iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let resource = std::env::var(ENV_RESOURCE).unwrap_or_default();
    let request = ToolRequest { resource, tool: tool.to_owned(), args };
    let response = send_request(&request).unwrap_or_else(|error| ToolResponse {
        code: EXIT_NOT_CONNECTED,
        out: String::new(),
        err: format!("{tool}: no response from the resource monitor: {error}\n"),
    });
    // Ignore write errors: the agent may not read the output.
    let _ = io::stdout().write_all(response.out.as_bytes());
    let _ = io::stderr().write_all(response.err.as_bytes());
    Some(ExitCode::from(response.code))
}

fn send_request(request: &ToolRequest) -> io::Result<ToolResponse> {
    let socket = std::env::var_os(ENV_SOCKET).ok_or_else(|| {
        io::Error::other(format!(
            "{ENV_SOCKET} is not set; this tool works only in an agent started by a resource monitor"
        ))
    })?;
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(&frame::encode(request).map_err(io::Error::other)?)?;
    let (mut decoder, mut buffer) = (Decoder::default(), [0; 4096]);
    loop {
        if let Some(response) = decoder.next_message().map_err(io::Error::other)? {
            return Ok(response);
        }
        match stream.read(&mut buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => decoder.feed(&buffer[..count]),
        }
    }
}

#[cfg(test)]
crate::golden::formats!("shim": ToolRequest, ToolResponse);
