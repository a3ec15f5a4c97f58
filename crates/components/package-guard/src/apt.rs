//! Parses the input of apt's hook `DPkg::Pre-Install-Pkgs` (apt.conf(5)), which runs before dpkg.
//!
//! In protocol version 3 the input is `VERSION 3`, apt's configuration as `KEY=VALUE` lines, an empty line, and one
//! line for each affected package:
//!
//! ```text
//! NAME OLD-VERSION OLD-ARCH OLD-MULTIARCH DIRECTION NEW-VERSION NEW-ARCH NEW-MULTIARCH FILE|**CONFIGURE**|**REMOVE**
//! ```
//!
//! Version 2 lacks the architecture and multi-arch fields, and version 1 lists only the files. The input comes from
//! root and is unlikely to be hostile, but it may be truncated: malformed lines are reported and skipped, and all other
//! lines are checked.

use crate::Change;
use std::path::PathBuf;

/// Maximum input size, in bytes. No upgrade is larger: a line has about 200 bytes, and Debian has 70,000 packages.
pub const INPUT_MAX: u64 = 64 << 20;

/// The parsed input of the hook.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Request {
    /// The packages to be installed.
    pub changes: Vec<Change>,
    /// Whether apt is installing into a root directory other than `/`.
    pub targets_other_root: bool,
    /// Parse errors.
    pub problems: Vec<String>,
}

/// Parses the input of the hook.
pub fn read(input: &[u8]) -> Request {
    let text = String::from_utf8_lossy(input);
    let mut lines = text.lines();
    let mut request = Request::default();
    let Some(first) = lines.next() else { return request };
    let Some(version) = first.strip_prefix("VERSION ") else {
        for line in std::iter::once(first).chain(lines).filter(|line| !line.is_empty()) {
            match parse_v1_line(line) {
                Some(change) => request.changes.push(change),
                None => request.problems.push(format!(
                    "line \"{}\" from apt is not an absolute path",
                    truncate_for_message(line)
                )),
            }
        }
        return request;
    };
    let fields = match version {
        "2" => 5,
        "3" => 9,
        _ => {
            let problem = format!(
                "apt uses hook protocol version {}, but only 1 to 3 are supported",
                truncate_for_message(version)
            );
            request.problems.push(problem);
            return request;
        }
    };
    for line in lines.by_ref().take_while(|line| !line.is_empty()) {
        let to = line.strip_prefix("RootDir=").or_else(|| line.strip_prefix("Dir="));
        request.targets_other_root |= to.is_some_and(|to| !matches!(to, "" | "/"));
    }
    for line in lines.filter(|line| !line.is_empty()) {
        match parse_package_line(line, fields) {
            Some(change) => request.changes.extend(change),
            None => request
                .problems
                .push(format!("line \"{}\" from apt is truncated", truncate_for_message(line))),
        }
    }
    request
}

/// Parses a package line. Returns `None` if it is malformed, and `Some(None)` if it does not unpack a package.
fn parse_package_line(line: &str, fields: usize) -> Option<Option<Change>> {
    let parts: Vec<&str> = line.splitn(fields, ' ').collect();
    let [name, installed, .., action] = parts.as_slice() else { return None };
    if parts.len() != fields {
        return None;
    }
    let version = *parts.get(if fields == 9 { 5 } else { 3 })?;
    if matches!(*action, "**CONFIGURE**" | "**REMOVE**" | "**ERROR**") {
        return Some(None);
    }
    if !action.starts_with('/') {
        return None;
    }
    let optional = |text: &str| (text != "-" && !text.is_empty()).then(|| text.to_owned());
    Some(Some(Change {
        name: optional(name),
        installed: optional(installed),
        version: optional(version),
        file: Some(PathBuf::from(action)),
    }))
}

fn parse_v1_line(line: &str) -> Option<Change> {
    let file = Some(PathBuf::from(line)).filter(|path| path.is_absolute())?;
    Some(Change { name: None, installed: None, version: None, file: Some(file) })
}

fn truncate_for_message(text: &str) -> String {
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V3: &str = "VERSION 3\nAPT::Architecture=amd64\nDir=/\nDPkg::Pre-Install-Pkgs::=x\n\n\
        helper 4.0-1 amd64 same > 3.0-1 amd64 same /var/cache/apt/archives/helper_3.0-1_amd64.deb\n\
        new - - none < 1:2.0 all none /tmp/a dir/new.deb\n\
        helper 4.0-1 amd64 same > 3.0-1 amd64 same **CONFIGURE**\n\
        gone 1.0 all none > - - none **REMOVE**\n";

    fn change(name: &str, installed: Option<&str>, version: &str, file: &str) -> Change {
        Change {
            name: Some(name.to_owned()),
            installed: installed.map(str::to_owned),
            version: Some(version.to_owned()),
            file: Some(PathBuf::from(file)),
        }
    }

    #[test]
    fn version_3_yields_installed_and_new_versions() {
        let request = read(V3.as_bytes());
        assert_eq!(
            request.changes,
            [
                change("helper", Some("4.0-1"), "3.0-1", "/var/cache/apt/archives/helper_3.0-1_amd64.deb"),
                change("new", None, "1:2.0", "/tmp/a dir/new.deb"),
            ]
        );
        assert_eq!((request.targets_other_root, request.problems), (false, Vec::new()));
    }

    #[test]
    fn versions_2_and_1_are_parsed() {
        let two = read(b"VERSION 2\nDir=/\n\nhelper 4.0-1 > 3.0-1 /a.deb\n");
        assert_eq!(two.changes, [change("helper", Some("4.0-1"), "3.0-1", "/a.deb")]);
        let single = read(b"/a.deb\n/b.deb\n");
        assert_eq!(single.changes.len(), 2);
        assert_eq!(single.changes[1].file, Some(PathBuf::from("/b.deb")));
    }

    #[test]
    fn other_root_directory_is_detected() {
        assert!(read(b"VERSION 3\nDir=/mnt/target/\n\na - - none < 1 all none /a.deb\n").targets_other_root);
        assert!(read(b"VERSION 3\nRootDir=/mnt\n\n").targets_other_root);
    }

    #[test]
    fn malformed_lines_are_reported_and_skipped() {
        for end in 0..V3.len() {
            let request = read(&V3.as_bytes()[..end]);
            assert!(request.changes.len() <= 2);
        }
        let cut = read(&V3.as_bytes()[..V3.find("/var/cache").unwrap() - 1]);
        assert!(cut.changes.is_empty() && cut.problems[0].contains("is truncated"), "{cut:?}");
        let unknown = read(b"VERSION 9\n\nwhatever\n");
        assert!(unknown.problems[0].contains("version 9"));
        assert_eq!(read(b""), Request::default());
        assert_eq!(read(&[0xff, 0xfe, b'\n', 0, b'\n']).problems.len(), 2);
    }
}
