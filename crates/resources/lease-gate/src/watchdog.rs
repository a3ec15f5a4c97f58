//! The watchdog: a gate of last resort that resets the whole machine.
//!
//! A watchdog is a timer, in hardware or in the kernel (`softdog`), that resets the machine unless it is fed in time.
//! The reset stops effects that no packet gate covers, such as a process writing to a shared disk. Like a gate, the
//! watchdog has a deadline T: the feeding thread checks the clock before each feed, and stops feeding after T.
//!
//! With the watchdog timeout W and its granularity δ, the worst case is:
//!
//! ```text
//!   clock check             deadline (T)                                         machine resets
//!   ──┬───────────────────────┬──────────────┬──────────────────┬──────────────────┬──▶
//!     │ "is now < T?"         │              │ feed, after      │ kill, which also │
//!     └──── at most W + δ ────┼──────────────┘ a stall          │ feeds the device │
//!                             └──────────────── at most 3 (W + δ) ─────────────────┘
//! ```
//!
//! If the thread stalls for more than W + δ between the check and the feed, the machine resets during the stall. The
//! last feed therefore happens before T + W + δ. The kernel feeds the device once more when it is closed without the
//! magic character, as by a kill, and that happens less than W + δ later. So the machine resets before T + 3 (W + δ).
//!
//! **The timer keeps running if the process is killed.** This is intended. Disarming requires a "magic close": writing
//! `V` just before closing the device. A driver without magic close disarms on every close, and is rejected. So is a
//! driver that cannot be disarmed (`nowayout`), which would reset the machine after every graceful daemon shutdown. If
//! sysfs does not show that setting, it is detected when disarming fails, and a holder process then feeds the device.
//!
//! A dedicated thread feeds the watchdog, so that no lock or other work in the process can delay it. `device.rs` is the
//! kernel interface. A separate process keeps the device open after this process has exited (`holder.rs`).

mod device;
mod holder;
mod search;

pub use holder::run_holder_if_requested;

use device::Device;
use holder::HolderProcess;
use nonpoison::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

/// Name and identity of the driver for the watchdog in Intel chipsets, which QEMU emulates in every q35 machine.
const TCO_DRIVER: &str = "iTCO_wdt";

/// A watchdog could not be armed, fed or disarmed.
#[derive(Debug, thiserror::Error)]
pub enum WatchdogError {
    /// The device does not exist.
    #[error(
        "there is no watchdog at {}; load this machine's watchdog driver (`wdctl` lists the devices), or run \
         `modprobe softdog`",
        path.display()
    )]
    Missing {
        /// The expected path of the device.
        path: PathBuf,
    },
    /// Another program has the device open.
    #[error(
        "{} is in use by another program; identify it with `fuser -v {}` (for systemd, see RuntimeWatchdogSec= in \
         /etc/systemd/system.conf) and stop it, or configure another watchdog for Steadfast",
        path.display(), path.display()
    )]
    Busy {
        /// Path of the device.
        path: PathBuf,
    },
    /// The device cannot be disarmed once it is armed.
    #[error(
        "{} cannot be disarmed once it is armed (nowayout), so a graceful shutdown of the daemon would reset this \
         node; load its driver with `nowayout=0`",
        path.display()
    )]
    NoWayOut {
        /// Path of the device.
        path: PathBuf,
    },
    /// The device would be disarmed if the feeding process were killed.
    #[error(
        "{} ({identity}) does not support magic close and is disarmed whenever it is closed, so it would not reset \
         this node if the daemon were killed; use another watchdog, such as softdog",
        path.display()
    )]
    NoMagicClose {
        /// Path of the device.
        path: PathBuf,
        /// The identity that the driver reports.
        identity: String,
    },
    /// The search found only a watchdog that may never reset this virtual machine.
    #[error(
        "{} is an emulated chipset watchdog (iTCO_wdt), which may never reset this virtual machine; add an \
         i6300esb watchdog to the virtual machine, or run `modprobe softdog`",
        path.display()
    )]
    EmulatedTco {
        /// Path of the device.
        path: PathBuf,
    },
    /// The device does not support the requested timeout.
    #[error(
        "{} ({identity}) does not support a timeout of {} s{}; set `watchdog_timeout` in steadfast.toml to a \
         supported value (see `wdctl`)",
        path.display(), requested.as_secs(),
        instead.map_or_else(String::new, |span| format!(", only {} s", span.as_secs()))
    )]
    Timeout {
        /// Path of the device.
        path: PathBuf,
        /// The identity that the driver reports.
        identity: String,
        /// The requested timeout.
        requested: Duration,
        /// The timeout that the device reported instead, if it could be read.
        instead: Option<Duration>,
    },
    /// A system call failed.
    #[error("cannot {what}: {source}; see `dmesg | tail` for details")]
    System {
        /// The failed action and its object, phrased to follow "cannot".
        what: String,
        /// The system error.
        #[source]
        source: std::io::Error,
    },
}

