//! Texts that several pages have in common.

use api::{GroupShown, NodeState};
use maud::{Markup, html};

/// A text whose parts between backticks are code.
pub(crate) fn prose(text: &str) -> Markup {
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// A timestamp of RFC 3339 to the minute: `2026-11-22 18:30`.
pub(crate) fn date_and_time(timestamp: &str) -> String {
    timestamp.get(..16).unwrap_or(timestamp).replace('T', " ")
}

/// A link's target with a query, without the empty values.
pub(crate) fn address(path: &str, query: &[(&str, &str)]) -> String {
    let pairs = query.iter().copied().filter(|(_, value)| !value.is_empty());
    api::client::with_query(path, &pairs.collect::<std::collections::BTreeMap<_, _>>())
}

/// A time that is waited at most, rounded up: `13.6 s at most`.
pub(crate) fn at_most(ms: u64) -> String {
    match ms {
        0 => "not at all".to_owned(),
        1..60_000 => {
            let tenths = ms.div_ceil(100);
            format!("{}.{} s at most", tenths / 10, tenths % 10)
        }
        _ => format!("{} min at most", ms.div_ceil(60_000)),
    }
}

/// The time of day in a timestamp of RFC 3339.
pub(crate) fn time_of_day(timestamp: &str) -> &str {
    timestamp.get(11..19).unwrap_or(timestamp)
}

/// Names in a row: `n1, n2 and n3`.
pub(crate) fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [a, b, c, rest @ ..] if rest.len() > 2 => format!("{a}, {b}, {c} and {} more", rest.len()),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

/// What keeps a group from running twice once its node is lost.
pub(crate) fn protection(group: &GroupShown) -> &str {
    match group.protected_by.as_deref() {
        Some("gate" | "gate-nftables") => "the kernel cuts it off",
        Some("watchdog") => "a watchdog ends its node",
        Some("reservation") => "the disk refuses the lost node",
        Some("none-needed") => "it may run twice for a moment",
        Some("assumption") => "as long as a node may stall",
        Some("nothing") => "nothing keeps it from running twice",
        Some(other) => other,
        None => "",
    }
}

/// The state of a node in a word.
pub(crate) fn node_state(state: NodeState) -> &'static str {
    match state {
        NodeState::Up => "up",
        NodeState::Down => "down",
        NodeState::Joining => "joins",
        NodeState::Paused => "paused",
        NodeState::Draining => "drained",
        NodeState::Maintenance => "in maintenance",
        NodeState::Isolated => "cut off",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_rounded_up() {
        let shown = [0, 1, 1_450, 1_500, 13_501, 60_000, 61_000].map(at_most);
        let expected = [
            "not at all",
            "0.1 s at most",
            "1.5 s at most",
            "1.5 s at most",
            "13.6 s at most",
            "1 min at most",
            "2 min at most",
        ];
        assert_eq!(shown, expected);
    }

    #[test]
    fn lists_end_with_and() {
        assert_eq!([list(&[]), list(&["a"]), list(&["a", "b", "c"])], ["", "a", "a, b and c"]);
    }
}
