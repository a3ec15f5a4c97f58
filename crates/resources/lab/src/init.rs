//! PID 1 of a host: an idle process or a real systemd.
//!
//! PID 1 starts as a shell, which executes systemd only after the host is configured. systemd gets a private
//! unit directory with empty versions of the four targets that services depend on, so it boots in milliseconds
//! and starts nothing that is installed on this machine. There is no message bus and no journal; clients
//! connect to `/run/systemd/private`.

use std::fs;
use std::path::Path;

use crate::LabError;
use crate::error::IoContext;

/// The program that runs as PID 1 of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Init {
    /// An idle process that keeps the namespaces alive and reaps orphans.
    #[default]
    Idle,
    /// This machine's systemd, with the units in [`Init::UNITS`].
    Systemd,
    /// User-mode Linux, which boots the distribution's systemd. The host has its own devices, modules and page cache,
    /// and a freeze stops its kernel too. [`Host::within`](crate::Host::within) and what builds on it, daemons, and
    /// clock offsets are not available. A host cannot return to another init.
    OwnKernel,
}

/// How an [`Init`] is started.
pub(crate) struct InitScript {
    /// The shell script.
    pub(crate) script: &'static str,
    /// If set, the script waits for a line of input, and this file appears when init accepts connections.
    pub(crate) ready_path: Option<&'static str>,
}

/// PID 1 ignores SIGCHLD, which persists across exec, so the kernel reaps the orphans that it inherits.
/// `env` sets this because some shells always install a SIGCHLD handler, which exec resets to the default.
/// Orphans would then remain as zombies and mislead tests that check the process list.
const IDLE_SCRIPT: &str = "exec env --ignore-signal=CHLD sleep infinity </dev/null";

/// The environment tells systemd that it runs in a container and where its units are. Since Debian 13,
/// `/run/lock` is created by a unit that the hosts do not load.
const SYSTEMD_SCRIPT: &str = "read -r _ && mkdir -pm 1777 /run/lock && \
exec env -i container=lab PATH=/usr/sbin:/usr/bin:/sbin:/bin \
SYSTEMD_UNIT_PATH=/etc/systemd/lab:/run/systemd/system \
/lib/systemd/systemd --system --unit=lab.target --log-target=null --show-status=0 </dev/null";

const PROGRAM: &str = "/lib/systemd/systemd";

/// Services require and start after the first three targets, and stop before the last.
const TARGETS: [&str; 4] = ["lab.target", "sysinit.target", "basic.target", "shutdown.target"];

impl Init {
    /// The directory on a host from which systemd loads units.
    pub const UNITS: &str = "/etc/systemd/lab";

    /// Checks that this init is installed on this machine.
    pub fn supported(self) -> Result<(), String> {
        match self {
            Self::Systemd if !Path::new(PROGRAM).exists() => Err(format!("{PROGRAM} is not installed")),
            Self::OwnKernel => crate::own_kernel::supported(),
            _ => Ok(()),
        }
    }

    pub(crate) fn start(self) -> Result<InitScript, LabError> {
        match self {
            Self::Idle | Self::OwnKernel => Ok(InitScript { script: IDLE_SCRIPT, ready_path: None }),
            Self::Systemd => {
                fs::metadata(PROGRAM).with_context(|| format!("find {PROGRAM} (package systemd)"))?;
                Ok(InitScript { script: SYSTEMD_SCRIPT, ready_path: Some("/run/systemd/private") })
            }
        }
    }
}

impl InitScript {
    /// Writes the unit files that init needs, on the host that the calling thread has entered.
    pub(crate) fn write_units(&self) -> Result<(), LabError> {
        if self.ready_path.is_none() {
            return Ok(());
        }
        fs::create_dir_all(Init::UNITS).with_context(|| format!("create {}", Init::UNITS))?;
        for target in TARGETS {
            let path = Path::new(Init::UNITS).join(target);
            let text = format!("[Unit]\nDescription={target} of a lab\nDefaultDependencies=no\n");
            fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }
}