/// An armed watchdog. Dropping it stops the feeding but does not disarm the device.
#[derive(Debug)]
pub struct Watchdog {
    identity: String,
    disarm: Sender<()>,
    feed_error: Arc<Mutex<Option<String>>>,
    thread: JoinHandle<Result<(), WatchdogError>>,
}

impl Watchdog {
    /// Arms the watchdog, or takes over one that a killed process left armed. It is then fed every `feed_interval`
    /// until the deadline in `deadline_boot_ns` (see [`crate::boot_now_ns`]), which the caller may change at any time.
    ///
    /// # Errors
    /// [`WatchdogError`]. The device is then disarmed, unless it was in use or disarming also fails.
    pub fn arm(
        path: &Path,
        timeout: Duration,
        feed_interval: Duration,
        deadline_boot_ns: Arc<AtomicU64>,
    ) -> Result<Self, WatchdogError> {
        let device = match Device::arm(path, timeout) {
            // A previous daemon was killed, and its holder process still has the device open.
            Err(WatchdogError::Busy { .. }) if holder::kill_stale_holder(path) => {
                holder::open_when_released(|| Device::arm(path, timeout))
            }
            armed => armed,
        }?;
        let identity = device.identity().to_owned();
        let holder_process = match device.clone_file().and_then(HolderProcess::start) {
            Ok(holder_process) => holder_process,
            Err(source) => {
                // Report the original error, not a failure to disarm.
                let _ = device.disarm();
                let what = "start the process that keeps the watchdog open".to_owned();
                return Err(WatchdogError::System { what, source });
            }
        };
        let (disarm, disarmed) = mpsc::channel();
        let feed_error = Arc::new(Mutex::default());
        let shared_feed_error = feed_error.clone();
        let thread = std::thread::Builder::new()
            .name("watchdog".to_owned())
            .spawn(move || {
                // The watchdog is also fed without real-time priority.
                let _ = scheduling::make_real_time();
                let disarmed =
                    run_feed_loop(device, feed_interval, &deadline_boot_ns, &disarmed, &shared_feed_error)?;
                if disarmed {
                    holder_process.kill();
                }
                Ok(())
            })
            .map_err(|source| WatchdogError::System {
                what: "start the watchdog thread".to_owned(),
                source,
            })?;
        Ok(Self { identity, disarm, feed_error, thread })
    }

    /// The identity that the driver reports.
    pub fn identity(&self) -> &str {
        &self.identity
    }

    /// Whether this is the Intel TCO watchdog of a virtual machine. QEMU resets the guest at the timer's second expiry,
    /// that is, after twice the timeout. Machine types up to 7.2 do not reset by default, which a guest cannot detect.
    pub fn is_emulated_tco(&self) -> bool {
        self.identity == TCO_DRIVER && crate::is_guest()
    }

    /// The error of the most recent feed, if it failed. The thread keeps trying.
    pub fn last_feed_error(&self) -> Option<String> {
        self.feed_error.lock().clone()
    }

    /// Disarms the watchdog. Call this only when nothing depends on it any more.
    ///
    /// # Errors
    /// If the magic character cannot be written. The watchdog then resets the machine.
    pub fn disarm(self) -> Result<(), WatchdogError> {
        // If the thread has already exited, `join` returns its result.
        let _ = self.disarm.send(());
        self.thread.join().unwrap_or_else(|_| {
            let source = std::io::Error::other("the watchdog thread panicked");
            Err(WatchdogError::System { what: "disarm the watchdog".to_owned(), source })
        })
    }
}

/// Feeds the device while the deadline is in the future. Returns `true` after disarming it on request, or `false`,
/// leaving it armed, when the [`Watchdog`] is dropped.
fn run_feed_loop(
    device: Device,
    feed_interval: Duration,
    deadline_boot_ns: &AtomicU64,
    disarm: &Receiver<()>,
    feed_error: &Mutex<Option<String>>,
) -> Result<bool, WatchdogError> {
    loop {
        if crate::boot_now_ns() < deadline_boot_ns.load(Ordering::SeqCst) {
            let failed = device.feed().err().map(|error| error.to_string());
            *feed_error.lock() = failed;
        }
        match disarm.recv_timeout(feed_interval) {
            Ok(()) => return device.disarm().map(|()| true),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(false),
        }
    }
}
