//! Real-time scheduling for latency-critical threads, and the functions that start tasks on them.
//!
//! A daemon that gets no CPU time for a second loses its lease, and its node loses its services. The threads that
//! handle heartbeats, consensus, leases and gates, and the threads of the resource monitors, therefore run under
//! `SCHED_RR` and preempt all normal (`SCHED_OTHER`) threads.
//!
//! * Every thread of a runtime is real-time ([`make_real_time`] is its `on_thread_start` hook). This avoids priority
//!   inversion, where a real-time thread waits for a lock held by a normal thread that gets no CPU time.
//! * Long computations run at normal priority through [`run_at_normal_priority`]. They must not hold a lock that a
//!   real-time thread takes.
//! * Threads and processes started by a real-time thread get normal priority (`SCHED_RESET_ON_FORK`), so agents and
//!   services never inherit real-time priority.
//! * A busy process regularly gives up its priority for a moment ([`start_throttle`]), so that services keep running.
//!
//! It is not fatal if the kernel denies real-time scheduling: everything still works unless the machine is overloaded.

mod heap;
mod policy;
mod spawn;
mod threads;
mod throttle;

pub use heap::release_free_memory;
pub use spawn::{BoxedTask, spawn, spawn_blocking};
pub use throttle::start_throttle;

use policy::Policy;
use std::io;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;

/// Gives the calling thread real-time priority.
///
/// Fails without `CAP_SYS_NICE`, or if the thread's cgroup has no real-time budget. The thread's policy is then
/// unchanged.
pub fn make_real_time() -> io::Result<()> {
    threads::request(Policy::RealTime)
}

/// Gives the calling thread a real-time priority lower than that of [`make_real_time`]. Intended for work that the
/// cluster waits for, but that is less urgent than heartbeats.
///
/// # Errors
/// As [`make_real_time`].
pub fn make_low_real_time() -> io::Result<()> {
    threads::request(Policy::LowRealTime)
}

/// Whether the calling thread has a real-time priority, apart from the pauses of [`start_throttle`].
pub fn is_real_time() -> bool {
    threads::requested() != Policy::Normal
}

/// Runs a long computation on a blocking thread, which has normal priority until the computation returns.
pub fn run_at_normal_priority<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    run_with_policy(Policy::Normal, work)
}

/// Runs `work` on a blocking thread at the priority of [`make_low_real_time`], if the thread is real-time. Intended for
/// work such as planning, which the cluster waits for but which is less urgent than heartbeats.
pub fn run_at_low_real_time<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    run_with_policy(Policy::LowRealTime, work)
}

/// As [`run_at_low_real_time`], for work that borrows from its task. The other tasks move to another thread meanwhile.
pub fn run_in_place_at_low_real_time(work: &mut dyn FnMut()) {
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        tokio::task::block_in_place(|| {
            let _lowered = LoweredPriorityGuard::new(Policy::LowRealTime);
            work();
        });
    } else {
        work();
    }
}

fn run_with_policy<T: Send + 'static>(
    policy: Policy,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_blocking(move || {
        let _lowered = LoweredPriorityGuard::new(policy);
        work()
    })
}

/// Lowers the priority of the calling thread, and restores it on drop, including during a panic.
struct LoweredPriorityGuard {
    was_real_time: bool,
}

impl LoweredPriorityGuard {
    fn new(policy: Policy) -> Self {
        let was_real_time = is_real_time();
        // Lowering the priority requires no privileges.
        let is_lowered = was_real_time && threads::request(policy).is_ok();
        Self { was_real_time: is_lowered }
    }
}

impl Drop for LoweredPriorityGuard {
    fn drop(&mut self) {
        if self.was_real_time {
            // Fails only if the process has lost the privilege in the meantime.
            let _ = make_real_time();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::ThreadId;

    /// Asks the kernel, unlike the function of the same name in the parent module.
    fn is_real_time() -> bool {
        ThreadId::current().policy() != Policy::Normal
    }

    /// Whether this process may use real-time scheduling. If not, records the test as skipped.
    pub(crate) fn is_permitted(test: &str) -> bool {
        let is_permitted = std::thread::spawn(|| make_real_time().is_ok()).join().unwrap();
        if !is_permitted {
            lab::machine_lacks(test, "permission for real-time scheduling");
        }
        is_permitted
    }

    #[test]
    #[ignore = "cargo xtask test"]
    fn children_of_real_time_thread_have_normal_priority() {
        if !is_permitted("children_of_real_time_thread_have_normal_priority") {
            return;
        }
        let (own, threads, program) = std::thread::spawn(|| {
            let _ = make_real_time();
            let thread = std::thread::spawn(is_real_time).join().unwrap();
            // Field 41 is the scheduling policy. Splitting at spaces is safe: the command name (field 2) has none.
            let stat = std::process::Command::new("cat").arg("/proc/self/stat").output().unwrap().stdout;
            let stat = String::from_utf8(stat).unwrap();
            (is_real_time(), thread, stat.split(' ').nth(40).unwrap().to_owned())
        })
        .join()
        .unwrap();
        assert!(own);
        assert!(!threads);
        assert_eq!(program, "0");
    }

    #[test]
    #[ignore = "cargo xtask test"]
    fn priority_is_lowered_for_long_work_and_restored() {
        if !is_permitted("priority_is_lowered_for_long_work_and_restored") {
            return;
        }
        let start = || {
            let _ = make_real_time();
        };
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.max_blocking_threads(1).on_thread_start(start).build().unwrap();
        let (work, failed, after) = runtime.block_on(async {
            let work = run_at_normal_priority(is_real_time).await.unwrap();
            let failed = run_at_normal_priority(|| panic!("intentional panic")).await.is_err();
            (work, failed, tokio::task::spawn_blocking(is_real_time).await.unwrap())
        });
        assert!(!work && failed);
        assert!(after);
    }

    #[test]
    fn other_tasks_of_a_single_worker_run_during_work_in_place() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let task = runtime.spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            spawn(async move { sender.send(()) });
            run_in_place_at_low_real_time(&mut || {
                receiver.recv_timeout(std::time::Duration::from_secs(60)).unwrap();
            });
        });
        runtime.block_on(task).unwrap();
    }
}
