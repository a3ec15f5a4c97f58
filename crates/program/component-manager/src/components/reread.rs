//! Schedules the rereading of files for which the kernel has reported no change: round robin, and rate-limited.

use model::AbsolutePath;
use std::collections::BTreeSet;
use std::time::Duration;

/// The period within which all files are reread.
pub(super) const REREAD_PERIOD: Duration = Duration::from_secs(30);

/// The read budget per period: reading and hashing 64 MiB takes about 40 ms. Files larger than this have a separate
/// budget of the same size, so that they do not delay the others: 10 GiB take 80 minutes.
const BYTES_PER_PERIOD_MAX: u64 = 64 << 20;

/// The position in the round robin.
#[derive(Debug, Default)]
pub(super) struct RereadSchedule {
    next: Option<AbsolutePath>,
    next_large: Option<AbsolutePath>,
    /// The bytes of large files that were read in excess of the budget so far.
    debt: u64,
}

impl RereadSchedule {
    /// Returns the files to read in this scan. `files` has sizes in bytes; `scans` is the number of scans per period.
    pub(super) fn due_files(&mut self, files: &[(&AbsolutePath, u64)], scans: u64) -> BTreeSet<AbsolutePath> {
        let scans = scans.max(1);
        let is_small = |file: &&(&AbsolutePath, u64)| file.1 <= BYTES_PER_PERIOD_MAX;
        let total: u64 = files.iter().filter(is_small).map(|(_, size)| size).sum();
        let bytes = (total / scans + 1).min(BYTES_PER_PERIOD_MAX / scans);
        let begin = self.next.take();
        let mut due = BTreeSet::new();
        let mut sum = 0;
        for (path, size) in files.iter().filter(is_small) {
            if begin.as_ref().is_some_and(|begin| *path < begin) {
                continue;
            }
            if sum >= bytes && !due.is_empty() {
                self.next = Some((*path).clone());
                break;
            }
            sum += size;
            due.insert((*path).clone());
        }
        self.debt = self.debt.saturating_sub(BYTES_PER_PERIOD_MAX / scans);
        if self.debt == 0 {
            due.extend(self.next_large_file(files));
        }
        due
    }

    /// Selects the next large file, and charges its size to the budget.
    fn next_large_file(&mut self, files: &[(&AbsolutePath, u64)]) -> Option<AbsolutePath> {
        let large = || files.iter().filter(|file| file.1 > BYTES_PER_PERIOD_MAX);
        let after = self.next_large.take();
        let next =
            large().find(|file| after.as_ref().is_none_or(|after| file.0 > after)).or_else(|| large().next());
        let (path, size) = next?;
        self.debt = *size;
        self.next_large = Some((*path).clone());
        Some((*path).clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(name: &str) -> AbsolutePath {
        format!("/x/{name}").parse().unwrap()
    }

    #[test]
    fn small_files_are_reread_every_period_despite_large_files() {
        let (small, large): (Vec<_>, Vec<_>) = (
            (0..100).map(|index| path(&format!("small{index}"))).collect(),
            vec![path("large1"), path("large2")],
        );
        let files: Vec<(&AbsolutePath, u64)> = large
            .iter()
            .map(|file| (file, 1 << 30))
            .chain(small.iter().map(|file| (file, 1 << 18)))
            .collect();
        let mut files = files;
        files.sort();
        let mut reread = RereadSchedule::default();
        let mut count_of_large = Vec::new();
        for period in 0..40 {
            let mut seen = BTreeSet::new();
            for _ in 0..16 {
                let due = reread.due_files(&files, 15);
                count_of_large.extend(
                    due.iter().filter(|file| large.contains(file)).map(|file| (period, file.clone())),
                );
                seen.extend(due);
            }
            assert!(small.iter().all(|file| seen.contains(file)), "in period {period}");
        }
        // 1 GiB is 16 times the budget of one period.
        let expected = [(0, path("large1")), (15, path("large2")), (30, path("large1"))];
        assert_eq!(count_of_large, expected);
    }

    #[test]
    fn no_files_are_due_for_empty_input() {
        assert_eq!(RereadSchedule::default().due_files(&[], 15), BTreeSet::new());
    }
}
