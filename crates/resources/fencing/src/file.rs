//! The file of a fence device: who may read it, and its lines.

use crate::{CHANGE, Device, FenceError, Outlet};
use rustix::process::geteuid;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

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
    parse(&text, folder).map_err(wrong)
}

pub(crate) fn parse(text: &str, folder: &Path) -> Result<Device, String> {
    let mut outlets: Vec<Outlet> = Vec::new();
    // Windows' editors begin a file with a mark.
    let text = text.trim_start_matches('\u{feff}');
    let lines = (1..).zip(text.lines().map(str::trim));
    for (line_number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        // The line may be a password, and is not repeated.
        let Some((name, value)) = line.split_once('=') else {
            return Err(format!("line {line_number} is no option; expected name=value"));
        };
        match (name.trim(), outlets.last_mut()) {
            ("agent", _) => {
                let agent = usable_agent(value.trim())?;
                outlets.push(Outlet { agent, options: String::new(), off_limit: CHANGE, off_retries: 0 });
            }
            ("action", _) => return Err("`action` is chosen by the cluster; remove that line".to_owned()),
            ("pcmk_off_timeout", Some(outlet)) => {
                outlet.off_limit = Duration::from_secs(number(name, value.trim_end_matches('s'), 1..=3600)?);
            }
            ("pcmk_off_retries", Some(outlet)) => outlet.off_retries = number(name, value, 0..=10)?,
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
    Ok(Device { folder: folder.to_owned(), outlets })
}

const MISSING: &str =
    "there is no such file on this node; every node needs it, except the one that the device switches off";

const NO_AGENT: &str = "its first line names no agent; begin it with a line such as agent=fence_ipmilan";

/// The name, unless it is not that of an agent that can be used.
fn usable_agent(agent: &str) -> Result<String, String> {
    let is_plain = agent.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !agent.starts_with("fence_") || !is_plain {
        return Err(format!("`{agent}` is no fence agent; their names begin with fence_"));
    }
    if agent == "fence_ack_manual" {
        return Err(format!(
            "{agent} cannot be used: nothing is switched off; use `steadfast node confirm-down`"
        ));
    }
    Ok(agent.to_owned())
}

fn number(name: &str, value: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let number = value.trim().parse().ok().filter(|number| range.contains(number));
    number
        .ok_or_else(|| format!("`{}` takes a number from {} to {}", name.trim(), range.start(), range.end()))
}
