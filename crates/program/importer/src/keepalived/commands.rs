//! Translates the command and the user of a script, and the `notify` settings.

use super::syntax::{Statement, split_command};
use crate::report::{Origin, Report};
use crate::secrets::redact_secret;

/// Words that only a shell can run.
pub(super) const SHELL_KEYWORDS: [&str; 10] =
    ["if", "for", "while", "case", "cd", "exit", "exec", "!", "[[", "{"];

/// The keyword, the state of a hook, and the state that `notify` passes as an argument.
const STATES: [(&str, &str, &str); 4] = [
    ("notify_master", "active", "MASTER"),
    ("notify_backup", "standby", "BACKUP"),
    ("notify_fault", "fault", "FAULT"),
    ("notify_stop", "shutdown", "STOP"),
];

/// A `[[group.hook]]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hook {
    pub(super) state: &'static str,
    pub(super) command: Vec<String>,
    pub(super) user: Option<String>,
}

/// Whether [`read_hooks`] translates this keyword.
pub(super) fn is_notify_keyword(keyword: &str) -> bool {
    keyword == "notify" || STATES.iter().any(|(known, ..)| *known == keyword)
}

/// Translates a command line; `None` if it is empty. Only a line with shell syntax gets a shell, because a command such
/// as `pgrep -f` would find the shell's own arguments.
pub(super) fn translate_command(line: &str, origin: &Origin, report: &mut Report) -> Option<Vec<String>> {
    let in_shell = |line: &str| Some(["/bin/sh", "-c", line].map(str::to_owned).to_vec());
    let redacted = redact_secret("command", line, origin, report);
    if redacted != line {
        return in_shell(redacted);
    }
    let Some(words) = split_command(line) else { return in_shell(line) };
    let program = &words.first()?.0;
    if words.iter().any(|(word, _)| word.contains(char::REPLACEMENT_CHARACTER)) {
        report.differs(
            origin,
            "the command has bytes that are not UTF-8, which are replaced with U+FFFD; move it into a script",
        );
    }
    let has_operator = |(word, is_bare): &(String, bool)| {
        *is_bare
            && (word.contains(['|', ';', '<', '>', '`'])
                || word.contains("$(")
                || word.contains("&&")
                || word == "&")
    };
    if SHELL_KEYWORDS.contains(&program.as_str()) || words.iter().any(has_operator) {
        report.differs(
            origin,
            "the command has shell syntax and runs with /bin/sh; keepalived 2 passes such operators to the program as \
             arguments, unless it cannot find the program",
        );
        return in_shell(line);
    }
    // `env` searches the PATH and replaces itself with the program.
    let search = program.parse::<model::AbsolutePath>().is_err().then(|| "/usr/bin/env".to_owned());
    Some(search.into_iter().chain(words.into_iter().map(|(word, _)| word)).collect())
}

/// The user and the group that begin at `index` of a statement.
pub(super) fn read_user_words(statement: &Statement, index: usize) -> &[String] {
    statement.mark_read(index + 2);
    let words = statement.words.get(index..).unwrap_or_default();
    &words[..words.len().min(2)]
}

/// The user of a script; `None` for root. `own` has the script's user and group, which override `script_user`.
pub(super) fn translate_user(
    file: &Statement,
    own: &[String],
    origin: &Origin,
    report: &mut Report,
) -> Option<String> {
    let global = || file.all("global_defs").filter_map(|globals| globals.read_last("script_user")).last();
    let words =
        if own.is_empty() { global().map_or(own, |setting| read_user_words(setting, 1)) } else { own };
    let Some(user) = words.first() else {
        report.differs(
            &Origin { line: 1, subject: "script_user".to_owned() },
            "scripts without a user run as root; if the user keepalived_script exists, keepalived uses it, so set `user`",
        );
        return None;
    };
    if let Some(group) = words.get(1).filter(|group| *group != user) {
        report.differs(
            origin,
            format!("the command runs with the primary group of `{user}`, which may not be `{group}`"),
        );
    }
    Some(user.clone()).filter(|user| user != "root")
}

/// Translates `KEYWORD COMMAND [USER [GROUP]]` into the command and the user of a hook.
fn read_notify(
    file: &Statement,
    setting: &Statement,
    report: &mut Report,
) -> Option<(Vec<String>, Option<String>, Origin)> {
    const ADVICE: &str = "put the command and its arguments into one pair of quotes";
    let (origin, user) = (setting.origin(), read_user_words(setting, 2));
    let is_name = |word: &String| {
        !word.starts_with('-') && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-@$".contains(c))
    };
    if !user.iter().all(is_name) {
        // The words are arguments, and may be passwords.
        setting.mark_read(setting.words.len());
        let text = format!(
            "keepalived ignores this line, because only a user and a group can follow the command; {ADVICE}"
        );
        report.no_equivalent(&origin, text);
        return None;
    }
    let Some(command) = translate_command(setting.word(1), &origin, report) else {
        report.no_equivalent(&origin, "the command is empty");
        return None;
    };
    if let Some(user) = user.first() {
        let text = format!(
            "`{user}` is the user of the command, and keepalived ignores the line if there is no such user; if it is an \
             argument, {ADVICE}"
        );
        report.differs(&origin, text);
    }
    let constant = if setting.word(0) == "notify" {
        "; the priority that it receives does not include weights"
    } else {
        ""
    };
    report.differs(
        &origin,
        format!("the command is killed after 30s, and so are processes that it leaves in its process group{constant}"),
    );
    Some((command, translate_user(file, user, &origin, report), origin))
}

/// The hooks of an instance or a sync group, in the order in which keepalived starts them.
pub(super) fn read_hooks(
    file: &Statement,
    part: &Statement,
    priority: i32,
    report: &mut Report,
) -> Vec<(Hook, Origin)> {
    // keepalived ignores a repeated keyword.
    let mut read = |keyword: &'static str| read_notify(file, part.read_first(keyword)?, report);
    let mut hooks = Vec::new();
    for (keyword, state, _) in STATES {
        hooks.extend(read(keyword).map(|(command, user, origin)| (Hook { state, command, user }, origin)));
    }
    let Some((command, user, origin)) = read("notify") else { return hooks };
    let kind = if part.word(0) == "vrrp_instance" { "INSTANCE" } else { "GROUP" };
    for (_, state, argument) in STATES {
        let mut command = command.clone();
        if command.len() == 3 && command[..2] == ["/bin/sh", "-c"] {
            command[2].push_str(" \"$@\"");
            command.push("sh".to_owned());
        }
        command.extend([kind, part.word(1), argument, &priority.to_string()].map(str::to_owned));
        hooks.push((Hook { state, command, user: user.clone() }, origin.clone()));
    }
    hooks
}
