//! Reads and writes the generated files. They are in `/run`, so that a full data disk cannot prevent a change.

use super::host::Host;
use super::operation::{OperationResult, failed};
use super::user_config::quote_value;
use std::os::unix::fs::{OpenOptionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) fn quote_path(path: &Path) -> String {
    quote_value(&path.to_string_lossy())
}

/// Quotes a value for a connection string.
pub(super) fn quote_option(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Writes a file atomically, readable only by the server's user.
pub(super) fn write_file(host: &Host, name: &str, text: &str) -> OperationResult<PathBuf> {
    let path = host.files_dir.join(name);
    let write = || {
        let temporary = path.with_added_extension("tmp");
        let mut file =
            fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        io::Write::write_all(&mut file, text.as_bytes())?;
        chown(&temporary, Some(host.account.ids.uid), None)?;
        fs::rename(temporary, &path)
    };
    write().map_err(|error| failed(format!("cannot write {}: {error}", path.display())))?;
    Ok(path)
}

pub(super) fn read_file(host: &Host, name: &str) -> Option<String> {
    fs::read_to_string(host.files_dir.join(name)).ok()
}

/// Writes a file unless it has this text already. Returns whether it has changed.
pub(super) fn update_file(host: &Host, name: &str, text: &str) -> OperationResult<bool> {
    match read_file(host, name).as_deref() == Some(text) {
        true => Ok(false),
        false => write_file(host, name, text).map(|_| true),
    }
}
