//! The clock of a run, and its timeline on standard output and in `timeline.log`.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::error::{Context as _, Error};

pub(crate) struct Timeline {
    pub(crate) start: Instant,
    /// `start` on the clock of the daemons.
    start_time: SystemTime,
    file: File,
}

impl Timeline {
    pub(crate) fn create(dir: &Path) -> Result<Self, Error> {
        let file = fs::create_dir_all(dir).and_then(|()| File::create(dir.join("timeline.log")));
        Ok(Self {
            start: Instant::now(),
            start_time: SystemTime::now(),
            file: file.context(format!("write logs to {}", dir.display()))?,
        })
    }

    /// The time since the start of the run.
    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Converts a time of day into the time since the start of the run.
    pub(crate) fn since_start(&self, time: SystemTime) -> Duration {
        time.duration_since(self.start_time).unwrap_or_default()
    }

    /// Prints a line and logs it.
    pub(crate) fn print(&self, text: impl Display) {
        println!("{} {text}", utc_time());
        self.log(text);
    }

    /// Logs a detail without printing it.
    pub(crate) fn log(&self, text: impl Display) {
        // A log that cannot be written does not invalidate the run.
        let _ = writeln!(&self.file, "{} {text}", utc_time());
    }
}

/// The time of day in UTC, as in the daemons' logs.
fn utc_time() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = now.as_secs();
    format!(
        "{:02}:{:02}:{:02}.{:03}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60,
        now.subsec_millis()
    )
}
