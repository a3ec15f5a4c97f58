//! The monitor's side of the emulated Pacemaker tools that agents call.
//!
//! * [`command`] parses a tool's command line.
//! * [`answers`] executes it, using the cluster state from the daemon and the values that agents have set. [`status`]
//!   and [`document`] generate the output of `crm_mon` and `cibadmin`.
//! * This module creates the directory of tool symlinks and the socket to which the tools connect.
//!
//! Every connection is limited in time and size, and an idle one does not block the others.

mod command;
mod document;
mod responses;
mod status;

use crate::kind::MonitorContext;
pub(super) use crate::shim::{ENV_RESOURCE, ENV_SOCKET};
use crate::shim::{TOOLS, ToolRequest, ToolResponse, USER_TOOLS};
use resource_api::frame::{self, Decoder};
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;

/// Whether `cibadmin` supports this XPath expression. A shell variable is assumed to be supported.
pub(super) fn is_supported_xpath(xpath: &str) -> bool {
    xpath.starts_with('$') || document::parse_xpath(xpath).is_ok()
}

/// The directory of tool symlinks.
pub(super) fn bin_dir(run_dir: &Path) -> PathBuf {
    run_dir.join("ocf").join("bin")
}

/// The socket to which the tools connect.
pub(super) fn socket_path(run_dir: &Path) -> PathBuf {
    run_dir.join("ocf").join("tools")
}

/// The directory that records which agents are running.
pub(super) fn runs_dir(run_dir: &Path) -> PathBuf {
    run_dir.join("ocf").join("runs")
}

/// Programs that the agents `nfsnotify` and `clvm` expect in `HA_SBIN_DIR`, which is `/usr/sbin` with Pacemaker. The
/// link to a program that is not installed dangles, so the agent reports it as missing.
const SYSTEM_PROGRAMS: [&str; 4] = ["clvmd", "cmirrord", "lvmconf", "sm-notify"];

/// A tool sends its request right after connecting, and the slowest request waits for the cluster database.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(9);
/// Time to wait for the cluster database to commit an attribute. The daemon gives up earlier.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(7);
/// No agent uses a longer command line.
const REQUEST_MAX_BYTES: usize = 64 << 10;

/// The task that serves tool requests. Dropping this aborts it.
pub(super) struct ToolServer(JoinHandle<()>);

impl Drop for ToolServer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl ToolServer {
    /// Creates the symlinks to `program` and starts listening.
    pub(super) fn start(context: &Arc<MonitorContext>, program: &Path) -> io::Result<Self> {
        let run_dir = &context.place.run_dir;
        let (dir, socket) = (bin_dir(run_dir), socket_path(run_dir));
        fs::create_dir_all(&dir)?;
        for tool in TOOLS.into_iter().chain(USER_TOOLS) {
            recreate_path(&dir.join(tool), |link| symlink(program, link))?;
        }
        for name in SYSTEM_PROGRAMS {
            recreate_path(&dir.join(name), |link| symlink(Path::new("/usr/sbin").join(name), link))?;
        }
        // Replace any socket that a previous monitor left behind.
        let listener = recreate_path(&socket, |socket| UnixListener::bind(socket))?;
        // Some agents call the tools as the user of their service.
        fs::set_permissions(&socket, fs::Permissions::from_mode(0o666))?;
        let context = Arc::downgrade(context);
        Ok(Self(scheduling::spawn(async move {
            loop {
                let Ok((stream, _)) = listener.accept().await else {
                    // The error may be temporary, such as too many open files.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                };
                let Some(context) = context.upgrade() else { return };
                scheduling::spawn(tokio::time::timeout(
                    CONNECTION_TIMEOUT,
                    serve_connection(stream, context),
                ));
            }
        })))
    }
}

/// Removes any file at `path`, then calls `make` to create it.
fn recreate_path<T>(path: &Path, make: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => make(path),
    }
}

/// Handles a request. A change of a cluster attribute is acknowledged only after it has been committed.
async fn handle_request(context: &MonitorContext, request: &ToolRequest) -> ToolResponse {
    let reply = responses::execute_request(&context.place.node, &mut context.cluster_facts(), request);
    reply.daemon_message.into_iter().for_each(|message| context.send(message));
    let Some((name, value)) = reply.pending_commit else { return reply.response };
    let committed = async {
        loop {
            let updated = context.note_received.notified();
            if context.cluster_facts().notes.cluster_attribute(&name) == value.as_deref() {
                return;
            }
            updated.await;
        }
    };
    match tokio::time::timeout(COMMIT_TIMEOUT, committed).await {
        Ok(()) => reply.response,
        Err(_) => responses::commit_timeout_response(request),
    }
}

async fn serve_connection(mut stream: UnixStream, context: Arc<MonitorContext>) -> io::Result<()> {
    let (mut decoder, mut buffer, mut total) = (Decoder::default(), [0; 4096], 0);
    let request: ToolRequest = loop {
        if let Some(request) = decoder.next_message().map_err(io::Error::other)? {
            break request;
        }
        let count = stream.read(&mut buffer).await?;
        total += count;
        if count == 0 || total > REQUEST_MAX_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        decoder.feed(&buffer[..count]);
    };
    let response = frame::encode(&handle_request(&context, &request).await).map_err(io::Error::other)?;
    stream.write_all(&response).await
}
