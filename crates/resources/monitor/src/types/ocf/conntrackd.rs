//! Removes what a killed `conntrackd` leaves behind.
//!
//! The agent takes the control socket for a running server, so its `stop` loops for as long as that exists, and the
//! server refuses to start while its lock file does. Pacemaker reboots the node, which removes both.

use process::Cgroup;
use resource_api::Instance;
use resource_api::instance::as_text;
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

/// The agent's default for `config`.
const DEFAULT_CONFIG: &str = "/etc/conntrackd/conntrackd.conf";

/// Removes the socket and the lock file of the resource if its server is known to have exited.
pub(super) fn remove_leftovers(instance: &Instance, cgroup: Option<&Cgroup>) -> io::Result<()> {
    if instance.kind.as_str() != "ocf:heartbeat:conntrackd" {
        return Ok(());
    }
    let path = instance.parameters.get("config").map_or_else(|| DEFAULT_CONFIG.to_owned(), as_text);
    let config = optional_fs::read_text(path)?.unwrap_or_default();
    let (Some(socket), Some(lock)) = (find_setting(&config, "Path"), find_setting(&config, "LockFile"))
    else {
        return Ok(());
    };
    let has_exited = match optional_fs::read_metadata(socket)? {
        Some(file) if file.file_type().is_socket() => {
            UnixStream::connect(socket).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        }
        Some(_) => false,
        // It was killed between the creation of the two files.
        None => cgroup.is_some_and(|cgroup| matches!(cgroup.is_empty(), Ok(true))),
    };
    if has_exited {
        optional_fs::remove_if_present(socket)?;
        // The server leaves its lock file empty, so any other file is not its own.
        if optional_fs::read_metadata(lock)?.is_some_and(|file| file.is_file() && file.len() == 0) {
            optional_fs::remove_if_present(lock)?;
        }
    }
    Ok(())
}

/// The absolute path that follows a keyword. Keywords are not case-sensitive.
fn find_setting<'c>(config: &'c str, keyword: &str) -> Option<&'c Path> {
    let words = config.lines().filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace);
    let value = words.skip_while(|word| !word.eq_ignore_ascii_case(keyword)).nth(1);
    value.map(Path::new).filter(|path| path.is_absolute())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_is_an_absolute_path_outside_comments() {
        let config = "# LockFile /old\nGeneral { lockfile /run/a.lock\n UNIX {\n Path\n} }";
        assert_eq!(find_setting(config, "LockFile"), Some(Path::new("/run/a.lock")));
        assert_eq!([find_setting(config, "Path"), find_setting("Path", "Path")], [None, None]);
    }
}
