//! The revision of a running node never decreases. After a restart, a node may begin at an older committed state until
//! a leader sends it the current commit index.

use crate::history::History;
use std::collections::BTreeMap;

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut newest = BTreeMap::new();
    for observed in &history.observed_states {
        let before = newest.insert((observed.node, observed.incarnation), observed.revision);
        if before.is_some_and(|before| before > observed.revision) {
            return Err(format!("{:?} published {:?} after {before:?}", observed.node, observed.revision));
        }
    }
    Ok(())
}
