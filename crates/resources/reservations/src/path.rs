//! The paths to a disk: the commands that one path carries, and reading through whichever path responds.

use crate::error::ReservationError;
use crate::key::Key;
use crate::protocol::{Registrations, ReservationHolder};
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::{MutexGuard, mpsc};
use std::time::Duration;

/// A command that changes the registrations or the reservation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    /// Registers the path. This is the only command that a disk accepts from a node that has been preempted.
    Register(Key),
    /// Changes the key of a path that is registered with `old`.
    Replace {
        old: Key,
        new: Key,
    },
    /// Removes the path's registration, and with it a reservation that the path holds.
    Unregister(Key),
    Reserve(Key),
    Release(ReservationHolder),
    /// Removes all registrations with the key `other`, aborts their commands, and takes over their reservation.
    Preempt {
        own: Key,
        other: Key,
    },
}

impl Command {
    /// The name in the SCSI standard.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Register(_) => "REGISTER AND IGNORE EXISTING KEY",
            Self::Replace { .. } | Self::Unregister(_) => "REGISTER",
            Self::Reserve(_) => "RESERVE",
            Self::Release(_) => "RELEASE",
            Self::Preempt { .. } => "PREEMPT AND ABORT",
        }
    }
}

/// The response to a [`Command`] that is not an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    Good,
    /// The path is not registered, or not with this key; or another node was faster.
    Conflict,
}

/// One path to a disk.
pub(crate) trait DiskPath: Debug + Send + Sync {
    /// Identifies the path. A path that is removed and added again may have another ID.
    fn id(&self) -> &Path;

    fn registrations(&self) -> Result<Registrations, ReservationError>;

    /// Sends a command. After [`ReservationError::System`], the disk may still execute it.
    fn send(&self, command: Command) -> Result<Reply, ReservationError>;
}

/// The wait for a response before the next path is tried as well. A vote on a disk witness has 90 ms in total.
const NEXT_PATH_DELAY: Duration = Duration::from_millis(20);

/// The number of outstanding reads on each path. A path that has just failed keeps its reads for several seconds.
static OUTSTANDING: Mutex<BTreeMap<PathBuf, usize>> = Mutex::new(BTreeMap::new());

fn outstanding() -> MutexGuard<'static, BTreeMap<PathBuf, usize>> {
    OUTSTANDING.lock()
}

/// Counts as an outstanding read until it is dropped.
struct OutstandingRead(PathBuf);

impl OutstandingRead {
    fn new(id: &Path) -> Self {
        *outstanding().entry(id.to_owned()).or_default() += 1;
        Self(id.to_owned())
    }
}

impl Drop for OutstandingRead {
    fn drop(&mut self) {
        outstanding().retain(|id, count| {
            *count -= usize::from(*id == self.0);
            *count > 0
        });
    }
}

/// Runs `read` with the index of one path after another, without waiting for those that do not respond. Returns the first
/// success with its index, or else the last error; `None` if there is no path. `read` must not change the disk.
pub(crate) fn first_response<T: Send + 'static, E: Send + 'static>(
    ids: &[&Path],
    read: impl Fn(usize) -> Result<T, E> + Clone + Send + 'static,
) -> Option<Result<(usize, T), E>> {
    if ids.len() == 1 {
        return Some(read(0).map(|value| (0, value)));
    }
    let mut order: Vec<usize> = (0..ids.len()).collect();
    order.sort_by_cached_key(|index| outstanding().get(ids[*index]).copied());
    let (sender, responses) = mpsc::channel();
    let mut last = None;
    for index in order {
        let (sender, read_there, counted) = (sender.clone(), read.clone(), OutstandingRead::new(ids[index]));
        let spawned = std::thread::Builder::new().name("disk-path".to_owned()).spawn(move || {
            let response = read_there(index).map(|value| (index, value));
            drop(counted);
            let _ = sender.send(response);
        });
        let response = match spawned {
            Ok(_) => responses.recv_timeout(NEXT_PATH_DELAY).ok(),
            Err(_) => Some(read(index).map(|value| (index, value))),
        };
        last = response.or(last);
        if matches!(last, Some(Ok(_))) {
            return last;
        }
    }
    drop(sender);
    for response in responses {
        if response.is_ok() {
            return Some(response);
        }
        last = Some(response);
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn hung_path_does_not_block_a_read() {
        let ids = ["hung", "failed", "working"].map(Path::new);
        let transport = Arc::new(Mutex::new(()));
        let blocked = transport.lock();
        let shared = transport.clone();
        let read = move |index| match index {
            0 => Err(format!("{:?}", *shared.lock())),
            1 => Err("failed".to_owned()),
            _ => Ok("data"),
        };
        assert_eq!(first_response(&ids, read), Some(Ok((2, "data"))));
        assert_eq!(outstanding().get(ids[0]), Some(&1), "the next read tries this path last");
        drop(blocked);
    }

    #[test]
    fn error_is_returned_if_no_path_responds() {
        let read = |_| Err::<(), _>("failed");
        assert_eq!(first_response(&["a", "b"].map(Path::new), read), Some(Err("failed")));
        assert_eq!(first_response(&[], read), None);
    }
}
