//! Checks that the commands and options that messages, articles and the manual quote exist.

use clap::Command;
use std::path::{Path, PathBuf};

/// The texts that precede a quoted command.
const INTRODUCERS: [&str; 4] = ["`", "\"", ": ", "run "];

/// Strings that begin with the program's name, but are a line of `pg_ident.conf` and the header of a vote record.
const NOT_COMMANDS: [&str; 2] = ["root ", "vote 1"];

fn collect_files(dir: &Path, files: &mut Vec<PathBuf>) {
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if ["tests", "tests.rs", "testing", "quoted_commands.rs"].contains(&name.as_str()) {
            continue;
        } else if path.is_dir() {
            collect_files(&path, files);
        } else if path.extension().is_some_and(|it| it == "rs" || it == "toml" || it == "md") {
            files.push(path);
        }
    }
}

/// The command lines in a file without its tests, each without the program's name.
fn find_command_lines(text: &str) -> Vec<String> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let joined = product.split("\\\n").map(str::trim_start).collect::<String>();
    let starts = joined.match_indices("steadfast ");
    let quoted = starts.filter(|(at, _)| INTRODUCERS.iter().any(|text| joined[..*at].ends_with(text)));
    let lines = quoted.filter_map(|(at, name)| {
        joined[at + name.len()..].split(['`', '"', ';', ',', '\n', '\\', '|']).next()
    });
    lines.filter(|line| !NOT_COMMANDS.contains(line)).map(str::to_owned).collect()
}

/// The first subcommand or option of `line` that does not exist. Placeholders and values are not checked.
fn find_unknown_word<'l>(program: &Command, line: &'l str) -> Option<&'l str> {
    let (mut command, mut has_options) = (program, false);
    for word in line.split_whitespace().map(|word| word.trim_end_matches(['.', ':', ')'])) {
        let is_name =
            |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        if word == "--" || word == "steadfast" {
            break;
        } else if let Some(option) = word.strip_prefix("--").and_then(|rest| rest.split('=').next()) {
            has_options = true;
            if is_name(option) && command.get_arguments().all(|known| known.get_long() != Some(option)) {
                return Some(word);
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if command.has_subcommands() && command.get_positionals().next().is_none() && !has_options {
            return (is_name(word) && !word.starts_with('-')).then_some(word);
        }
    }
    None
}

fn built_program() -> Command {
    let mut program = crate::help::command();
    program.build();
    program
}

#[test]
fn quoted_commands_and_options_exist() {
    let (top, program) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.."), built_program());
    let (mut files, mut errors, mut count) = (Vec::new(), Vec::new(), 0);
    ["crates", "docs", "examples"].iter().for_each(|dir| collect_files(&top.join(dir), &mut files));
    for file in files {
        for line in find_command_lines(&std::fs::read_to_string(&file).unwrap()) {
            count += 1;
            let name = file.strip_prefix(&top).unwrap().display();
            errors
                .extend(find_unknown_word(&program, &line).map(|word| format!("{name}: {word} in `{line}`")));
        }
    }
    assert!(count > 500, "only {count} commands were found");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn unknown_commands_and_options_are_found() {
    let text = "run `steadfast restore {file} \\\n  --if-not-member`, `steadfast group mvoe` or: steadfast init --json";
    let (program, lines) = (built_program(), find_command_lines(text));
    let unknown: Vec<_> = lines.iter().map(|line| find_unknown_word(&program, line)).collect();
    assert_eq!(unknown, [Some("--if-not-member"), Some("mvoe"), None]);
}
