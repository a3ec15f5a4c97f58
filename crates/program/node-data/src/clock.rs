//! Reads this machine's clocks and random number generator, to provide values for the crates that do no I/O.

use model::{Moment, Timestamp};
use ring::rand::{SecureRandom as _, SystemRandom};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Waits for one period. All periodic tasks use this function, so that their CPU wake-ups coincide.
pub use store::engine::next_tick;

/// Reads `CLOCK_BOOTTIME`, which is monotonic and, unlike `CLOCK_MONOTONIC`, advances during suspend.
pub fn moment() -> Moment {
    let now = clock_gettime(ClockId::Boottime);
    let secs = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u32::try_from(now.tv_nsec).unwrap_or(0);
    Moment(Duration::new(secs, nanos))
}

/// The wall clock. A clock set before 1970 reads as 1970.
pub fn wall() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_unix_ms(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Returns random bytes for IDs and secrets.
///
/// # Panics
/// If the kernel cannot provide random bytes. No secret can be generated then, and continuing with predictable keys
/// would be worse than stopping.
pub fn random<const N: usize>() -> [u8; N] {
    let mut out = [0; N];
    SystemRandom::new().fill(&mut out).expect("the kernel provides random bytes");
    out
}
