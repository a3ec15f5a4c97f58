//! Limits the number of unauthenticated connections, and decides which connection to evict.
//!
//! Any client can open connections and send nothing. Unauthenticated connections therefore share a pool of fixed size,
//! and the oldest is closed when the pool overflows. Connections from member addresses have a separate pool, which
//! clients at other addresses cannot fill. A connection that has authenticated as a member leaves the pools, so that
//! not even a program on a member's host can evict it.

use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use tokio::task::AbortHandle;

/// The pool size for unauthenticated connections: joining nodes, remote administrators and unknown clients.
pub const UNAUTHENTICATED_MAX: usize = 256;

/// The pool size for connections from member addresses that have not authenticated yet. It allows a few connections
/// for each of several hundred nodes that reconnect at the same time.
pub const FROM_MEMBERS_MAX: usize = 2_048;

/// The pool size for callers with a valid credential or session. Additional ones stay in the unauthenticated pool.
const USERS_MAX: usize = 1_024;

/// The connections in one pool by slot number, oldest first. The task is `None` until it has been registered.
type Pool = BTreeMap<u64, Option<AbortHandle>>;

#[derive(Default)]
struct Pools {
    last_number: u64,
    unauthenticated: Pool,
    from_members: Pool,
    users: Pool,
}

/// Tracks open connections and evicts the oldest when a pool overflows.
#[derive(Clone, Default)]
pub struct ConnectionLimiter(Arc<Mutex<Pools>>);

/// A connection's slot in a pool. Dropping it releases the slot.
pub struct ConnectionSlot {
    limiter: ConnectionLimiter,
    number: u64,
}

impl ConnectionLimiter {
    fn lock_pools(&self) -> MutexGuard<'_, Pools> {
        self.0.lock()
    }

    /// Allocates a slot. `from_member` is true if the connection comes from a member's address.
    pub fn allocate_slot(&self, from_member: bool) -> ConnectionSlot {
        let mut pools = self.lock_pools();
        pools.last_number += 1;
        let number = pools.last_number;
        let pool = if from_member { &mut pools.from_members } else { &mut pools.unauthenticated };
        pool.insert(number, None);
        ConnectionSlot { limiter: self.clone(), number }
    }

    /// Registers the task that serves a slot. Returns whether the oldest connection was evicted to make room.
    pub fn register_task(&self, number: u64, task: AbortHandle) -> bool {
        let pools = &mut *self.lock_pools();
        let limits =
            [(&mut pools.unauthenticated, UNAUTHENTICATED_MAX), (&mut pools.from_members, FROM_MEMBERS_MAX)];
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

impl ConnectionSlot {
    /// Returns the slot number, for [`ConnectionLimiter::register_task`].
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Removes the connection from all pools, so that it cannot be evicted. Used for authenticated members.
    pub fn exempt_from_eviction(&self) {
        let mut pools = self.limiter.lock_pools();
        pools.unauthenticated.remove(&self.number);
        pools.from_members.remove(&self.number);
        pools.users.remove(&self.number);
    }

    /// Moves the connection to the pool for authenticated users, where unauthenticated clients cannot evict it.
    pub fn mark_authenticated_user(&self) {
        let mut pools = self.limiter.lock_pools();
        if pools.users.len() < USERS_MAX
            && let Some(task) = pools.unauthenticated.remove(&self.number)
        {
            pools.users.insert(self.number, task);
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.exempt_from_eviction();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinHandle;

    /// Opens a connection that never closes. If `is_authenticated`, it is marked as a member's connection.
    fn open_connection(
        limiter: &ConnectionLimiter,
        from_member: bool,
        is_authenticated: bool,
    ) -> JoinHandle<()> {
        let slot = limiter.allocate_slot(from_member);
        let number = slot.number();
        if is_authenticated {
            slot.exempt_from_eviction();
        }
        let task = scheduling::spawn(async move {
            let _slot = slot;
            std::future::pending::<()>().await;
        });
        limiter.register_task(number, task.abort_handle());
        task
    }

    #[tokio::test]
    async fn overflow_evicts_oldest_unauthenticated_connection() {
        let limiter = ConnectionLimiter::default();
        let member = open_connection(&limiter, true, false);
        let first = open_connection(&limiter, false, false);
        let rest: Vec<_> =
            (0..UNAUTHENTICATED_MAX).map(|_| open_connection(&limiter, false, false)).collect();
        assert!(first.await.unwrap_err().is_cancelled());
        assert!(rest.iter().all(|task| !task.is_finished()) && !member.is_finished());
    }

    #[tokio::test]
    async fn unauthenticated_connections_do_not_evict_user() {
        let limiter = ConnectionLimiter::default();
        let (slot, user) = (limiter.allocate_slot(false), scheduling::spawn(std::future::pending::<()>()));
        limiter.register_task(slot.number(), user.abort_handle());
        slot.mark_authenticated_user();
        let mut unauthenticated: Vec<_> =
            (0..=UNAUTHENTICATED_MAX).map(|_| open_connection(&limiter, false, false)).collect();
        assert!(unauthenticated.remove(0).await.unwrap_err().is_cancelled() && !user.is_finished());
    }

    #[tokio::test]
    async fn authenticated_member_is_not_evicted_by_connections_from_member_addresses() {
        let limiter = ConnectionLimiter::default();
        let member = open_connection(&limiter, true, true);
        let first = open_connection(&limiter, true, false);
        let rest: Vec<_> = (0..FROM_MEMBERS_MAX).map(|_| open_connection(&limiter, true, false)).collect();
        assert!(first.await.unwrap_err().is_cancelled());
        assert!(rest.iter().all(|task| !task.is_finished()) && !member.is_finished());
    }
}
