//! A third party: its plug-in with a helper library, and an option pack that brings the library in an older
//! version; as packages, made on the machine behind the nodes from the example that plug-ins are copied from
//! (`examples/plugins/c`).

use super::Failed;
use super::failover::host;
use super::machines::COUNT;
use super::stage::Stage;
use std::path::Path;

/// Where the vendor's files are installed.
pub(super) const PLUGIN: &str = "/usr/lib/vendor/vendor_disk.so";
pub(super) const HELPER: &str = "/usr/lib/vendor/libvendor.so";

/// What is handed to the nodes.
const PACKAGES: [&str; 4] = ["libvendor.deb", "vendor-disk.deb", "option-pack.deb", "option-pack.tar"];

const SOURCES: [(&str, &str); 5] = [
    ("vendor_disk.c", include_str!("../../../../../examples/plugins/c/vendor_disk.c")),
    ("vendor_helper.c", include_str!("../../../../../examples/plugins/c/vendor_helper.c")),
    ("vendor_helper.h", include_str!("../../../../../examples/plugins/c/vendor_helper.h")),
    ("steadfast_plugin.h", include_str!("../../../../core/resource-api/include/steadfast_plugin.h")),
    ("vendor.sh", include_str!("vendor.sh")),
];

/// What our own package brings, so that dpkg asks before it does anything.
const HOOK: &str = include_str!("../../../../../packaging/deb/dpkg.cfg");
const HOOK_PATH: &str = "/etc/dpkg/dpkg.cfg.d/steadfast";
const HOOK_PROGRAM: &str = "/usr/lib/steadfast/steadfast";

/// What is missing on this machine to make and install them.
pub(super) fn missing() -> Result<Option<String>, Failed> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_there = |program: &str| std::env::split_paths(&path).any(|folder| folder.join(program).is_file());
    for (program, package) in [("cc", "gcc"), ("dpkg-deb", "dpkg")] {
        if !is_there(program) {
            return Ok(Some(format!("`{program}` is not installed; `apt-get install {package}`")));
        }
    }
    let host = super::machines::program()?.with_file_name("steadfast-plugin-host");
    let is_built = Path::new(&host).exists();
    let what = || {
        format!(
            "{} is not there; repeat your `cargo build` or `cargo install` for `plugin-host`",
            host.display()
        )
    };
    Ok((!is_built).then(what))
}

/// Makes the packages, and puts them into the folder of every node; and has dpkg there ask the guard, as it does
/// where our own package is installed.
pub(super) fn deliver(stage: &Stage) -> Result<(), Failed> {
    let behind = COUNT + 1;
    for (name, text) in SOURCES {
        stage.machines.write(behind, name, text)?;
    }
    quietly(stage, behind, "sh vendor.sh")?;
    let folder = stage.machines.folder(behind);
    for name in PACKAGES {
        let path = format!("{folder}/{name}");
        let read = host(stage, behind)?.within(|| std::fs::read(&path))?;
        let content = read.map_err(Failed::system(format!("read {path}")))?;
        for node in 1..=COUNT {
            let write = || std::fs::write(&path, &content);
            host(stage, node)?.within(write)?.map_err(Failed::system(format!("write {path}")))?;
        }
    }
    let hook = format!(
        "mkdir -p /usr/lib/steadfast /etc/dpkg/dpkg.cfg.d && cat >{HOOK_PATH} && \
         ln -sf \"$(readlink -f bin/steadfast)\" {HOOK_PROGRAM}"
    );
    for node in 1..=COUNT {
        let output = stage.machines.shell(node, &hook, HOOK)?;
        stage.expects(output.status.success(), || "dpkg can be told to ask the guard".to_owned())?;
    }
    Ok(())
}

/// Does what is no part of the story. It must succeed.
pub(super) fn quietly(stage: &Stage, node: u8, line: &str) -> Result<String, Failed> {
    let output = stage.machines.shell(node, line, "")?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(said);
    }
    Err(Failed::Command { node: super::machines::name(node), command: line.to_owned(), said })
}
