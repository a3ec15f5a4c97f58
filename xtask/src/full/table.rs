//! Prints the records of parts as one table, followed by the failed and skipped tests and a summary.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use super::record::{Outcome, Record};
use super::results::ResultsDir;
use super::source::Source;

const HEADER: [&str; 7] = ["Part", "Result", "Time", "Passed", "Failed", "Skipped", "Log"];

/// The state of some parts, compared with the current source.
pub(super) struct Report {
    source: Source,
    rows: Vec<Row>,
}

struct Row {
    part: &'static str,
    log: String,
    /// As [`ResultsDir::read_record`] returns it.
    record: Result<Option<Record>, String>,
}

impl Report {
    pub(super) fn read(results: &ResultsDir, parts: &[&'static str], source: Source) -> Self {
        let row =
            |part| Row { part, log: short_path(&results.log_path(part)), record: results.read_record(part) };
        Self { source, rows: parts.iter().copied().map(row).collect() }
    }

    pub(super) fn all_passed(&self) -> bool {
        self.rows
            .iter()
            .all(|row| matches!(&row.record, Ok(Some(record)) if record.has_passed_on(&self.source)))
    }
}

impl Row {
    fn result_word(&self, source: &Source) -> &'static str {
        match &self.record {
            Err(_) => "damaged",
            Ok(None) => "not run",
            Ok(Some(record)) if record.source != *source && record.outcome != Outcome::Running => "outdated",
            Ok(Some(record)) => record.outcome.as_word(),
        }
    }

    fn table_cells(&self, source: &Source) -> [String; HEADER.len()] {
        let mut cells = HEADER.map(|_| "-".to_owned());
        let [part, result, time, passed, failed, skipped, log] = &mut cells;
        *part = self.part.to_owned();
        *result = self.result_word(source).to_owned();
        let Ok(Some(record)) = &self.record else { return cells };
        log.clone_from(&self.log);
        if record.source != *source {
            *result += &format!(" ({} on {})", record.outcome.as_word(), record.source);
        }
        if !matches!(record.outcome, Outcome::Running | Outcome::Interrupted) {
            *time = format_duration(record.duration);
        }
        if !record.tests.is_empty() {
            *passed = record.tests.passed.to_string();
            *failed = record.tests.failed.len().to_string();
            *skipped = record.tests.skipped.len().to_string();
        }
        cells
    }

    /// The reason for the result, and the failed and skipped tests.
    fn detail_lines(&self) -> Vec<String> {
        let record = match &self.record {
            Err(error) => return vec![format!("damaged record: {error}")],
            Ok(None) => return Vec::new(),
            Ok(Some(record)) => record,
        };
        let reason = match &record.outcome {
            Outcome::Failed(reason) | Outcome::Skipped(reason) => Some(reason.clone()),
            Outcome::Invalidated => Some("the source was changed while the part ran".to_owned()),
            Outcome::Running | Outcome::Interrupted | Outcome::Passed => None,
        };
        let failed = record.tests.failed.iter().map(|test| format!("failed   {test}"));
        let skipped = record.tests.skipped.iter().map(|test| format!("skipped  {test}"));
        reason.into_iter().chain(failed).chain(skipped).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells: Vec<_> = self.rows.iter().map(|row| row.table_cells(&self.source)).collect();
        write!(formatter, "{}", align_columns(HEADER, &cells))?;
        let mut totals = BTreeMap::<_, usize>::new();
        for row in &self.rows {
            let (result, details) = (row.result_word(&self.source), row.detail_lines());
            *totals.entry(result).or_default() += 1;
            if !details.is_empty() {
                writeln!(formatter, "\n{} ({result}):\n  {}", row.part, details.join("\n  "))?;
            }
        }
        let passed = totals.remove("passed").unwrap_or(0);
        let others: String = totals.iter().map(|(result, count)| format!(", {count} {result}")).collect();
        writeln!(formatter, "\nParts on {}: {passed} of {} passed{others}.", self.source, self.rows.len())
    }
}

/// Pads each cell to the width of its column.
pub(super) fn align_columns<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let header = header.map(str::to_owned);
    let lines = || std::iter::once(&header).chain(rows);
    let widths: [usize; N] =
        std::array::from_fn(|column| lines().map(|row| row[column].len()).max().unwrap_or(0));
    let format_row = |row: &[String; N]| {
        let cells: String = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  ")).collect();
        format!("{}\n", cells.trim_end())
    };
    lines().map(format_row).collect()
}

pub(super) fn format_duration(duration: Duration) -> String {
    format!("{}m{:02}s", duration.as_secs() / 60, duration.as_secs() % 60)
}

/// The path from the current directory, if it is below that.
pub(super) fn short_path(path: &Path) -> String {
    let relative = std::env::current_dir().ok().and_then(|dir| path.strip_prefix(dir).ok());
    relative.unwrap_or(path).display().to_string()
}
