//! Limits the share of the time for which a busy process has real-time priority.
//!
//! Real-time threads that keep all CPUs busy stop every other program, including the cluster's own services. The
//! kernel's limit lets those run only once per second. A busy process therefore has normal priority for the first
//! [`PAUSE`] of every [`PERIOD`]. Its threads continue to run if a CPU is free, and lose at most [`PAUSE`] at a time.

#![allow(unsafe_code, reason = "the standard library has no interface to these clocks")]

use crate::policy::{Policy, ThreadId};
use crate::threads;
use std::io;
use std::time::Duration;

/// Periods begin at multiples of this time on the monotonic clock, so a daemon and its monitors pause together.
const PERIOD: Duration = Duration::from_millis(50);

const PAUSE: Duration = Duration::from_millis(10);

/// A process is busy if it uses this much CPU time within a [`PERIOD`].
const BUSY_CPU_TIME: Duration = Duration::from_millis(10);

/// The number of periods for which a process counts as busy. It may wait for a CPU during some of them, and would
/// otherwise take the time that the other processes give up.
const THROTTLED_PERIODS: u32 = 20;

/// Starts the thread that throttles the real-time threads of this process. It wakes up only when the process has used
/// CPU time, and ends at once if the kernel denies real-time priority.
pub fn start_throttle() -> io::Result<()> {
    std::thread::Builder::new().name("throttle".to_owned()).spawn(throttle).map(drop)
}

fn throttle() -> io::Result<()> {
    // This thread is not registered, so it keeps its priority during a pause.
    ThreadId::current().set_policy(Policy::Throttle)?;
    loop {
        let start = monotonic_time();
        wait_for_cpu_time(BUSY_CPU_TIME)?;
        if monotonic_time().saturating_sub(start) > PERIOD {
            continue;
        }
        for _ in 0..THROTTLED_PERIODS {
            std::thread::sleep(time_until_next_period(monotonic_time()));
            threads::suspend_real_time_during(|| std::thread::sleep(PAUSE));
        }
    }
}

fn time_until_next_period(now: Duration) -> Duration {
    PERIOD.saturating_sub(Duration::from_nanos_u128(now.as_nanos() % PERIOD.as_nanos()))
}

fn monotonic_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only `time`, which outlives it. This clock always exists.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
    Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}

/// Waits until the threads of this process have together used `time`, which must be less than a second.
fn wait_for_cpu_time(time: Duration) -> io::Result<()> {
    let time = libc::timespec { tv_sec: 0, tv_nsec: time.subsec_nanos().into() };
    // SAFETY: the call reads only `time`, which outlives it. The last argument may be null.
    let error = unsafe {
        libc::clock_nanosleep(libc::CLOCK_PROCESS_CPUTIME_ID, 0, &raw const time, std::ptr::null_mut())
    };
    // A signal at most causes unnecessary pauses.
    if error == 0 || error == libc::EINTR { Ok(()) } else { Err(io::Error::from_raw_os_error(error)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::is_permitted;
    use std::time::Instant;

    #[test]
    fn periods_begin_at_the_same_time_in_every_process() {
        for now in [1_000_001, 1_000_020, 1_000_049].map(Duration::from_millis) {
            assert_eq!(now + time_until_next_period(now), Duration::from_millis(1_000_050));
        }
    }

    /// The throttle cannot be stopped and would affect other tests, so this one runs in a process of its own.
    #[test]
    #[ignore = "cargo xtask test"]
    fn busy_thread_repeatedly_loses_and_regains_its_priority() {
        const NAME: &str = "throttle::tests::busy_thread_repeatedly_loses_and_regains_its_priority";
        const IN_CHILD: &str = "STEADFAST_TEST_THROTTLE";
        if !is_permitted(NAME) {
            return;
        }
        if std::env::var_os(IN_CHILD).is_none() {
            let mut child = std::process::Command::new(std::env::current_exe().unwrap());
            let output = child.args(["--ignored", "--exact", NAME]).env(IN_CHILD, "1").output().unwrap();
            let output = String::from_utf8(output.stdout).unwrap();
            assert!(output.contains(" 1 passed"), "{output}");
            return;
        }
        start_throttle().unwrap();
        crate::make_real_time().unwrap();
        // The loop itself is the load. A second thread observes it, because it may get no CPU time during a pause.
        let busy = ThreadId::current();
        let observer = std::thread::spawn(move || {
            ThreadId::current().set_policy(Policy::Throttle).unwrap();
            let deadline = Instant::now() + Duration::from_secs(60);
            for expected in [Policy::Normal, Policy::RealTime].repeat(3) {
                while busy.policy() != expected {
                    assert!(Instant::now() < deadline, "the policy did not become {expected:?}");
                    std::thread::sleep(Duration::from_millis(1));
                }
            }
        });
        while !observer.is_finished() {
            assert!(crate::is_real_time());
        }
        observer.join().unwrap();
    }
}
