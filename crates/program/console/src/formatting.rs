//! Text formatting helpers shared by several pages.

use api::{GroupStatus, NodeState, ProtectionMechanism};
use maud::{Html, html};

/// Renders text, with the parts between backticks as `<code>`.
pub(crate) fn render_inline_code(text: &str) -> Html {
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// Renders an RFC 3339 timestamp to the minute: `2026-11-22 18:30`.
pub(crate) fn date_and_time(timestamp: &str) -> Html {
    time_element(timestamp, 0..16)
}

/// Renders an RFC 3339 timestamp to the second.
pub(crate) fn precise_time(timestamp: &str) -> Html {
    time_element(timestamp, 0..19)
}

/// Renders the characters `part` of a timestamp in UTC. The script replaces them with those of the local time.
fn time_element(timestamp: &str, part: std::ops::Range<usize>) -> Html {
    let text = timestamp.get(part.clone()).unwrap_or(timestamp).replace('T', " ");
    html! { time datetime=(timestamp) data-part={ (part.start) "," (part.end) } { (text) } }
}

/// Builds a URL from a path and query parameters, omitting empty values.
pub(crate) fn build_url(path: &str, query: &[(&str, &str)]) -> String {
    let pairs = query.iter().copied().filter(|(_, value)| !value.is_empty());
    api::client::with_query(path, &pairs.collect::<std::collections::BTreeMap<_, _>>())
}

/// Formats the upper bound of a delay, rounded up: `13.6 s at most`.
pub(crate) fn format_max_delay(ms: u64) -> String {
    match ms {
        0 => "no delay".to_owned(),
        1..60_000 => {
            let tenths = ms.div_ceil(100);
            format!("{}.{} s at most", tenths / 10, tenths % 10)
        }
        _ => format!("{} min at most", ms.div_ceil(60_000)),
    }
}

/// Renders the time of day of an RFC 3339 timestamp.
pub(crate) fn time_of_day(timestamp: &str) -> Html {
    time_element(timestamp, 11..19)
}

/// Joins names as `n1, n2 and n3`. More than five names are abbreviated.
pub(crate) fn join_names(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [a, b, c, rest @ ..] if rest.len() > 2 => format!("{a}, {b}, {c} and {} more", rest.len()),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

/// Describes the mechanism that prevents a group from running on two nodes after its owner is lost.
pub(crate) fn protection_label(group: &GroupStatus) -> &str {
    match &group.protected_by {
        Some(ProtectionMechanism::Gate | ProtectionMechanism::GateNftables) => "lease gate",
        Some(ProtectionMechanism::Watchdog) => "watchdog",
        Some(ProtectionMechanism::Reservation) => "disk reservation",
        Some(ProtectionMechanism::NoneNeeded) => "may briefly run on two nodes",
        Some(ProtectionMechanism::Assumption) => "assumed maximum stall time",
        Some(ProtectionMechanism::Nothing) => "no split-brain protection",
        Some(ProtectionMechanism::Other(word)) => word.as_str(),
        None => "",
    }
}

/// Returns the label for a node state.
pub(crate) fn node_state_label(state: &NodeState) -> &str {
    match state {
        NodeState::Draining => "drained",
        NodeState::Refusing => "refuses this node",
        NodeState::Maintenance => "in maintenance mode",
        other => other.as_str(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_rounded_up() {
        let formatted = [0, 1, 1_450, 1_500, 13_501, 60_000, 61_000].map(format_max_delay);
        let expected = [
            "no delay",
            "0.1 s at most",
            "1.5 s at most",
            "1.5 s at most",
            "13.6 s at most",
            "1 min at most",
            "2 min at most",
        ];
        assert_eq!(formatted, expected);
    }

    #[test]
    fn lists_end_with_and() {
        assert_eq!(
            [join_names(&[]), join_names(&["a"]), join_names(&["a", "b", "c"])],
            ["", "a", "a, b and c"]
        );
    }
}
