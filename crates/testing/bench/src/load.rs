//! Background processes that saturate the CPU or the disk.

use crate::problem::{BenchError, ErrorContext as _};
use std::fmt;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The load processes. They exit when their standard input closes: on drop, or when this program exits.
pub(crate) struct Load {
    kind: Kind,
    programs: Vec<Child>,
    files: Vec<PathBuf>,
}

/// The resource to saturate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Twelve busy loops, each with ten times the scheduler weight of a daemon.
    Processor,
    /// Three processes that repeatedly write and sync 1 MiB.
    Disk,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Processor => "12 busy programs of ten times the weight",
            Self::Disk => "3 programs that write and sync",
        })
    }
}

/// The kernel gives this niceness 11.6 times the weight of 0.
const NICENESS: &str = "-11";

impl Load {
    /// Starts the processes. The disk load writes to `dir`.
    pub(crate) fn begin(kind: Kind, dir: &Path) -> Result<Self, BenchError> {
        let mut load = Self { kind, programs: Vec::new(), files: Vec::new() };
        match kind {
            Kind::Processor => {
                for _ in 0..12 {
                    let mut nice = Command::new("nice");
                    nice.args(["-n", NICENESS, "sh", "-c"]).arg(until_closed("while :; do :; done"));
                    load.start(nice)?;
                }
            }
            Kind::Disk => {
                for number in 0..3 {
                    let file = dir.join(format!("load-{}-{number}", std::process::id()));
                    let write = "while :; do dd if=/dev/zero of=\"$0\" bs=64k count=16 conv=fdatasync; done";
                    let mut shell = Command::new("sh");
                    shell.arg("-c").arg(until_closed(write)).arg(&file);
                    load.files.push(file);
                    load.start(shell)?;
                }
            }
        }
        Ok(load)
    }

    fn start(&mut self, mut program: Command) -> Result<(), BenchError> {
        let program = program.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.programs.push(program.with_context(|| format!("start {}", self.kind))?);
        Ok(())
    }
}

/// A script that does something until its standard input is closed.
fn until_closed(script: &str) -> String {
    format!("({script}) & read -r _; kill $!")
}

impl Drop for Load {
    fn drop(&mut self) {
        for program in &mut self.programs {
            drop(program.stdin.take());
            let _ = program.wait();
        }
        for file in &self.files {
            let _ = std::fs::remove_file(file);
        }
    }
}

/// Times ten synced 4 KiB writes in `dir`.
pub(crate) fn ten_syncs(dir: &Path) -> Result<Duration, BenchError> {
    let path = dir.join(format!("floor-{}", std::process::id()));
    let measured = || -> std::io::Result<Duration> {
        let mut file = File::create(&path)?;
        let begun = Instant::now();
        for _ in 0..10 {
            file.write_all(&[0; 4096])?;
            file.sync_data()?;
        }
        Ok(begun.elapsed())
    };
    let measured = measured();
    let _ = std::fs::remove_file(&path);
    measured.with_context(|| format!("write {}", path.display()))
}
