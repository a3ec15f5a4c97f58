//! Formats a diff as human-readable text.

use super::{Change, ChangeKind, Diff, Item, KeyChange};
use std::fmt;

impl Diff {
    /// Returns the diff as lines without control characters. The result is never empty: if nothing changes,
    /// one line states that.
    pub fn lines(&self) -> Vec<String> {
        if self.changes.is_empty() {
            let only_text = "only comments or formatting changed; cluster behavior is unchanged";
            let nothing = "no changes: this configuration is already applied";
            return vec![if self.text_differs { only_text } else { nothing }.to_owned()];
        }
        let mut lines: Vec<String> = self.changes.iter().flat_map(change_lines).collect();
        let removed = self.count_changes(ChangeKind::Removed);
        if removed > 0 {
            lines.push(format!("objects that the file omits are removed: {removed} in total"));
        }
        lines
    }

    /// Returns a one-line summary for an event: the first few changes by name, then a count of the rest.
    pub fn summary(&self) -> String {
        if self.changes.is_empty() {
            return self.lines().concat();
        }
        /// The number of changes listed by name. More would make the log line too long.
        const NAMED_MAX: usize = 5;
        let name = |change: &Change| format!("{} {}", change.item, change.kind);
        let mut named: Vec<String> = self.changes.iter().take(NAMED_MAX).map(name).collect();
        if self.changes.len() > NAMED_MAX {
            named.push(format!("and {} more changes", self.changes.len() - NAMED_MAX));
        }
        named.join(", ")
    }

    fn count_changes(&self, kind: ChangeKind) -> usize {
        self.changes.iter().filter(|change| change.kind == kind).count()
    }
}

impl fmt::Display for Diff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines().iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Node(node) => write!(f, "node {node}"),
            Self::Type(kind) => write!(f, "type {kind}"),
            Self::Group(group) => write!(f, "group {group}"),
            Self::Resource(group, resource) => write!(f, "resource {group}/{resource}"),
        }
    }
}

impl fmt::Display for ChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Removed => "removed",
            Self::Renamed => "renamed",
        })
    }
}

fn change_lines(change: &Change) -> Vec<String> {
    let sign = match change.kind {
        ChangeKind::Added => '+',
        ChangeKind::Changed => '~',
        ChangeKind::Removed => '-',
        ChangeKind::Renamed => {
            let former = change.keys.iter().filter_map(|key| key.old.as_ref());
            return former.map(|former| format!("~ {} renamed from {former}", change.item)).collect();
        }
    };
    let mut lines = vec![format!("{sign} {}", change.item)];
    lines.extend(change.keys.iter().map(|key| key_line(sign, key)));
    lines
}

fn key_line(sign: char, change: &KeyChange) -> String {
    let key = &change.key;
    match (&change.old, &change.new) {
        (None, Some(new)) => format!("{sign}   {key} = {new}"),
        (Some(old), None) => format!("{sign}   {key} = {old} -> (unset)"),
        (Some(old), Some(new)) => format!("{sign}   {key} = {old} -> {new}"),
        (None, None) => format!("{sign}   {key}"),
    }
}
