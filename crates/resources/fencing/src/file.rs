//! The file of a fence device: who may read it, and its lines.

use crate::{Device, FenceError, Outlet, POWER_TIMEOUT, agents};
use rustix::process::geteuid;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::sync::OnceCell;

/// The longest file that is read, in bytes.
const FILE_MAX: u64 = 16 << 10;

pub(crate) fn read(path: &Path, folder: &Path) -> Result<Device, FenceError> {
    let wrong = |problem: String| FenceError::File { path: path.to_owned(), problem };
    let unreadable = |error: std::io::Error| wrong(format!("it cannot be read: {error}"));
    let file = File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => wrong(MISSING.to_owned()),
        _ => unreadable(error),
    })?;
    let metadata = file.metadata().map_err(unreadable)?;
    if metadata.mode() & 0o077 != 0 || metadata.uid() != geteuid().as_raw() {
        return Err(wrong(
            "others could read its passwords; run `chown root` and `chmod 600` on it".to_owned(),
        ));
    }
    let mut text = String::new();
    file.take(FILE_MAX).read_to_string(&mut text).map_err(unreadable)?;
    Ok(Device { modified: metadata.modified().ok(), ..parse(&text, folder).map_err(wrong)? })
}

pub(crate) fn parse(text: &str, folder: &Path) -> Result<Device, String> {
    let mut outlets: Vec<Outlet> = Vec::new();
    let mut stays_off = false;
    // Windows' editors begin a file with a mark.
    let text = text.trim_start_matches('\u{feff}');
    let lines = (1..).zip(text.lines().map(str::trim));
    for (line_number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        // The line may be a password, and is not repeated.
        let Some((name, value)) = line.split_once('=') else {
            return Err(format!("line {line_number} is no option; expected name=value"));
        };
        match (name.trim(), outlets.last_mut()) {
            ("agent", _) => outlets.push(new_outlet(value.trim())?),
            ("action", _) => return Err("`action` is chosen by the cluster; remove that line".to_owned()),
            ("pcmk_off_timeout", Some(outlet)) => {
                outlet.off_limit =
                    Duration::from_secs(number(name, value.trim_end_matches('s'), 1..=3600)?.into());
            }
            ("pcmk_off_retries", Some(outlet)) => outlet.off_retries = number(name, value, 0..=10)?,
            ("pcmk_reboot_action", Some(_)) => {
                stays_off = match value.trim() {
                    "off" => true,
                    "reboot" => false,
                    _ => return Err("`pcmk_reboot_action` takes `reboot` or `off`".to_owned()),
                };
            }
            // Agents know no spaces around the sign; without one before it, one behind it belongs to the value.
            (known, Some(outlet)) => {
                let value = if known == name { value } else { value.trim_start() };
                outlet.options.push_str(&format!("{known}={value}\n"));
            }
            (_, None) => return Err(NO_AGENT.to_owned()),
        }
    }
    if outlets.is_empty() {
        return Err(NO_AGENT.to_owned());
    }
    outlets.iter().try_for_each(agents::check_ends_node)?;
    Ok(Device { folder: folder.to_owned(), outlets, stays_off, modified: None })
}

const MISSING: &str =
    "there is no such file on this node; every node needs it, except the one that the device switches off";

const NO_AGENT: &str = "its first line names no agent; begin it with a line such as agent=fence_ipmilan";

/// An outlet with default settings, if `agent` is the name of a fence agent.
fn new_outlet(agent: &str) -> Result<Outlet, String> {
    let is_plain = agent.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !agent.starts_with("fence_") || !is_plain {
        return Err(format!("`{agent}` is no fence agent; their names begin with fence_"));
    }
    let (agent, options, metadata) = (agent.to_owned(), String::new(), OnceCell::new());
    Ok(Outlet { agent, options, off_limit: POWER_TIMEOUT, off_retries: 0, metadata })
}

fn number(name: &str, value: &str, range: RangeInclusive<u32>) -> Result<u32, String> {
    let number = value.trim().parse().ok().filter(|number| range.contains(number));
    number
        .ok_or_else(|| format!("`{}` takes a number from {} to {}", name.trim(), range.start(), range.end()))
}
