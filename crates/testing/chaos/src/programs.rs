//! The files under test: `steadfast`, and the plug-in host with a plug-in for it.

use std::fs;
use std::path::Path;

use crate::error::{Context as _, Error};

const PLUGIN_HOST: &str = "steadfast-plugin-host";

pub(crate) struct Programs {
    pub(crate) steadfast: Vec<u8>,
    /// `None` if either file does not exist.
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
        let library = fs::read(build_dir.join("deps/libexample_plugin.so")).ok();
        Ok(Self { steadfast, plugin: host.zip(library).map(|(host, library)| Plugin { host, library }) })
    }
}
