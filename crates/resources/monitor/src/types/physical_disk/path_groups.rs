//! Warns about a multipath device that spreads writes over several paths.
//!
//! multipathd adds a new or returning path to the active path group before the path is registered. The disk then rejects
//! a write, and the resource is restarted.

use super::online::run_system_program;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

/// `dmsetup table` does not access the disk. The warning is not worth delaying a start for longer.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the warning for the first of the multipath devices `maps` that has several paths in one group.
pub(super) async fn find_warning(maps: Vec<PathBuf>) -> Option<String> {
    for map in maps {
        let table =
            run_system_program("dmsetup", [OsStr::new("table"), map.as_os_str()], QUERY_TIMEOUT).await;
        if table.is_ok_and(|table| has_shared_group(&table.output) == Some(true)) {
            return Some(format!(
                "{} has several paths in one group, so a returning path can restart the resource: set \
                 `path_grouping_policy failover` and `detect_pgpolicy no` in multipath.conf",
                map.display()
            ));
        }
    }
    None
}

/// The target type is followed by two counted lists, for the features and the hardware handler, and by the number of
/// groups. Each path is a device number, `MAJOR:MINOR`.
fn has_shared_group(table: &str) -> Option<bool> {
    let mut words = table.split_whitespace().skip_while(|word| *word != "multipath").skip(1);
    let mut read_count = |skipped: usize| words.nth(skipped)?.parse::<usize>().ok();
    let features = read_count(0)?;
    let handler_arguments = read_count(features)?;
    let groups = read_count(handler_arguments)?;
    Some(words.filter(|word| word.contains(':')).count() > groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_with_two_paths_is_detected() {
        let map = |rest: &str| has_shared_group(&format!("0 524288 multipath {rest}\n"));
        assert_eq!(map("1 queue_if_no_path 1 alua 1 1 service-time 0 2 2 8:0 1 1 8:16 1 1"), Some(true));
        assert_eq!(map("0 0 2 1 service-time 0 1 2 8:0 1 1 service-time 0 1 2 8:16 1 1"), Some(false));
        assert_eq!(map("0 0 0 0"), Some(false));
        assert_eq!(has_shared_group("Command failed."), None);
    }
}
