//! Generates `docs/command-line.md` from the command definitions and settings, and checks that it is current.

use crate::args::Cli;
use crate::exit::Exit;
use crate::golden::check_at;
use crate::settings::{self, Setting};
use clap::{Arg, Command, CommandFactory};
use std::fmt::Write as _;

#[test]
fn reference_page_is_current() {
    check_at("../../../docs/command-line.md", &generate_reference());
}

#[test]
fn every_global_option_is_declared_in_settings() {
    let command = Cli::command();
    let known = |arg: &Arg| {
        let long = format!("--{}", arg.get_long().unwrap());
        settings::ALL.iter().any(|setting| setting.option.split(' ').next() == Some(long.as_str()))
    };
    for arg in command.get_arguments().filter(|arg| arg.is_global_set()) {
        assert!(known(arg), "{arg} is not declared in settings.rs");
    }
}

#[test]
fn documented_commands_parse() {
    let top = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let pages = std::fs::read_dir(top.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let text: String = pages.chain([top.join("README.md")]).flat_map(std::fs::read_to_string).collect();
    let lines = text.split("```sh\n").skip(1).flat_map(|block| block.split("```").next().unwrap().lines());
    let commands = lines
        .flat_map(|line| line.split("&&"))
        .filter_map(|line| line.trim().split(['#', '>', '<', '|', ';', '\\']).next());
    let commands: Vec<_> = commands.filter(|line| line.starts_with("steadfast ")).collect();
    let is_refused = |line: &&&str| {
        // Spaces inside quotes do not separate arguments.
        let parts = line.split(if line.contains('\'') { '\'' } else { '"' }).enumerate();
        let line: String = parts.map(|(index, part)| part.replace(' ', [" ", "_"][index % 2])).collect();
        // The name of a shell variable stands for its value.
        Cli::command()
            .try_get_matches_from(line.replace('$', "").split_whitespace())
            .is_err_and(|error| error.use_stderr())
    };
    assert!(commands.len() > 50);
    assert_eq!(commands.iter().filter(is_refused).collect::<Vec<_>>(), [&""; 0]);
}

fn generate_reference() -> String {
    let mut command = crate::help::command();
    command.build();
    let mut out = String::from(INTRODUCTION);
    out.push_str("\n## Exit codes\n\n| Code | Meaning |\n|---|---|\n");
    for (exit, meaning) in Exit::MEANINGS {
        let _ = writeln!(out, "| {} | {meaning} |", exit.code());
    }
    out.push_str(SETTINGS);
    for setting in settings::ALL {
        out.push_str(&setting_row(setting));
    }
    out.push_str("\n## Commands\n");
    write_subcommands(&command, "steadfast", &mut out);
    out
}

const INTRODUCTION: &str = "\
# The command line

This page is generated from the program; do not edit it. To regenerate it, run
`UPDATE_GOLDEN=1 cargo test -p cli`.

Commands print data to standard output and all other messages to standard error. `--json` prints the
response of the HTTP API as one indented document. Streaming commands (`events --follow`,
`status --watch`) print one document per line. An error message states what failed, why, and which
command to run next.

Commands prompt only on a terminal. Those with the option `--yes` ask for confirmation if they would leave
a group down as a side effect, but only if an interactive shell has started them, directly or through `sudo` or `doas`.
`demo` offers to keep its cluster running, `join --token -` prompts for the
token, and `secret set` for the value.

Secrets on the command line are visible in the process list. Pass the join token on standard input
(`join --token -`), and keep API tokens in files (`--api-token-file`).
";

const SETTINGS: &str = "
## Global options and environment variables

An option overrides its environment variable, which overrides the default. Commands connect to the
local socket unless a server is specified. `--socket` and `--config` override `STEADFAST_SERVER`.

| Option | Variable | Default | Meaning |
|---|---|---|---|
";

fn setting_row(setting: &Setting) -> String {
    let code = |text: &str| if text.is_empty() { String::new() } else { format!("`{text}`") };
    let Setting { option, variable, default, meaning } = setting;
    format!("| {} | {} | {default} | {meaning} |\n", code(option), code(variable))
}

fn write_subcommands(command: &Command, path: &str, out: &mut String) {
    for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help" && !sub.is_hide_set()) {
        let path = format!("{path} {}", sub.get_name());
        if sub.has_subcommands() {
            write_subcommands(sub, &path, out);
        } else {
            write_command(sub, &path, out);
        }
    }
}

fn write_command(command: &Command, path: &str, out: &mut String) {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
    let _ = write!(out, "\n### {path}\n\n{}\n", about.unwrap_or_default());
    let own = |arg: &&Arg| !arg.is_global_set() && !matches!(arg.get_id().as_str(), "help" | "version");
    let mut own = command.get_arguments().filter(own).peekable();
    if own.peek().is_some() {
        out.push_str("\n| Argument | Meaning |\n|---|---|\n");
    }
    for arg in own {
        let meaning = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
        let possible: Vec<_> =
            arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
        let possible = match &possible[..] {
            [] => String::new(),
            _ if !arg.get_action().takes_values() => String::new(),
            values => format!(" ({})", values.join(", ")),
        };
        let required = if arg.is_required_set() { "" } else { ", optional" };
        let short = arg.get_short().map_or_else(String::new, |short| format!("-{short}, "));
        // An unescaped `|`, as in `<on|off>`, would end the table cell.
        let arg = arg.to_string().replace('|', "\\|");
        let _ = writeln!(out, "| `{short}{arg}`{required} | {}{possible} |", meaning.replace('\n', " "));
    }
    let after_help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    if let Some(examples) = after_help.strip_prefix("Examples:") {
        let _ = writeln!(out, "\n```sh{}\n```", examples.replace("\n  ", "\n"));
    }
}
