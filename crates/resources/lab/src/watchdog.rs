//! An emulated watchdog: a file that behaves like `/dev/watchdog` and resets its host on expiry.
//!
//! It fires as late as a device with one-second resolution may, which exposes code that relies on an earlier reset.
//! After it fires, the host is powered off. Call [`Host::kill`] before starting the host again; the file no longer
//! exists then.

use crate::fuse::FileHandler;
use crate::{Host, LabError};
use nonpoison::Mutex;
use rustix::io::Errno;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

/// The properties in which watchdog devices differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchdogModel {
    /// The longest supported timeout, in seconds.
    pub timeout_max_s: u32,
    /// If set, closing the device disarms it only after a `V` was written. Otherwise every close disarms it.
    pub magic_close: bool,
}

impl Default for WatchdogModel {
    fn default() -> Self {
        Self { timeout_max_s: 3_600, magic_close: true }
    }
}

/// A handle for inspecting the internal state of an emulated watchdog.
#[derive(Debug, Clone)]
pub struct Watchdog(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    model: WatchdogModel,
    timeout_s: u32,
    is_open: bool,
    /// Whether the last write contained the magic character `V`.
    magic: bool,
    /// The time of the last keepalive, or `None` while disarmed.
    last_keepalive: Option<Instant>,
    feedings: u64,
    has_fired: bool,
}

/// How late a device with one-second resolution may fire.
const EXPIRY_DELAY: Duration = Duration::from_millis(900);

/// `WDIOC_GETSUPPORT`, `WDIOC_KEEPALIVE`, `WDIOC_SETTIMEOUT`, `WDIOC_GETTIMEOUT`: as in linux/watchdog.h.
const WDIOC_GETSUPPORT: u32 = 0x8028_5700;
const WDIOC_KEEPALIVE: u32 = 0x8004_5705;
const WDIOC_SETTIMEOUT: u32 = 0xc004_5706;
const WDIOC_GETTIMEOUT: u32 = 0x8004_5707;

/// `WDIOF_KEEPALIVEPING` and `WDIOF_SETTIMEOUT`; `WDIOF_MAGICCLOSE`.
const OPTIONS: u32 = 0x8000 | 0x0080;
const MAGIC_CLOSE: u32 = 0x0100;

impl Host {
    /// Creates a watchdog at `path`, which exists until the host goes down.
    pub fn watchdog(&self, path: impl AsRef<Path>, model: WatchdogModel) -> Result<Watchdog, LabError> {
        let state = State {
            model,
            timeout_s: 60.min(model.timeout_max_s),
            is_open: false,
            magic: false,
            last_keepalive: None,
            feedings: 0,
            has_fired: false,
        };
        let watchdog = Watchdog(Arc::new(Mutex::new(state)));
        self.mount_fuse_file(path.as_ref(), watchdog.clone())?;
        let (watched, reset) = (Arc::downgrade(&watchdog.0), self.reset_action());
        std::thread::spawn(move || {
            while let Some(state) = watched.upgrade() {
                if Watchdog(state).check_expired() {
                    return reset();
                }
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        Ok(watchdog)
    }
}

impl Watchdog {
    /// Returns whether the watchdog will reset its host unless it is fed.
    pub fn is_armed(&self) -> bool {
        self.state().last_keepalive.is_some()
    }

    /// Returns whether the watchdog has reset its host.
    pub fn has_fired(&self) -> bool {
        self.state().has_fired
    }

    /// Returns the number of keepalives received.
    pub fn feedings(&self) -> u64 {
        self.state().feedings
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn check_expired(&self) -> bool {
        let mut state = self.state();
        let timeout = Duration::from_secs(state.timeout_s.into()) + EXPIRY_DELAY;
        state.has_fired = state.last_keepalive.is_some_and(|fed| fed.elapsed() > timeout);
        state.has_fired
    }
}

impl State {
    fn feed(&mut self) {
        self.last_keepalive = Some(Instant::now());
        self.feedings += 1;
    }
}

impl FileHandler for Watchdog {
    fn on_open(&self) -> Result<(), Errno> {
        let mut state = self.state();
        if state.is_open {
            return Err(Errno::BUSY);
        }
        (state.is_open, state.magic) = (true, false);
        state.feed();
        Ok(())
    }

    fn on_write(&self, data: &[u8]) {
        let mut state = self.state();
        state.magic = data.contains(&b'V');
        state.feed();
    }

    fn on_release(&self) {
        let mut state = self.state();
        state.is_open = false;
        if state.magic || !state.model.magic_close {
            state.last_keepalive = None;
        } else {
            // As in the kernel, closing without the magic character counts as one more keepalive.
            state.feed();
        }
    }

    fn on_unmount(&self) {
        self.state().last_keepalive = None;
    }

    fn on_ioctl(&self, request: u32, input: &[u8]) -> Result<Vec<u8>, Errno> {
        let mut state = self.state();
        match request {
            WDIOC_GETSUPPORT => {
                let options = OPTIONS | if state.model.magic_close { MAGIC_CLOSE } else { 0 };
                let mut response = [&options.to_ne_bytes()[..], &[0; 4], b"lab watchdog"].concat();
                response.resize(40, 0);
                Ok(response)
            }
            WDIOC_KEEPALIVE => {
                state.feed();
                Ok(0_u32.to_ne_bytes().to_vec())
            }
            WDIOC_SETTIMEOUT => {
                let requested =
                    input.first_chunk().map(|bytes| u32::from_ne_bytes(*bytes)).ok_or(Errno::INVAL)?;
                if !(1..=state.model.timeout_max_s).contains(&requested) {
                    return Err(Errno::INVAL);
                }
                state.timeout_s = requested;
                state.feed();
                Ok(requested.to_ne_bytes().to_vec())
            }
            WDIOC_GETTIMEOUT => Ok(state.timeout_s.to_ne_bytes().to_vec()),
            _ => Err(Errno::NOTTY),
        }
    }
}
