//! The policy that each thread of this process has requested, so that it can be suspended and restored.

use crate::policy::{Policy, ThreadId};
use std::cell::OnceCell;
use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The threads that have requested a policy. A thread removes itself before it exits, so every identifier is valid for
/// as long as the lock is held.
static THREADS: Mutex<Vec<Arc<Thread>>> = Mutex::new(Vec::new());

thread_local! {
    static CURRENT: OnceCell<Registration> = const { OnceCell::new() };
}

struct Thread {
    id: ThreadId,
    /// A [`Policy`]. Only the thread itself writes it, and then applies it. It is not protected by a
    /// lock, because a thread that lowers its priority would hold that lock at normal priority.
    requested: AtomicU8,
}

impl Thread {
    fn requested(&self) -> Policy {
        Policy::with_priority(self.requested.load(Ordering::SeqCst))
    }

    /// Applies the requested policy from another thread. Repeats that if the request has changed meanwhile.
    fn restore(&self) {
        loop {
            let policy = self.requested();
            // Fails only if the process has lost the privilege in the meantime.
            let _ = self.id.set_policy(policy);
            if self.requested() == policy {
                return;
            }
        }
    }
}

struct Registration(Arc<Thread>);

impl Registration {
    fn new() -> Self {
        let id = ThreadId::current();
        let thread = Arc::new(Thread { id, requested: AtomicU8::new(Policy::Normal as u8) });
        lock_threads().push(thread.clone());
        Self(thread)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        lock_threads().retain(|thread| thread.id != self.0.id);
    }
}

fn lock_threads() -> MutexGuard<'static, Vec<Arc<Thread>>> {
    THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sets the policy of the calling thread. If that fails, the policy is unchanged.
pub(crate) fn request(policy: Policy) -> io::Result<()> {
    // The first call takes the lock, which must not happen at normal priority.
    ThreadId::current().set_policy(policy)?;
    CURRENT.with(|current| {
        let Registration(thread) = current.get_or_init(Registration::new);
        thread.requested.store(policy as u8, Ordering::SeqCst);
        // A concurrent `restore` may have applied the previous request.
        thread.id.set_policy(policy)
    })
}

/// The policy that the calling thread has requested successfully.
pub(crate) fn requested() -> Policy {
    CURRENT.with(|current| current.get().map_or(Policy::Normal, |Registration(thread)| thread.requested()))
}

/// Gives all registered threads normal priority while `pause` runs.
pub(crate) fn suspend_real_time_during(pause: impl FnOnce()) {
    let threads = lock_threads();
    for thread in threads.iter() {
        // Lowering the priority requires no privileges.
        let _ = thread.id.set_policy(Policy::Normal);
    }
    pause();
    threads.iter().for_each(|thread| thread.restore());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::is_permitted;
    use std::sync::mpsc;

    #[test]
    #[ignore = "cargo xtask test"]
    fn suspension_ends_with_the_latest_request() {
        if !is_permitted("suspension_ends_with_the_latest_request") {
            return;
        }
        let (requests, received) = mpsc::channel();
        let (done, confirmations) = mpsc::channel();
        std::thread::spawn(move || {
            for policy in received {
                request(policy).unwrap();
                done.send(ThreadId::current()).unwrap();
            }
        });
        let set = |policy| {
            requests.send(policy).unwrap();
            confirmations.recv().unwrap()
        };
        let thread = set(Policy::RealTime);
        suspend_real_time_during(|| assert_eq!(thread.policy(), Policy::Normal));
        assert_eq!(thread.policy(), Policy::RealTime);
        for policy in [Policy::LowRealTime, Policy::Normal, Policy::RealTime] {
            suspend_real_time_during(|| assert_eq!(set(policy), thread));
            assert_eq!(thread.policy(), policy);
        }
    }

    #[test]
    fn exited_thread_is_no_longer_registered() {
        let register = || {
            request(Policy::Normal).unwrap();
            ThreadId::current()
        };
        let id = std::thread::spawn(register).join().unwrap();
        assert!(lock_threads().iter().all(|thread| thread.id != id));
    }
}
