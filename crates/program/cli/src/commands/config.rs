//! `steadfast config`: the history of the cluster configuration.

use super::Format;
use super::apply::{ApplyOptions, report_and_wait};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{ConfigDiffQuery, ConfigVersionInfo, RollbackRequest};

/// The `config` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the last 100 versions with their time and author
    History(Format),
    /// Print a version exactly as it was applied
    Show {
        /// Version number
        version: u64,
        #[command(flatten)]
        format: Format,
    },
    /// Show the change that a version made, or compare two versions
    Diff {
        /// Version to compare with its predecessor or with OTHER [default: the current version]
        version: Option<u64>,
        /// Show the changes from VERSION to this version
        other: Option<u64>,
        #[command(flatten)]
        format: Format,
    },
    /// Apply an earlier version as a new version
    ///
    /// Only the cluster configuration is restored, not data, secrets or group moves. A second rollback without a
    /// version undoes the first.
    Rollback {
        /// Version to restore [default: the one before the current version]
        version: Option<u64>,
        #[command(flatten)]
        options: ApplyOptions,
    },
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (client, width) = (context.client()?, context.out.width());
    match command {
        Command::History(Format { json: true }) => context.out.json(&client.config_versions().await?)?,
        Command::History(_) => {
            let rows = client.config_versions().await?.iter().map(history_row).collect();
            context.out.data(&table(&["VERSION", "TIME", "AUTHOR", "CHANGE"], rows, width))?;
        }
        Command::Show { version, format } => {
            let shown = client.config_text(version).await?;
            match format.json {
                true => context.out.json(&shown)?,
                false if context.out.is_terminal() => {
                    context.out.data(&render_lines(&shown.text, |_| None))?;
                }
                false => context.out.bytes(shown.text.as_bytes())?,
            }
        }
        Command::Diff { version, other, format } => {
            let query = ConfigDiffQuery { from: other.and(version), to: other.or(version) };
            let found = client.config_diff(&query).await?;
            match format.json {
                true => context.out.json(&found)?,
                false if found.diff.is_empty() => {
                    context.out.message(&format!("versions {} and {} are identical", found.from, found.to));
                }
                false => context.out.data(&render_lines(&found.diff, diff_tone))?,
            }
        }
        Command::Rollback { version, options } => {
            let (dry_run, skip_validation) = (options.dry_run, options.skip_validation);
            // The number only labels diagnostics. The node determines the previous version again, atomically.
            let number = match version {
                Some(number) => Some(number),
                None => client.config_versions().await?.last().and_then(|info| info.version.checked_sub(1)),
            };
            let response =
                client.config_rollback(&RollbackRequest { version, dry_run, skip_validation }).await;
            let name = number
                .map_or_else(|| "the previous version".to_owned(), |number| format!("version {number}"));
            return report_and_wait(context, &options, &name, response).await;
        }
    }
    Ok(Exit::Done)
}

fn history_row(info: &ConfigVersionInfo) -> Vec<String> {
    let or_dash = |text: &Option<String>| sanitize(text.as_deref().unwrap_or("-"));
    let current = if info.current { " (current)" } else { "" };
    let change = format!("{}{current}", sanitize(&info.description()));
    vec![info.version.to_string(), or_dash(&info.time), or_dash(&info.author), change]
}

pub(super) fn diff_tone(line: &str) -> Option<Tone> {
    match line.chars().next() {
        Some('+') => Some(Tone::Good),
        Some('-') => Some(Tone::Bad),
        _ => None,
    }
}

/// Escapes the control characters in each line, except for tabs.
pub(super) fn render_lines(text: &str, tone_of: impl Fn(&str) -> Option<Tone>) -> String {
    let render = |line: &str| {
        let escaped = line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t");
        tone_of(line).map_or_else(|| escaped.clone(), |emphasis| tone(&escaped, emphasis)) + "\n"
    };
    text.lines().map(render).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use clap::Parser as _;

    #[test]
    fn diff_escapes_control_characters() {
        let rendered = crate::paint::paint(&render_lines("+\ta\u{9b}2J\r\n b", diff_tone), false);
        assert_eq!(rendered, "+\ta\\u{9b}2J\n b\n");
    }

    #[test]
    fn contradictory_and_invalid_options_are_usage_errors() {
        let parses = |line: &str| Cli::try_parse_from(format!("steadfast {line}").split(' ')).is_ok();
        assert!(parses("apply -f x --wait --rollback-on-failure --timeout 1m"));
        assert!(parses("config rollback 3 --wait --json"));
        for line in [
            "apply -f x --wait --dry-run",
            "apply -f x --rollback-on-failure --dry-run",
            "apply -f x --timeout 1m",
            "apply -f x --wait --timeout 0s",
            "apply -f x --wait --timeout 25h",
            "config show latest",
            "config rollback -1",
        ] {
            assert!(!parses(line), "{line}");
        }
    }
}
