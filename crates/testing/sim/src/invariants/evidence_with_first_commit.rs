//! When a leader commits the first entry of its term, it has evidence about older leaders from a majority of voters.

use crate::history::History;

pub(super) fn check(history: &History) -> Result<(), String> {
    for commit in &history.first_commits {
        for voters in &commit.electorates {
            if voters.intersection(&commit.evidence_from).count() * 2 <= voters.len() {
                return Err(format!("no majority of {voters:?} has sent evidence: {commit:?}"));
            }
        }
    }
    Ok(())
}
