//! The process that creates the copy, stays outside it, enforces its limits and assembles the result.

pub(crate) mod limits;
mod listeners;
pub(crate) mod network;
mod resolver;
mod trace;

use crate::error::{Context as _, DrillError};
use crate::footprint::Scan;
use crate::messages::{self, CopyRequest, FromCopy, Request, Role};
use crate::mount_table::MountTable;
use confined::Dir;
use limits::Limits;
use nix::sched::{CloneFlags, unshare};
use resource_api::drill::{DrillFailure, DrillResult};
use rustix::time::{ClockId, clock_gettime};
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use trace::Trace;

/// The interval at which the limits are checked. A program can allocate about 50 MB in it.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Maps every user and group of the copy to itself, so that files have the same owners.
const IDENTITY_MAP: &str = "0 0 4294967295";

/// The same without the last ID. Only then does crun recognize a user namespace, and not try to create device nodes.
const CONTAINER_IDENTITY_MAP: &str = "0 0 4294967294";

/// PID 1 of the copy. The kernel kills it, and with it the whole copy, when this process exits.
struct CopyProcess {
    proc_dir: PathBuf,
    input: ChildStdin,
    messages: Receiver<FromCopy>,
}

pub(crate) fn run() -> Result<DrillResult, DrillError> {
    let daemon = rustix::process::getppid();
    let (request, began) = (messages::receive::<Request>()?, file_time());
    let table = fs::read("/proc/self/mounts").context("list the mounts")?;
    let mounts = MountTable::parse(&String::from_utf8_lossy(&table), &request.plan.cluster_mounts);
    let mut copy = CopyProcess::start()?;
    messages::send(&mut copy.input, &CopyRequest { request: request.clone(), mounts: mounts.local.clone() })?;
    let is_orphaned = || (rustix::process::getppid() != daemon).then_some(DrillError::Interrupted);

    let FromCopy::Isolated { scratch_fd } = copy.receive(|| is_orphaned().map_or(Ok(()), Err))? else {
        return Err("it has exited").context("isolate the copy");
    };
    let scratch = Dir::open_unconfined(&copy.proc_dir.join(format!("fd/{scratch_fd}")))
        .context("open the upper layers")?;
    let scratch_dir = confined::descriptor_path(&scratch);
    let ids = if request.plan.image_store.is_some() { CONTAINER_IDENTITY_MAP } else { IDENTITY_MAP };
    for map in ["uid_map", "gid_map"] {
        fs::write(copy.proc_dir.join(map), ids).context("map the users of the copy")?;
    }
    network::configure(&copy.proc_dir, &request.plan.addresses)?;
    let mut trace = Trace::start(&copy.proc_dir.join("root"), &mounts, &request.plan)?;
    messages::send(&mut copy.input, &())?;

    let limits =
        Limits { cgroup: &request.cgroup, scratch_dir: &scratch_dir, memory_bytes: request.memory_bytes };
    let finished = copy.receive(|| {
        trace.collect();
        is_orphaned().map_or_else(|| limits.check(), Err)
    })?;
    let FromCopy::Finished { failure, has_refusals, output } = finished else {
        return Err("unexpected message").context("run the steps");
    };
    let used = trace.finish(&scratch);
    let mut result =
        DrillResult { output: used.new_log_lines() + &output, has_refusals, ..Default::default() };
    result.footprint = used.footprint();
    if let Some(store) = &request.plan.image_store {
        result.footprint.read.push(store.image_index());
        result.footprint.written.push(store.root.clone());
        result.footprint.image_layers = crate::image_layers::find_layer_dirs(store, &request.plan.steps);
    }
    if !request.plan.is_owner {
        result.footprint.listeners = listeners::list_own(&copy.proc_dir, &request);
    }
    if failure.is_some() || request.plan.is_control {
        result.digests = used.digests();
    }
    Ok(with_state_of_node(DrillResult { failure, ..result }, began))
}

fn with_state_of_node(mut result: DrillResult, began: (i64, i64)) -> DrillResult {
    let mut scan = Scan::default();
    result.hidden_obstacle = scan.hidden_obstacle(&result.footprint);
    result.footprint.image_stamp = crate::stamp_layers(&result.footprint.image_layers);
    let stamp = scan.stamp(&result.footprint);
    // A file that changed during the drill may have been read before the change, so the next scan must differ.
    let is_outdated = scan.has_changed_within(&result.footprint, [began, file_time()]);
    result.footprint.stamp = if is_outdated { !stamp } else { stamp };
    result
}

/// Damage that keeps systemd from starting, such as a broken library, must not hide the damage to the service.
fn exit_as_failure() -> FromCopy {
    let reason = "the init process of the copy has exited".to_owned();
    let failure = Some(DrillFailure { step: 0, reason, is_timeout: false });
    FromCopy::Finished { failure, has_refusals: false, output: String::new() }
}

/// The clock of file timestamps.
fn file_time() -> (i64, i64) {
    let now = clock_gettime(ClockId::RealtimeCoarse);
    (now.tv_sec, now.tv_nsec)
}

impl CopyProcess {
    fn start() -> Result<Self, DrillError> {
        let ((started, outcome), (sender, messages)) = (mpsc::channel(), mpsc::channel());
        // A thread whose children are in another PID namespace cannot create threads. It must also outlive the child,
        // because the signal on a parent's death refers to the thread.
        std::thread::spawn(move || {
            let child = unshare(CloneFlags::CLONE_NEWPID)
                .context("create a PID namespace")
                .and_then(|()| Role::Copy.command().stdout(Stdio::piped()).spawn().context("start the copy"));
            let Ok(mut child) = child.map_err(|error| started.send(Err(error))) else { return };
            let _ = started.send(Ok((child.id(), child.stdin.take())));
            let lines = child.stdout.take().into_iter().flat_map(|output| BufReader::new(output).lines());
            let decoded = lines.map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok());
            decoded.for_each(|message| drop(sender.send(message)));
        });
        let (pid, input) = outcome.recv().context("start the copy")??;
        let input = input.ok_or("it has no input").context("start the copy")?;
        Ok(Self { proc_dir: Path::new("/proc").join(pid.to_string()), input, messages })
    }

    /// Waits for a message. `poll` runs periodically and once more at the end, and its error takes precedence.
    fn receive(&self, mut poll: impl FnMut() -> Result<(), DrillError>) -> Result<FromCopy, DrillError> {
        loop {
            let received = self.messages.recv_timeout(POLL_INTERVAL);
            poll()?;
            match received {
                Ok(FromCopy::Failed(error)) => return Err(error),
                Ok(message) => return Ok(message),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(exit_as_failure()),
            }
        }
    }
}
