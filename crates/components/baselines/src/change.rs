//! Differences between two baselines: the direction of each change (newer, older, unknown) and the signatures that
//! the changes require.
//!
//! Upgrades require one signature. Downgrades and changes of unknown direction require a second signature once two
//! signers are enrolled, because they are typical of both attacks and mistakes made under pressure. A rollback to
//! the previous baseline within [`SOAK_PERIOD`] requires only one signature, because that is the correct emergency
//! response to a bad update.

use crate::compare::{self, Relation};
use crate::inventory::FoundFile;
use model::stored::{Baseline, BaselineOrigin, Component, Floor};
use model::{AbsolutePath, Timestamp};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// How long a new baseline can be rolled back with a single signature.
pub const SOAK_PERIOD: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The direction of a change to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// The file was downgraded.
    Lowered,
    /// The content differs, and the two versions cannot be ordered.
    Replaced,
    /// The file was upgraded.
    Raised,
    /// The file was added.
    Added,
    /// The file was removed.
    Removed,
    /// The content is the same, but the permissions or the owner differ.
    Access,
}

/// A difference between two baselines, or two nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Path of the file.
    pub path: AbsolutePath,
    /// The direction of the change.
    pub direction: Direction,
    /// Description of the old file; empty if the file was added.
    pub from: String,
    /// Description of the new file; empty if the file was removed.
    pub to: String,
}

/// Returns the differences between two sets of components.
pub fn between(
    from: &BTreeMap<AbsolutePath, Component>,
    to: &BTreeMap<AbsolutePath, Component>,
) -> Vec<Change> {
    let paths: BTreeSet<&AbsolutePath> = from.keys().chain(to.keys()).collect();
    let change = |path: &AbsolutePath| {
        let (was, is) = (from.get(path), to.get(path));
        let describe =
            |component: Option<&Component>| component.map_or_else(String::new, compare::describe_component);
        let (direction, was, is) = match (was, is) {
            (None, None) => return None,
            (None, is) => (Direction::Added, String::new(), describe(is)),
            (was, None) => (Direction::Removed, describe(was), String::new()),
            (Some(was), Some(is)) => {
                let direction = direction_of(was, is)?;
                let describe = |component| {
                    if direction == Direction::Access {
                        describe_access(component)
                    } else {
                        describe(Some(component))
                    }
                };
                (direction, describe(was), describe(is))
            }
        };
        Some(Change { path: path.clone(), direction, from: was, to: is })
    };
    paths.into_iter().filter_map(change).collect()
}

fn direction_of(was: &Component, is: &Component) -> Option<Direction> {
    let found_file = FoundFile { component: is.clone(), as_packaged: None };
    match compare::relation(was, &found_file) {
        Relation::Older => Some(Direction::Lowered),
        Relation::Newer => Some(Direction::Raised),
        Relation::Foreign => Some(Direction::Replaced),
        Relation::Same => {
            let same = (was.mode, was.uid, was.gid) == (is.mode, is.uid, is.gid);
            (!same).then_some(Direction::Access)
        }
    }
}

fn describe_access(component: &Component) -> String {
    format!("mode {:04o}, owner {}:{}", component.mode, component.uid, component.gid)
}

/// The signatures and justification that a new baseline requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequiredApproval {
    /// Number of enrolled signers who must sign.
    pub signers: usize,
    /// Whether a reason and an expiry time are required.
    pub reason: bool,
    /// Descriptions of the downgrades; empty if there are none.
    pub lowered: Vec<String>,
}

/// Determines the approval that `next` requires to replace `before`. `enrolled` is the number of valid signers.
pub fn required_approval(
    before: Option<&Baseline>,
    next: &Baseline,
    enrolled: usize,
    now: Timestamp,
) -> RequiredApproval {
    let Some(before) = before else {
        return RequiredApproval { signers: 1, reason: false, lowered: Vec::new() };
    };
    let mut lowered: Vec<String> = between(&before.components, &next.components)
        .into_iter()
        .filter(|change| matches!(change.direction, Direction::Lowered | Direction::Replaced))
        .map(|change| format!("{} ({})", change.path, change.direction))
        .collect();
    lowered.extend(before.floors.iter().filter_map(|(package, floor)| {
        let is_lower = next.floors.get(package).is_none_or(|next| is_floor_lowered(next, floor));
        is_lower.then(|| format!("the floor of {package}"))
    }));
    let is_new = |waiver: &&model::stored::Waiver| !before.waivers.contains(waiver);
    lowered.extend(next.waivers.iter().filter(is_new).map(|waiver| format!("{} (waived)", waiver.path)));
    lowered.extend(
        before
            .order
            .iter()
            .filter(|rule| !next.order.contains(rule))
            .map(|rule| format!("the rule that {} must be installed before {}", rule.first, rule.then)),
    );
    let is_lowering = !lowered.is_empty();
    let in_soak_period = now < before.made.plus(SOAK_PERIOD);
    let is_one_back =
        matches!(next.origin, BaselineOrigin::Rollback { to } if to.next() == before.generation);
    let signers = if is_lowering && enrolled > 1 && !(is_one_back && in_soak_period) { 2 } else { 1 };
    RequiredApproval { signers, reason: is_lowering, lowered }
}

fn is_floor_lowered(next: &Floor, before: &Floor) -> bool {
    let order = compare::compare_with_floor(&next.version, next.scheme, before);
    !matches!(order, Some(Ordering::Equal | Ordering::Greater))
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Lowered => "older",
            Self::Replaced => "replaced",
            Self::Raised => "newer",
            Self::Added => "added",
            Self::Removed => "removed",
            Self::Access => "permissions",
        })
    }
}

#[cfg(test)]
mod tests;
