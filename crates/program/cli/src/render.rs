//! Renders API responses as text. Each function is pure and maps a response and a width to lines.
//!
//! All text from a node passes through [`crate::paint::sanitize`].

pub(crate) mod apply;
pub(crate) mod baseline;
pub(crate) mod bundle;
pub(crate) mod check;
pub(crate) mod components;
pub(crate) mod doctor;
pub(crate) mod events;
pub(crate) mod groups;
pub(crate) mod history;
pub(crate) mod nodes;
pub(crate) mod plan;
pub(crate) mod protection;
mod replication;
pub(crate) mod rollout;
#[cfg(test)]
pub(crate) mod samples;
pub(crate) mod status;
pub(crate) mod types;

use crate::paint::{Tone, paint, sanitize, tone};

/// A state that is coloured in tables and details.
trait StateTone: std::fmt::Display {
    /// Returns the tone of the state, or `None` for plain text.
    fn tone(&self) -> Option<Tone>;
}

/// Implements [`StateTone`]. States that are not listed, including unknown ones, are warnings.
macro_rules! state_tones {
    ($($state:ty { $($variants:pat => $tone:expr),+ })+) => {$(
        impl StateTone for $state {
            fn tone(&self) -> Option<Tone> {
                match self {
                    $($variants => $tone,)+
                    _ => Some(Tone::Warning),
                }
            }
        }
    )+};
}

state_tones! {
    api::NodeState { Self::Up => Some(Tone::Good), Self::Down | Self::Isolated | Self::Refusing => Some(Tone::Bad) }
    api::UpDown { Self::Up => Some(Tone::Good), Self::Down => Some(Tone::Bad) }
    api::GroupState { Self::Online => Some(Tone::Good), Self::Failed => Some(Tone::Bad), Self::Offline => None }
    api::ResourceState { Self::Online => Some(Tone::Good), Self::Failed => Some(Tone::Bad), Self::Offline => None }
    api::RolloutState { Self::Failed => Some(Tone::Bad) }
    api::RolloutNodeState { Self::Failed => Some(Tone::Bad) }
}

/// Colours the state of a node, network, group, resource or rollout.
fn colour_state(state: &impl StateTone) -> String {
    let word = sanitize(&state.to_string());
    match state.tone() {
        Some(emphasis) => tone(&word, emphasis),
        None => word,
    }
}

/// Returns the JSON name of an API enum value.
pub(crate) use api::json_name;

/// Formats an age as `12 s ago`, or as `now` below one second, because several heartbeats arrive per second.
fn format_age(ms: u64) -> String {
    if ms < 1000 { "now".to_owned() } else { format!("{} ago", format_duration(ms)) }
}

/// Formats a duration compactly, rounding down: `0.4 s`, `12 s`, `3 min`, `2 h`, `5 d`.
fn format_duration(ms: u64) -> String {
    match ms / 1000 {
        0..10 => format!("{}.{} s", ms / 1000, ms % 1000 / 100),
        seconds @ 10..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// Renders `label  value` lines with aligned labels and wrapped values. Values may contain tone markers.
fn labelled_lines(facts: &[(&str, String)], width: Option<u16>) -> String {
    let widest = facts.iter().map(|(label, _)| label.len()).max().unwrap_or(0) + 2;
    let line = |(label, value): &(&str, String)| {
        let gap = " ".repeat(widest - label.len());
        format!("{}{gap}{}\n", tone(label, Tone::Strong), wrap(value, width, widest))
    };
    facts.iter().map(line).collect()
}

/// Word-wraps `text` to the columns from `indent` to `width`. The caller indents the first line.
pub(crate) fn wrap(text: &str, width: Option<u16>, indent: usize) -> String {
    let Some(width) = width else { return text.to_owned() };
    let columns = |text: &str| paint(text, false).chars().count();
    let mut out = String::new();
    let mut column = indent;
    for word in text.split(' ') {
        let wide = columns(word);
        if out.is_empty() {
            column += wide;
        } else if column + 1 + wide > usize::from(width) {
            out.push('\n');
            out.push_str(&" ".repeat(indent));
            column = indent + wide;
        } else {
            out.push(' ');
            column += 1 + wide;
        }
        out.push_str(word);
    }
    out
}

/// Returns the sanitized value, or `-` if there is none.
fn or_dash(value: Option<&str>) -> String {
    value.map_or_else(|| "-".to_owned(), sanitize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_wrap_beside_label() {
        let text = labelled_lines(
            &[("a", "one two".to_owned()), ("long", tone("three four five", Tone::Good))],
            Some(16),
        );
        assert_eq!(paint(&text, false), "a     one two\nlong  three four\n      five\n");
        assert_eq!(wrap("unbreakable", Some(4), 2), "unbreakable");
    }

    #[test]
    fn durations_are_compact() {
        let formatted =
            [0, 450, 9_999, 10_000, 119_999, 120_000, 7_200_000, 172_800_000].map(format_duration);
        assert_eq!(formatted, ["0.0 s", "0.4 s", "9.9 s", "10 s", "119 s", "2 min", "2 h", "2 d"]);
    }
}
