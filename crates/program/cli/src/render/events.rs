//! Renders events, one per line, with fixed column widths so that streamed events stay aligned.

use crate::paint::{Tone, sanitize, tone};
use model::stored::EventRecord;

/// Renders one event: time, node, level, ID and text.
pub(crate) fn line(event: &EventRecord) -> String {
    let level = match event.level.as_str() {
        "information" => "info".to_owned(),
        level => sanitize(level),
    };
    let emphasis = match event.level.as_str() {
        "information" => Tone::Faint,
        "warning" => Tone::Warning,
        _ => Tone::Bad,
    };
    let level = tone(&format!("{level:<8}"), emphasis);
    format!("{}  {:<8}  {level}  {:>5}  {}\n", event.time, event.node, event.id, sanitize(&event.text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::check;
    use crate::paint::paint;
    use crate::render::samples;

    #[test]
    fn events_are_aligned_in_columns() {
        let mut events = [samples::event("n1", 1, None), samples::event("database-17", 2, None)];
        events[1].level = "information".to_owned();
        events[1].id = 20501;
        let text: String = events.iter().map(line).collect();
        check("events.txt", &paint(&text, false));
    }
}
