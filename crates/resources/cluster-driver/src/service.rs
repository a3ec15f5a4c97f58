//! Runs a node's daemon in the packaged systemd unit.

use crate::{DriverError, Node};
use lab::Init;

const UNIT: &str = include_str!("../../../../packaging/steadfast.service");

impl Node<'_> {
    /// Installs the unit on a host with [`Init::Systemd`], without starting it. Such a host has no journal, so the
    /// daemon's output is appended to the file `log`.
    pub fn install_unit(self, log: &str) -> Result<(), DriverError> {
        let (program, config) = (self.installation.program.display(), self.installation.config_path());
        let settings = format!(
            "[Service]\nEnvironmentFile=\nExecStart=\nExecStart={program} --config {config} run\n\
             StandardOutput=append:{log}\nStandardError=inherit\n"
        );
        let unit = format!("{}/steadfast.service", Init::UNITS);
        self.host.write_file(&unit, UNIT.as_bytes())?;
        Ok(self.host.write_file(&format!("{unit}.d/test.conf"), settings.as_bytes())?)
    }

    /// Installs, enables and starts the unmodified unit on a host with its own kernel.
    pub fn enable_unit(self) -> Result<(), DriverError> {
        self.host.write_file("/etc/systemd/system/steadfast.service", UNIT.as_bytes())?;
        let (program, config) = (self.installation.program.display(), self.installation.config_path());
        let script = format!(
            "mkdir -p /etc/steadfast; rm -f /etc/default/steadfast
             [ {config} = /etc/steadfast/steadfast.toml ] || ln -sf {config} /etc/steadfast/steadfast.toml
             ln -sf '{program}' /usr/bin/steadfast; systemctl enable --now steadfast.service; sync"
        );
        self.shell(&script)?.checked().map(drop)
    }
}
