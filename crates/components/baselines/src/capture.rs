//! Captures a baseline: builds the next baseline from the inventories of the nodes.
//!
//! All nodes are compared with the same baseline, so their files must agree. If they differ, the administrator must
//! name a reference node. A file that exists on only some nodes does not count as a difference, because agents use
//! whichever files are available; it is recorded as optional.

use crate::change::{self, Change, Direction};
use crate::compare;
use model::stored::{Baseline, BaselineOrigin, Component, KnownContent, NodeInventory, Subject};
use model::{AbsolutePath, BaselineGeneration, ClusterId, NodeName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of earlier contents remembered for each file.
const KNOWN_CONTENTS_MAX: usize = 8;

/// Maximum number of differences listed in an error; the rest are only counted.
const LISTED_DIFFERENCES_MAX: usize = 20;

/// Records who creates a baseline, when, and why.
#[derive(Debug, Clone)]
pub struct Provenance {
    /// The cluster that the baseline is for.
    pub cluster: ClusterId,
    /// The creation time.
    pub made: Timestamp,
    /// The author.
    pub by: String,
    /// The reason for the new baseline.
    pub reason: Option<String>,
    /// The time at which the baseline's downgrades expire.
    pub expires: Option<Timestamp>,
}

/// The nodes have different files, and no reference node decides between them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the nodes differ in {count} file(s): {}", listed.join("; "))]
pub struct NodesDifferError {
    /// Number of files that differ.
    pub count: usize,
    /// Descriptions of the first few differences, one per file.
    pub listed: Vec<String>,
}

/// Builds the next baseline from the inventories of `nodes`. Where they differ, the files of `reference` are used.
///
/// Returns [`NodesDifferError`] if a file differs and there is no reference node that has the file.
pub fn capture(
    before: Option<&Baseline>,
    nodes: &BTreeMap<NodeName, NodeInventory>,
    reference: Option<&NodeName>,
    provenance: Provenance,
) -> Result<Baseline, NodesDifferError> {
    let subjects = merge_subjects(nodes);
    let required_paths: BTreeSet<&AbsolutePath> =
        subjects.values().flat_map(|subject| &subject.files).collect();
    let (mut components, mut listed, mut count) = (BTreeMap::new(), Vec::new(), 0);
    for path in required_paths {
        let copies =
            nodes.iter().filter_map(|(node, inventory)| Some((node, inventory.components.get(path)?)));
        let copies: Vec<(&NodeName, &Component)> = copies.collect();
        let of_reference = copies.iter().find(|(node, _)| Some(*node) == reference);
        let Some((_, first)) = of_reference.or(copies.first()) else { continue };
        let differs = copies.iter().any(|(_, other)| !has_same_content_and_access(first, other));
        if differs && of_reference.is_none() {
            count += 1;
            if listed.len() < LISTED_DIFFERENCES_MAX {
                let describe = |(node, component): &(&NodeName, &Component)| {
                    format!("{node} has {}", compare::describe_component(component))
                };
                listed.push(format!(
                    "for {path}, {}",
                    copies.iter().map(describe).collect::<Vec<_>>().join(", ")
                ));
            }
        }
        components.insert(path.clone(), (*first).clone());
    }
    if count > 0 {
        return Err(NodesDifferError { count, listed });
    }
    let subjects = subjects.into_iter().map(|(name, mut subject)| {
        subject.files.retain(|path| components.contains_key(path));
        subject.optional.retain(|path| components.contains_key(path));
        (name, subject)
    });
    let subjects = subjects.collect();
    let origin = BaselineOrigin::Capture { nodes: nodes.keys().cloned().collect() };
    Ok(build_next(before, provenance, origin, components, subjects))
}

/// Returns whether `next` is equivalent to the current baseline and therefore need not be stored.
pub fn is_redundant(current: &Baseline, next: &Baseline) -> bool {
    // Compare everything except provenance. The ignored fields are listed explicitly, so that a new field is compared
    // by default. `expires` is compared, because capturing a temporary downgrade again makes it permanent.
    let same = Baseline {
        generation: next.generation,
        made: next.made,
        by: next.by.clone(),
        origin: next.origin.clone(),
        reason: next.reason.clone(),
        ..current.clone()
    };
    same == *next
}

/// Returns the default target of a rollback: the latest earlier baseline that has different files.
///
/// After a rollback, the search continues from that rollback's target, so it never returns a withdrawn baseline.
pub fn default_rollback_target<'a>(retained: &'a [Baseline], current: &'a Baseline) -> Option<&'a Baseline> {
    let mut cursor = current;
    loop {
        let before = match cursor.origin {
            BaselineOrigin::Rollback { to } => to,
            _ => BaselineGeneration(cursor.generation.0.checked_sub(1)?),
        };
        // The generation strictly decreases, so the loop terminates.
        cursor =
            retained.iter().find(|baseline| baseline.generation == before && before < cursor.generation)?;
        let replaces = |change: &Change| change.direction != Direction::Added;
        if cursor.bundles != current.bundles
            || change::between(&cursor.components, &current.components).iter().any(replaces)
        {
            return Some(cursor);
        }
    }
}

/// Builds a new baseline with the files of the earlier baseline `to`.
///
/// Subjects that `to` does not contain keep their currently validated files.
pub fn rollback(current: &Baseline, to: &Baseline, provenance: Provenance) -> Baseline {
    let origin = BaselineOrigin::Rollback { to: to.generation };
    let (mut components, mut subjects) = (to.components.clone(), to.subjects.clone());
    for (name, subject) in current.subjects.iter().filter(|(name, _)| !to.subjects.contains_key(*name)) {
        let subject_files = subject.files.iter().filter_map(|path| current.components.get_key_value(path));
        for (path, component) in subject_files {
            components.entry(path.clone()).or_insert_with(|| component.clone());
        }
        subjects.insert(name.clone(), subject.clone());
    }
    let mut next = build_next(Some(current), provenance, origin, components, subjects);
    next.floors.clone_from(&to.floors);
    next.order.clone_from(&to.order);
    next.bundles.clone_from(&to.bundles);
    next.waivers = to.waivers.iter().filter(|waiver| next.made < waiver.until).cloned().collect();
    next
}

/// Builds a new baseline with unchanged files; the caller then modifies its rules.
pub fn for_rule_change(current: &Baseline, provenance: Provenance) -> Baseline {
    let (components, subjects) = (current.components.clone(), current.subjects.clone());
    build_next(Some(current), provenance, BaselineOrigin::Rules, components, subjects)
}

pub(crate) fn build_next(
    before: Option<&Baseline>,
    provenance: Provenance,
    origin: BaselineOrigin,
    components: BTreeMap<AbsolutePath, Component>,
    subjects: BTreeMap<String, Subject>,
) -> Baseline {
    let Provenance { cluster, made, by, reason, expires } = provenance;
    let generation = before.map_or(BaselineGeneration(1), |before| before.generation.next());
    let known = before.map(|before| former_contents(before, &components)).unwrap_or_default();
    let (floors, order, waivers) = before
        .map(|before| (before.floors.clone(), before.order.clone(), before.waivers.clone()))
        .unwrap_or_default();
    let bundles = before.map(|before| before.bundles.clone()).unwrap_or_default();
    // Drop expired waivers.
    let waivers = waivers.into_iter().filter(|waiver| made < waiver.until).collect();
    Baseline {
        cluster,
        generation,
        made,
        by,
        origin,
        reason,
        expires,
        components,
        subjects,
        known,
        floors,
        order,
        waivers,
        bundles,
    }
}

/// Returns the earlier contents of files that have since changed, newest first.
fn former_contents(
    before: &Baseline,
    components: &BTreeMap<AbsolutePath, Component>,
) -> BTreeMap<AbsolutePath, Vec<KnownContent>> {
    let mut known: BTreeMap<AbsolutePath, Vec<KnownContent>> = BTreeMap::new();
    let of_before = before.components.iter().map(|(path, component)| {
        let (content, package) = (component.content.clone(), component.package.clone());
        (path, KnownContent { generation: before.generation, content, package })
    });
    let earlier =
        before.known.iter().flat_map(|(path, all)| all.iter().map(move |entry| (path, entry.clone())));
    for (path, former) in of_before.chain(earlier) {
        // Forget files that are no longer in the baseline.
        let Some(now) = components.get(path) else { continue };
        let all = known.entry(path.clone()).or_default();
        let is_new = now.content != former.content && all.iter().all(|other| other.content != former.content);
        if is_new && all.len() < KNOWN_CONTENTS_MAX {
            all.push(former);
        }
    }
    known.retain(|_, all| !all.is_empty());
    known
}

fn has_same_content_and_access(left: &Component, right: &Component) -> bool {
    (&left.content, left.mode, left.uid, left.gid) == (&right.content, right.mode, right.uid, right.gid)
}

/// Returns the files that each subject depends on, merged over all `nodes`.
fn merge_subjects(nodes: &BTreeMap<NodeName, NodeInventory>) -> BTreeMap<String, Subject> {
    let mut subjects: BTreeMap<String, Subject> = BTreeMap::new();
    for (name, subject) in nodes.values().flat_map(|node| &node.subjects) {
        let all = subjects.entry(name.clone()).or_default();
        all.files.extend(subject.files.keys().cloned());
        all.problems.extend(subject.problems.iter().cloned());
    }
    for (name, all) in &mut subjects {
        for subject in nodes.values().filter_map(|node| node.subjects.get(name)) {
            let lacks = all.files.iter().filter(|path| !subject.files.contains_key(path));
            all.optional.extend(lacks.cloned());
        }
    }
    subjects
}

#[cfg(test)]
mod tests;
