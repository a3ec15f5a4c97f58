//! The messages between the processes of a drill.

use crate::error::{Context as _, DrillError};
use crate::mount_table::LocalMount;
use resource_api::drill::{DrillFailure, DrillPlan};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The running executable, even if its file has been replaced or is not visible in the copy.
pub(crate) const OWN_PROGRAM: &str = "/proc/self/exe";

/// The directory for the drill's own files in the copy.
pub(crate) const RUN_DIR: &str = "/run/steadfast-drill";

/// The processes of a drill.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    Supervisor,
    Copy,
    Steps,
}

impl Role {
    pub(crate) const ALL: [Self; 3] = [Self::Supervisor, Self::Copy, Self::Steps];

    pub(crate) fn argument(self) -> &'static str {
        match self {
            Self::Supervisor => "--drill-supervisor",
            Self::Copy => "--drill-copy",
            Self::Steps => "--drill-steps",
        }
    }

    pub(crate) fn command(self) -> Command {
        let mut command = Command::new(OWN_PROGRAM);
        command.arg(self.argument()).stdin(Stdio::piped()).stderr(Stdio::null());
        command
    }
}

/// The input of every process.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) plan: DrillPlan,
    pub(crate) node: String,
    /// An empty directory, on which the copy mounts its memory file system.
    pub(crate) scratch_dir: PathBuf,
    /// The cgroup of the copy, below the one that has the limits.
    pub(crate) cgroup: PathBuf,
    /// The limit of the processes' memory, and separately of the files that they write.
    pub(crate) memory_bytes: u64,
}

/// From the supervisor to the copy.
#[derive(Serialize, Deserialize)]
pub(crate) struct CopyRequest {
    pub(crate) request: Request,
    pub(crate) mounts: Vec<LocalMount>,
}

/// From the copy to the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FromCopy {
    /// The namespaces exist. The copy waits for a line of input before it starts anything.
    Isolated {
        /// The descriptor of the memory file system, which has a directory for each mount, named by its index.
        scratch_fd: i32,
    },
    /// The last step has ended. The services still run.
    Finished {
        failure: Option<DrillFailure>,
        has_refusals: bool,
        output: String,
    },
    Failed(DrillError),
}

pub(crate) fn send(to: &mut impl Write, message: &impl Serialize) -> Result<(), DrillError> {
    let mut line = serde_json::to_vec(message).context("encode a message")?;
    line.push(b'\n');
    to.write_all(&line).and_then(|()| to.flush()).context("send a message")
}

pub(crate) fn send_error(error: DrillError) -> Result<(), DrillError> {
    send(&mut std::io::stdout(), &FromCopy::Failed(error))
}

pub(crate) fn receive<T: DeserializeOwned>() -> Result<T, DrillError> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).context("receive a message")?;
    serde_json::from_str(&line).context("decode a message")
}

#[cfg(test)]
crate::golden::formats!("messages": Request, CopyRequest, FromCopy);
