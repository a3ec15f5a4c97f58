//! Finds the setting `reservation_key` in the configuration of multipathd (multipath.conf(5)).
//!
//! With that setting, multipathd registers new and returning paths by itself, and with its own key. The files are read
//! instead of asking the daemon, because they also apply if it is started later.

use std::path::{Path, PathBuf};

/// The values of `reservation_key` in one file.
#[derive(Debug, Default, PartialEq, Eq)]
struct Keys {
    /// From the section `defaults`.
    default: Option<String>,
    /// From the subsection `multipath` of the disk.
    specific: Option<String>,
}

/// Returns the file below `etc` that sets a key for the disk `wwid`.
pub(crate) fn find_reservation_key(etc: &Path, wwid: &str) -> std::io::Result<Option<PathBuf>> {
    let mut files = optional_fs::list_dir(etc.join("multipath/conf.d"))?;
    files.retain(|path| path.extension().is_some_and(|end| end == "conf"));
    files.sort();
    files.insert(0, etc.join("multipath.conf"));
    // A later file overrides an earlier one, and the disk's subsection overrides the defaults.
    let (mut default, mut specific) = (None, None);
    for file in files {
        let keys = parse(&optional_fs::read_text(&file)?.unwrap_or_default(), wwid);
        default = keys.default.map(|key| (file.clone(), key)).or(default);
        specific = keys.specific.map(|key| (file, key)).or(specific);
    }
    let Some((file, key)) = specific.or(default) else { return Ok(None) };
    let is_set = match key.as_str() {
        "file" => {
            has_stored_key(&optional_fs::read_text(etc.join("multipath/prkeys"))?.unwrap_or_default(), wwid)
        }
        key => !is_zero(key),
    };
    Ok(is_set.then_some(file))
}

fn parse(text: &str, wwid: &str) -> Keys {
    let mut keys = Keys::default();
    let (mut sections, mut previous) = (Vec::new(), "");
    let (mut is_this_disk, mut section_key) = (false, None);
    let lines = text.lines().map(|line| line.split(['#', '!']).next().unwrap_or_default());
    let spaced = lines.collect::<Vec<_>>().join("\n").replace('{', " { ").replace('}', " } ");
    for word in spaced.split_whitespace().map(|word| word.trim_matches('"')) {
        match (sections.last().copied(), previous, word) {
            (_, section, "{") => sections.push(section),
            (_, _, "}") => {
                sections.pop();
                let key = section_key.take().filter(|_| is_this_disk);
                (keys.specific, is_this_disk) = (key.or(keys.specific), false);
            }
            (Some("defaults"), "reservation_key", key) => keys.default = Some(key.to_owned()),
            (Some("multipath"), "reservation_key", key) => section_key = Some(key.to_owned()),
            (Some("multipath"), "wwid", other) => is_this_disk = other == wwid,
            _ => {}
        }
        previous = word;
    }
    keys
}

/// Whether the file `prkeys` has a key for the disk. multipathd removes a key by commenting its line out.
fn has_stored_key(text: &str, wwid: &str) -> bool {
    let entries = text.lines().filter(|line| !line.starts_with('#'));
    entries.filter_map(|line| line.split_once(' ')).any(|(key, disk)| disk.trim() == wwid && !is_zero(key))
}

fn is_zero(key: &str) -> bool {
    key.trim_start_matches("0x").bytes().all(|digit| digit == b'0')
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn find(files: &[(&str, &str)]) -> Option<String> {
        let etc = tempfile::tempdir().unwrap();
        fs::create_dir_all(etc.path().join("multipath/conf.d")).unwrap();
        for (name, text) in files {
            fs::write(etc.path().join(name), text).unwrap();
        }
        let file = find_reservation_key(etc.path(), "36001").unwrap()?;
        Some(file.strip_prefix(etc.path()).unwrap().display().to_string())
    }

    #[test]
    fn key_applies_from_defaults_or_from_subsection_of_the_disk() {
        for (text, is_set) in [
            ("defaults {\n\treservation_key 0x1\n}\n", true),
            ("defaults{\nreservation_key \"0x10:aptpl\"\n}", true),
            ("defaults {\n# reservation_key 0x1\n! reservation_key 0x1\n}", false),
            ("defaults {\nreservation_key 0x0\n}", false),
            ("multipaths {\nmultipath {\nreservation_key 0x1\nwwid \"36001\"\n}\n}", true),
            (
                "multipaths {\nmultipath {\nwwid 36001\n}\nmultipath {\nwwid 36002\nreservation_key 0x1\n}\n}",
                false,
            ),
            ("} } reservation_key { {", false),
            ("", false),
        ] {
            assert_eq!(find(&[("multipath.conf", text)]).is_some(), is_set, "{text}");
        }
    }

    #[test]
    fn later_files_and_stored_keys_are_read() {
        let from_file = ("multipath/conf.d/fence.conf", "defaults {\nreservation_key file\n}");
        let stored = ("multipath/prkeys", "0x0000000000000001 36001\n");
        assert_eq!(find(&[from_file, stored]).as_deref(), Some(from_file.0));
        assert_eq!(find(&[from_file, ("multipath/prkeys", "#x0000000000000001 36001\n0x2 36002\n")]), None);
        assert_eq!(find(&[("multipath.conf", "defaults {\nreservation_key 0x1\n}"), from_file]), None);
        assert_eq!(find(&[("multipath/conf.d/fence.conf.old", "defaults {\nreservation_key 0x1\n}")]), None);
    }

    #[test]
    fn unreadable_file_may_set_a_key() {
        let etc = tempfile::tempdir().unwrap();
        fs::create_dir(etc.path().join("multipath.conf")).unwrap();
        assert!(find_reservation_key(etc.path(), "36001").is_err());
    }
}
