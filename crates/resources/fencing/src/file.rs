//! Reads a fence device file: checks its ownership and permissions, and parses its options.

use crate::{AGENT_DIR, Device, FenceError, Outlet, POWER_TIMEOUT, agents};
use rustix::process::geteuid;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::sync::OnceCell;

/// The maximum size of the file in bytes. A longer file is rejected, because a truncated one could lack an outlet.
const FILE_BYTES_MAX: u64 = 16 << 10;

pub(crate) fn read_device(path: &Path, agent_dir: &Path) -> Result<Device, FenceError> {
    let file_error = |problem: String| FenceError::File { path: path.to_owned(), problem };
    let read_error = |error: std::io::Error| file_error(format!("could not read the file: {error}"));
    let file = File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => file_error(MISSING_FILE_MESSAGE.to_owned()),
        _ => read_error(error),
    })?;
    let metadata = file.metadata().map_err(read_error)?;
    if metadata.mode() & 0o077 != 0 || metadata.uid() != geteuid().as_raw() {
        return Err(file_error(
            "other users may be able to read the passwords in this file; run `chown root` and `chmod 600` on it"
                .to_owned(),
        ));
    }
    let mut text = String::new();
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text).map_err(read_error)?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(file_error(format!("the file is longer than {FILE_BYTES_MAX} bytes; shorten it")));
    }
    Ok(Device { modified: metadata.modified().ok(), ..parse(&text, agent_dir).map_err(file_error)? })
}

/// Whether this value of `pcmk_reboot_action` leaves a fenced node off.
fn parse_stays_off(value: &str) -> Result<bool, String> {
    match value.trim() {
        "off" => Ok(true),
        "reboot" => Ok(false),
        _ => Err("`pcmk_reboot_action` must be `reboot` or `off`".to_owned()),
    }
}

pub(crate) fn parse(text: &str, agent_dir: &Path) -> Result<Device, String> {
    let mut outlets: Vec<Outlet> = Vec::new();
    let mut stays_off = false;
    // Windows editors may start a file with a byte order mark.
    let text = text.trim_start_matches('\u{feff}');
    let lines = (1..).zip(text.lines().map(str::trim));
    for (line_number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        // The line may contain a password, so the error must not quote it.
        let Some((name, value)) = line.split_once('=') else {
            return Err(format!("line {line_number} is not a valid option; expected name=value"));
        };
        match (name.trim(), outlets.last_mut()) {
            ("agent", _) => outlets.push(new_outlet(value.trim())?),
            // `steadfast import` writes this in place of a password.
            (option, _) if value.contains("CHANGE-ME") => {
                return Err(format!(
                    "`{option}` is still CHANGE-ME; replace it with the value from the old configuration"
                ));
            }
            ("action", _) => return Err("`action` is set by the cluster; remove that line".to_owned()),
            ("pcmk_off_timeout", Some(outlet)) => {
                outlet.power_timeout =
                    Duration::from_secs(parse_number(name, value.trim_end_matches('s'), 1..=3600)?.into());
            }
            ("pcmk_off_retries", Some(outlet)) => outlet.off_retries = parse_number(name, value, 0..=10)?,
            ("independent_power", Some(outlet)) => {
                let parsed = value.trim().parse();
                outlet.has_independent_power =
                    parsed.map_err(|_| "`independent_power` must be `true` or `false`".to_owned())?;
            }
            ("pcmk_reboot_action", Some(_)) => stays_off = parse_stays_off(value)?,
            // Agents do not accept spaces around `=`. A space after `=` is part of the value, unless there is also
            // one before it.
            (option, Some(outlet)) => {
                let value = if option == name { value } else { value.trim_start() };
                outlet.options.push_str(&format!("{option}={value}\n"));
            }
            (_, None) => return Err(NO_AGENT_MESSAGE.to_owned()),
        }
    }
    if outlets.is_empty() {
        return Err(NO_AGENT_MESSAGE.to_owned());
    }
    outlets.iter().try_for_each(agents::check_stops_node)?;
    Ok(Device { agent_dir: agent_dir.to_owned(), outlets, stays_off, modified: None, pid_file: None })
}

const MISSING_FILE_MESSAGE: &str = "the file does not exist on this node; it is required on every node except the one that the device fences";

const NO_AGENT_MESSAGE: &str = "the first option must name the fence agent, for example agent=fence_ipmilan";

/// Creates an outlet with default settings. Fails unless `agent` is a valid fence agent name.
fn new_outlet(agent: &str) -> Result<Outlet, String> {
    let is_plain = agent.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !agent.starts_with("fence_") || !is_plain {
        return Err(format!(
            "`{agent}` is not a fence agent; name a program in {AGENT_DIR} that starts with fence_, without its directory"
        ));
    }
    let has_independent_power = agents::has_independent_power(agent);
    let (agent, options, metadata) = (agent.to_owned(), String::new(), OnceCell::new());
    Ok(Outlet {
        agent,
        options,
        power_timeout: POWER_TIMEOUT,
        off_retries: 0,
        has_independent_power,
        metadata,
    })
}

fn parse_number(name: &str, value: &str, range: RangeInclusive<u32>) -> Result<u32, String> {
    let number = value.trim().parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        format!("`{}` must be a number from {} to {}", name.trim(), range.start(), range.end())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    #[test]
    fn placeholder_of_an_import_is_rejected() {
        let error = Device::parse("agent=fence_a\npassword=CHANGE-ME\n").unwrap_err().to_string();
        assert!(error.starts_with("`password` is still CHANGE-ME"), "{error}");
    }

    #[test]
    fn oversized_file_is_rejected_instead_of_losing_its_second_outlet() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        write!(file, "agent=fence_a\n#{}\nagent=fence_b\n", "-".repeat(16 << 10)).unwrap();
        let error = read_device(file.path(), Path::new("/usr/sbin")).err().unwrap();
        assert!(error.to_string().contains("longer than 16384 bytes"), "{error}");
    }
}
