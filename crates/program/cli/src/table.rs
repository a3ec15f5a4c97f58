//! Borderless tables with two spaces between columns, readable by people and by `cut` and `awk`.

use crate::paint::{Tone, tone};
use comfy_table::presets::NOTHING;
use comfy_table::{ColumnConstraint, ContentArrangement, Table};

/// Columns up to this width never wrap. Wider columns and the last column share the remaining space. Names, states
/// and timestamps fit; addresses, reasons and messages wrap.
const NARROW_CHARS: u16 = 24;

/// Renders a table at most `width` characters wide. Without a width (no terminal), nothing is wrapped.
pub(crate) fn table(header: &[&str], rows: Vec<Vec<String>>, width: Option<u16>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    match width {
        Some(width) => table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width),
        None => table.set_content_arrangement(ContentArrangement::Disabled),
    };
    table.set_header(header.iter().map(|title| tone(title, Tone::Strong)));
    table.add_rows(rows);
    let widths = table.column_max_content_widths();
    let last = widths.len().saturating_sub(1);
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, if index == last { 0 } else { 2 }));
        if widths[index] <= NARROW_CHARS && index != last {
            column.set_constraint(ColumnConstraint::ContentWidth);
        }
    }
    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paint::paint;

    fn rows() -> Vec<Vec<String>> {
        let long = "the quick brown fox jumps over the lazy dog, again and again and again";
        vec![
            vec!["n1".to_owned(), tone("up", Tone::Good), long.to_owned()],
            vec!["n2".to_owned(), tone("down", Tone::Bad), "short".to_owned()],
        ]
    }

    #[test]
    fn wide_columns_wrap_and_narrow_ones_do_not() {
        let text = paint(&table(&["NAME", "STATE", "REASON"], rows(), Some(44)), false);
        let expected = "\
NAME  STATE  REASON
n1    up     the quick brown fox jumps over
             the lazy dog, again and again
             and again
n2    down   short
";
        assert_eq!(text, expected);
    }

    #[test]
    fn colours_do_not_change_the_layout() {
        let marked = table(&["NAME", "STATE", "REASON"], rows(), Some(44));
        let painted = paint(&marked, true);
        assert!(painted.contains("\u{1b}[32mup\u{1b}[0m     the quick"), "{painted:?}");
    }

    #[test]
    fn rows_do_not_wrap_without_terminal() {
        let text = table(&["NAME", "STATE", "REASON"], rows(), None);
        assert_eq!(text.lines().count(), 3, "{text}");
    }
}
