//! Offsets the wall clock of a host.
//!
//! Linux has one wall clock for all namespaces, so the offset is applied per process by preloading
//! Debian's `libfaketime` into the host's programs. Monotonic clocks are unaffected, as when an
//! administrator sets the time. This does not work for statically linked programs.

// needs-packages: libfaketime

use std::fs;
use std::path::{Path, PathBuf};

use crate::error::IoContext;
use crate::{Host, LabError};

/// The library reads this file on every clock read. It is on the host's disk, so it survives a restart.
const OFFSET_FILE: &str = "/etc/lab-clock-offset";

/// The thread-safe variant of the library.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

impl Host {
    /// Sets the wall clock ahead by `seconds` (back if negative). Programs started after the first call see
    /// every change, even while running. Programs started earlier see none.
    ///
    /// # Errors
    /// [`LabError::Missing`] if the library is not installed (a test reports that with [`crate::skip()`]).
    /// Also fails if the host is down.
    pub fn set_clock_offset(&self, seconds: i64) -> Result<(), LabError> {
        let library = find_library(Path::new("/usr/lib")).ok_or_else(|| LabError::Missing {
            program: LIBRARY.to_owned(),
            package: "libfaketime".to_owned(),
        })?;
        // Write and rename, so that no reader sees a partial number.
        let temp_path = format!("{OFFSET_FILE}.new");
        let what = || format!("set the clock of {}", self.name());
        self.within(|| {
            fs::write(&temp_path, format!("{seconds:+}\n")).with_context(what)?;
            fs::rename(&temp_path, OFFSET_FILE).with_context(what)
        })??;
        *self.clock.lock() = Some(library);
        Ok(())
    }

    /// Returns the environment variables that apply the clock offset to a program.
    pub(crate) fn clock_environment(&self) -> Vec<(&'static str, PathBuf)> {
        let library = self.clock.lock().clone();
        let Some(library) = library else { return Vec::new() };
        vec![
            ("LD_PRELOAD", library),
            ("FAKETIME_TIMESTAMP_FILE", OFFSET_FILE.into()),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        ]
    }
}

/// Searches the subdirectories of `lib`, because Debian installs the library in the multiarch directory.
fn find_library(lib: &Path) -> Option<PathBuf> {
    let dirs = fs::read_dir(lib).ok()?.flatten().map(|entry| entry.path());
    dirs.map(|dir| dir.join(LIBRARY)).find(|path| path.exists())
}
