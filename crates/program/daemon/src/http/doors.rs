//! Limits the number of unauthenticated connections, and decides which connection to evict.
//!
//! Any client can open connections and send nothing. Unauthenticated connections therefore share a pool of fixed size,
//! and the oldest is closed when the pool overflows. Connections from member addresses have a separate pool, which
//! clients at other addresses cannot fill. A connection that has authenticated as a member leaves the pools, so that
//! not even a program on a member's host can evict it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::task::AbortHandle;

/// The pool size for unauthenticated connections: joining nodes, remote administrators and unknown clients.
pub const MOST_STRANGERS: usize = 256;

/// The pool size for connections from member addresses that have not authenticated yet. It allows a few connections
/// for each of several hundred nodes that reconnect at the same time.
pub const MOST_FROM_MEMBERS: usize = 2_048;

/// The pool size for callers with a valid credential or session. Additional ones stay in the unauthenticated pool.
const MOST_USERS: usize = 1_024;

/// The connections in one pool by slot number, oldest first. The task is `None` until it has been registered.
type Room = BTreeMap<u64, Option<AbortHandle>>;

#[derive(Default)]
struct Inside {
    next: u64,
    strangers: Room,
    from_members: Room,
    users: Room,
}

/// Tracks open connections and evicts the oldest when a pool overflows.
#[derive(Clone, Default)]
pub struct Doors(Arc<Mutex<Inside>>);

/// A connection's slot in a pool. Dropping it releases the slot.
pub struct Place {
    doors: Doors,
    number: u64,
}

impl Doors {
    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Allocates a slot. `from_member` is true if the connection comes from a member's address.
    #[must_use]
    pub fn place(&self, from_member: bool) -> Place {
        let mut pools = self.inside();
        pools.next += 1;
        let number = pools.next;
        let pool = if from_member { &mut pools.from_members } else { &mut pools.strangers };
        pool.insert(number, None);
        Place { doors: self.clone(), number }
    }

    /// Registers the task that serves a slot. Returns whether the oldest connection was evicted to make room.
    pub fn seat(&self, number: u64, task: AbortHandle) -> bool {
        let pools = &mut *self.inside();
        let limits = [(&mut pools.strangers, MOST_STRANGERS), (&mut pools.from_members, MOST_FROM_MEMBERS)];
        for (pool, capacity) in limits {
            // The connection may already have closed or authenticated.
            let Some(entry) = pool.get_mut(&number) else { continue };
            *entry = Some(task);
            if pool.len() <= capacity {
                return false;
            }
            if let Some((_, Some(oldest))) = pool.pop_first() {
                oldest.abort();
            }
            return true;
        }
        false
    }
}

impl Place {
    /// Returns the slot number, for [`ConnectionLimiter::register_task`].
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Removes the connection from all pools, so that it cannot be evicted. Used for authenticated members.
    pub fn is_a_member_s(&self) {
        let mut pools = self.doors.inside();
        pools.strangers.remove(&self.number);
        pools.from_members.remove(&self.number);
        pools.users.remove(&self.number);
    }

    /// Moves the connection to the pool for authenticated users, where unauthenticated clients cannot evict it.
    pub fn move_to_users(&self) {
        let mut pools = self.doors.inside();
        if pools.users.len() < MOST_USERS
            && let Some(task) = pools.strangers.remove(&self.number)
        {
            pools.users.insert(self.number, task);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.is_a_member_s();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinHandle;

    /// Opens a connection that never closes. If `is_authenticated`, it is marked as a member's connection.
    fn sit(limiter: &Doors, from_member: bool, is_authenticated: bool) -> JoinHandle<()> {
        let slot = limiter.place(from_member);
        let number = slot.number();
        if is_authenticated {
            slot.is_a_member_s();
        }
        let task = tokio::spawn(async move {
            let _slot = slot;
            std::future::pending::<()>().await;
        });
        limiter.seat(number, task.abort_handle());
        task
    }

    #[tokio::test]
    async fn the_oldest_stranger_leaves_and_members_stay() {
        let limiter = Doors::default();
        let member = sit(&limiter, true, false);
        let first = sit(&limiter, false, false);
        let rest: Vec<_> = (0..MOST_STRANGERS).map(|_| sit(&limiter, false, false)).collect();
        assert!(first.await.unwrap_err().is_cancelled());
        assert!(rest.iter().all(|task| !task.is_finished()) && !member.is_finished());
    }

    #[tokio::test]
    async fn strangers_do_not_crowd_out_a_user() {
        let limiter = Doors::default();
        let (slot, user) = (limiter.place(false), tokio::spawn(std::future::pending::<()>()));
        limiter.seat(slot.number(), user.abort_handle());
        slot.move_to_users();
        let mut unauthenticated: Vec<_> = (0..=MOST_STRANGERS).map(|_| sit(&limiter, false, false)).collect();
        assert!(unauthenticated.remove(0).await.unwrap_err().is_cancelled() && !user.is_finished());
    }

    #[tokio::test]
    async fn who_has_proven_to_be_a_member_is_not_crowded_out_from_its_own_address_either() {
        let limiter = Doors::default();
        let member = sit(&limiter, true, true);
        let first = sit(&limiter, true, false);
        let rest: Vec<_> = (0..MOST_FROM_MEMBERS).map(|_| sit(&limiter, true, false)).collect();
        assert!(first.await.unwrap_err().is_cancelled());
        assert!(rest.iter().all(|task| !task.is_finished()) && !member.is_finished());
    }
}
