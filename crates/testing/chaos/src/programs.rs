//! The files under test: `steadfast`, and the plug-in host with a plug-in for it.

use std::fs;
use std::path::Path;

use crate::error::{Context as _, Error};

const PLUGIN_HOST: &str = "steadfast-plugin-host";

pub(crate) struct Programs {
    pub(crate) steadfast: Vec<u8>,
    /// `None` if the program has no plug-in host.
    pub(crate) plugin: Option<Plugin>,
}

pub(crate) struct Plugin {
    pub(crate) host: Vec<u8>,
    /// `examples/plugins/rust`.
    pub(crate) library: Vec<u8>,
}

impl Programs {
    /// Reads `program`, its plug-in host from where the daemon looks for it, and the plug-in from `build_dir`.
    pub(crate) fn read(program: &Path, build_dir: &Path) -> Result<Self, Error> {
        let steadfast = fs::read(program).context(format!("read the program {}", program.display()))?;
        let packaged = program.with_file_name("../lib/steadfast").join(PLUGIN_HOST);
        let host = fs::read(program.with_file_name(PLUGIN_HOST)).or_else(|_| fs::read(packaged)).ok();
        let library = build_dir.join("examples/librust_plugin.so");
        let library = fs::read(&library).context(format!("read the plug-in {}", library.display()))?;
        Ok(Self { steadfast, plugin: host.map(|host| Plugin { host, library }) })
    }
}
