//! The output of `apply`: the diff, and diagnostics with their source lines.

use crate::paint::{Tone, sanitize, tone};
use api::Diagnostic;

/// The number of characters shown of a long source line, so that it fits beside the line number.
const SOURCE_CHARS: usize = 72;

/// Renders the diff, one change per line.
pub(crate) fn diff(lines: &[String]) -> String {
    let line = |line: &String| {
        let text = sanitize(line);
        let emphasis = match text.trim_start().chars().next() {
            Some('+') => Tone::Good,
            Some('-') => Tone::Bad,
            Some('~') => Tone::Warning,
            _ => return format!("{text}\n"),
        };
        format!("{}\n", tone(&text, emphasis))
    };
    lines.iter().map(line).collect()
}

/// Renders the service interruptions that the change would cause, one per line.
pub(crate) fn interruptions(lines: &[String]) -> String {
    let line = |line: &String| format!("{}\n", tone(&format!("! {}", sanitize(line)), Tone::Warning));
    lines.iter().map(line).collect()
}

/// Renders error diagnostics for `file`.
pub(crate) fn render_errors(file: &str, diagnostics: &[Diagnostic]) -> String {
    diagnostics
        .iter()
        .map(|diagnostic| render_diagnostic(&tone("error:", Tone::Bad), Tone::Bad, file, diagnostic))
        .collect()
}

/// Renders warning diagnostics for `file`.
pub(crate) fn warnings(file: &str, diagnostics: &[Diagnostic]) -> String {
    diagnostics
        .iter()
        .map(|diagnostic| {
            render_diagnostic(&tone("warning:", Tone::Warning), Tone::Warning, file, diagnostic)
        })
        .collect()
}

/// Renders one diagnostic: the position and message, the source line, and carets under the span.
fn render_diagnostic(prefix: &str, emphasis: Tone, file: &str, diagnostic: &Diagnostic) -> String {
    let Diagnostic { line, column, .. } = diagnostic;
    let number = line.to_string();
    let margin = " ".repeat(number.len());
    let (source, before, length) = source_window(diagnostic);
    let caret = tone(&"^".repeat(length), emphasis);
    let mut text =
        format!("{prefix} {}:{line}:{column}: {}\n", sanitize(file), sanitize(&diagnostic.message));
    text.push_str(&format!("{margin} |\n{number} | {source}\n{margin} | {}{caret}\n", " ".repeat(before)));
    if let Some(suggestion) = &diagnostic.suggestion {
        text.push_str(&format!("{margin} = try: {}\n", sanitize(suggestion)));
    }
    text
}

/// Returns the part of the source line around the span, the span's offset in that part, and the number of
/// characters to underline. Each character must take one column, so tabs and control characters become spaces.
fn source_window(diagnostic: &Diagnostic) -> (String, usize, usize) {
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    let source: Vec<char> = diagnostic.source_line.chars().map(printable).collect();
    let before = (diagnostic.column.saturating_sub(1) as usize).min(source.len());
    let start = if source.len() <= SOURCE_CHARS { 0 } else { before.saturating_sub(SOURCE_CHARS / 3) };
    let end = (start + SOURCE_CHARS).min(source.len());
    let length = (diagnostic.length as usize).clamp(1, end.saturating_sub(before).max(1));
    let text: String = source[start..end].iter().collect();
    (sanitize_same_width(&text), before - start, length)
}

/// Like [`sanitize`], but preserves the width: a character that would be escaped becomes a question mark.
fn sanitize_same_width(text: &str) -> String {
    let plain = |c: char| if sanitize(c.encode_utf8(&mut [0; 4])).chars().count() == 1 { c } else { '?' };
    text.chars().map(plain).collect::<String>().trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::check;
    use crate::paint::paint;

    fn diagnostic(line: u32, column: u32, length: u32, source_line: &str) -> Diagnostic {
        let (message, source_line) = ("unknown resource type `ip-adress`".to_owned(), source_line.to_owned());
        Diagnostic { line, column, length, message, suggestion: None, source_line }
    }

    #[test]
    fn diagnostic_shows_source_line_and_caret() {
        let mut first = diagnostic(12, 8, 11, "type = \"ip-adress\"");
        first.suggestion = Some("ip-address".to_owned());
        let long = format!("{}type = \"x\"{}", "a = 1, ".repeat(30), ", b = 2".repeat(30));
        let all = [
            first,
            diagnostic(100, 218, 3, &long),
            diagnostic(3, 2, 4, "\tname"),
            diagnostic(4, 9, 5, "short"),
        ];
        check("places.txt", &paint(&render_errors("cluster.toml", &all), false));
    }

    #[test]
    fn extreme_diagnostics_keep_layout() {
        for (column, length) in [(0, 0), (1, 0), (u32::MAX, u32::MAX), (3, u32::MAX)] {
            for source in ["", "x", "\u{1b}[2J\u{202e}", &"ä".repeat(5000)] {
                let text = paint(&render_errors("f", &[diagnostic(1, column, length, source)]), false);
                assert_eq!(text.lines().count(), 4, "{text}");
                assert!(!text.contains('\u{1b}') && text.lines().all(|line| line.chars().count() < 160));
            }
        }
    }

    #[test]
    fn diff_lines_keep_their_signs() {
        let lines = ["+ group web", "- group old", "~ group db: profile", "cluster shop"].map(str::to_owned);
        assert_eq!(paint(&diff(&lines), false), format!("{}\n", lines.join("\n")));
        assert!(paint(&diff(&lines), true).starts_with("\u{1b}[32m+ group web\u{1b}[0m\n"));
    }
}
