//! The layout of `--help`: commands grouped by task, and examples for the common ones.
//!
//! clap lists subcommands under a single heading, so the top-level list is rendered here from their descriptions.

use crate::args::Cli;
use clap::{Command, CommandFactory};
use std::fmt::Write as _;

/// The width in columns to which the command list is wrapped.
const WIDTH: usize = 80;

/// The column at which the description of a command starts.
const DESCRIPTION_COLUMN: usize = 15;

/// Every visible top-level command, under its heading.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Set up a cluster", &["demo", "run", "init", "token", "join", "witness", "quorum"]),
    (
        "Configure",
        &["adopt", "apply", "config", "files", "export", "import", "type", "attribute", "secret", "notify"],
    ),
    (
        "Inspect",
        &[
            "status", "console", "history", "events", "logs", "explain", "doctor", "report", "check",
            "drill", "plan", "preview",
        ],
    ),
    ("Operate", &["group", "resource", "volume", "node", "maintenance", "cluster", "backup", "restore"]),
    ("Manage components", &["component", "baseline", "repair", "bundle", "rollout", "guard"]),
    ("Control access", &["credential", "session"]),
    ("Get help", &["completion", "man"]),
];

/// A command's path, and its examples as pairs of purpose and arguments.
const EXAMPLES: [(&str, &[(&str, &str)]); 16] = [
    ("init", &[("Create the cluster `shop` on this node", "init --name shop")]),
    (
        "join",
        &[("Join through a member, reading the token from standard input", "join 10.0.0.1:7400 --token -")],
    ),
    ("token create", &[("Admit a node", "token create"), ("Admit a witness", "token create --witness")]),
    (
        "apply",
        &[
            ("Show what would change", "apply -f cluster.toml --dry-run"),
            ("Apply it", "apply -f cluster.toml"),
            ("Wait until it runs, and undo it if it fails", "apply -f cluster.toml --rollback-on-failure"),
        ],
    ),
    (
        "files publish",
        &[
            ("After an edit on this node", "files publish web"),
            ("From a git checkout", "files publish web --from ."),
        ],
    ),
    ("status", &[("Refresh continuously", "status --watch"), ("Print JSON for a script", "status --json")]),
    (
        "events",
        &[("Follow the events of all nodes", "events --follow"), ("Show the last hour", "events --since 1h")],
    ),
    (
        "explain",
        &[("Explain why a group runs where it does", "explain web"), ("Look up an event", "explain 1135")],
    ),
    ("doctor", &[("Diagnose the cluster and run the safe repairs", "doctor --fix")]),
    ("check", &[("Test every single failure against the running cluster", "check")]),
    (
        "plan",
        &[
            ("Show what the loss of a node would cause", "plan --if node:n1=down"),
            ("Plan a file without a cluster", "plan --file cluster.toml"),
        ],
    ),
    ("group move", &[("Move a group and wait until it is online", "group move web --to n2")]),
    ("node drain", &[("Move all groups off a node", "node drain n2"), ("Use it again", "node resume n2")]),
    ("node confirm-down", &[("After checking that n2 is powered off", "node confirm-down n2")]),
    ("maintenance", &[("Suspend automatic actions", "maintenance on"), ("Resume them", "maintenance off")]),
    ("resource clear", &[("Clear a resource's failures, so that it is retried", "resource clear web/site")]),
];

/// Returns the command tree with the grouped list and the examples.
pub(crate) fn command() -> Command {
    let command = Cli::command();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}Run `steadfast help COMMAND` for details and \
         examples.\n\nGlobal options:\n{{options}}{{after-help}}",
        command_list(&command)
    );
    EXAMPLES.iter().fold(command.help_template(template), |command, (path, examples)| {
        let lines =
            examples.iter().map(|(purpose, arguments)| format!("\n  # {purpose}\n  steadfast {arguments}"));
        with_after_help(command, path, format!("Examples:{}", lines.collect::<String>()))
    })
}

fn with_after_help(command: Command, path: &str, text: String) -> Command {
    match path.split_once(' ') {
        Some((parent, rest)) => command.mut_subcommand(parent, |parent| with_after_help(parent, rest, text)),
        None => command.mut_subcommand(path, |command| command.after_help(text)),
    }
}

fn command_list(command: &Command) -> String {
    let mut list = String::new();
    for (heading, names) in GROUPS {
        let _ = writeln!(list, "{heading}:");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string);
            let mut line = format!("  {name:<width$}", width = DESCRIPTION_COLUMN - 3);
            for word in about.unwrap_or_default().split(' ') {
                if line.len() + 1 + word.len() > WIDTH {
                    let _ = writeln!(list, "{line}");
                    line = " ".repeat(DESCRIPTION_COLUMN - 1);
                }
                let _ = write!(line, " {word}");
            }
            let _ = writeln!(list, "{line}");
        }
        list.push('\n');
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let command = Cli::command();
        let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<_> = visible.map(Command::get_name).collect();
        let mut listed: Vec<_> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }

    #[test]
    fn every_example_is_a_valid_command_line() {
        for (_, arguments) in EXAMPLES.iter().flat_map(|(_, examples)| *examples) {
            let parsed =
                command().try_get_matches_from(["steadfast"].into_iter().chain(arguments.split(' ')));
            assert!(parsed.is_ok(), "{arguments}: {parsed:?}");
        }
    }

    #[test]
    fn short_help_fits_80_columns() {
        crate::golden::check_screen("help.txt", &command().term_width(WIDTH).render_help().to_string());
    }

    #[test]
    fn help_of_a_subcommand_ends_with_its_examples() {
        let help = command().try_get_matches_from(["steadfast", "group", "move", "--help"]).unwrap_err();
        assert!(help.to_string().ends_with("  steadfast group move web --to n2\n"), "{help}");
    }
}
