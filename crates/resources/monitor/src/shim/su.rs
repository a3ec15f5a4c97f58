//! Replaces `su` and `runuser` for agents, so that the processes they start stay in the resource's cgroup.
//!
//! The PAM services `su`, `su-l` and `runuser-l` include `pam_systemd`, which moves the caller into a login session,
//! out of reach of the lease gate and of a forced stop. The service `runuser` does not, and still applies
//! `limits.conf`. Every call is therefore translated into a call of the real `runuser` without `--login`, and the login
//! environment is built here. A call that cannot be translated runs the real program, after a warning.

use super::{ENV_RESOURCE, ENV_SOCKET};
use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The names of the replaced programs.
pub(crate) const USER_TOOLS: [&str; 2] = ["runuser", "su"];

/// The directories of the real programs, and the `PATH` of a login shell before its profile runs.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The exit code of `su` for a command that cannot be executed.
const EXIT_CANNOT_EXECUTE: u8 = 126;
/// Runs the shell `$1` as a login shell, which is recognized by a dash before its name. `csh` has no option for that.
const LOGIN_SCRIPT: &str = r#"export SHELL=$1; shift; cd 2>/dev/null; exec -a "-${SHELL##*/}" "$SHELL" "$@""#;

/// The options of util-linux: the letter, the long name, and whether a value follows.
const OPTIONS: [(char, &str, bool); 12] = [
    ('c', "command", true),
    ('C', "session-command", true),
    ('f', "fast", false),
    ('g', "group", true),
    ('G', "supp-group", true),
    ('l', "login", false),
    ('m', "preserve-environment", false),
    ('p', "preserve-environment", false),
    ('P', "pty", false),
    ('s', "shell", true),
    ('u', "user", true),
    ('w', "whitelist-environment", true),
];

/// A parsed command line.
#[derive(Debug, Default, PartialEq, Eq)]
struct Invocation {
    /// The options by their letter. A flag has an empty value.
    options: Vec<(char, OsString)>,
    /// The user, followed by the arguments of the shell.
    operands: Vec<OsString>,
}

impl Invocation {
    /// Parses like `getopt_long`: options may follow operands. The error is an unsupported or incomplete option.
    fn parse(args: &[OsString]) -> Result<Self, OsString> {
        let (mut parsed, mut rest) = (Self::default(), args.iter());
        while let Some(arg) = rest.next() {
            match arg.as_bytes() {
                b"--" => parsed.operands.extend(rest.by_ref().cloned()),
                [b'-', b'-', long @ ..] => parsed.push_long(long, &mut rest).ok_or_else(|| arg.clone())?,
                [b'-', letters @ ..] if !letters.is_empty() => {
                    parsed.push_letters(letters, &mut rest).ok_or_else(|| arg.clone())?;
                }
                _ => parsed.operands.push(arg.clone()),
            }
        }
        if parsed.operands.first().is_some_and(|first| first == "-") {
            parsed.operands.remove(0);
            parsed.options.push(('l', OsString::new()));
        }
        Ok(parsed)
    }

    fn push_long(&mut self, text: &[u8], rest: &mut std::slice::Iter<'_, OsString>) -> Option<()> {
        let mut parts = text.splitn(2, |byte| *byte == b'=');
        let name = parts.next()?;
        let (letter, _, has_value) = OPTIONS.into_iter().find(|(_, long, _)| long.as_bytes() == name)?;
        let value = match (has_value, parts.next()) {
            (true, Some(value)) => OsStr::from_bytes(value).to_owned(),
            (true, None) => rest.next()?.clone(),
            (false, Some(_)) => return None,
            (false, None) => OsString::new(),
        };
        self.options.push((letter, value));
        Some(())
    }

    fn push_letters(&mut self, mut letters: &[u8], rest: &mut std::slice::Iter<'_, OsString>) -> Option<()> {
        while let [first, tail @ ..] = letters {
            let (letter, _, has_value) =
                OPTIONS.into_iter().find(|(known, ..)| *known == char::from(*first))?;
            if has_value {
                let value = if tail.is_empty() { rest.next()? } else { OsStr::from_bytes(tail) };
                self.options.push((letter, value.to_owned()));
                break;
            }
            self.options.push((letter, OsString::new()));
            letters = tail;
        }
        Some(())
    }

    fn value_of(&self, letters: &str) -> Option<&OsStr> {
        let last = self.options.iter().rfind(|(letter, _)| letters.contains(*letter));
        last.map(|(_, value)| value.as_os_str())
    }

    fn user(&self) -> &OsStr {
        self.operands.first().map_or("root".as_ref(), OsString::as_os_str)
    }

    /// The arguments of `runuser` that run `shell` as a login shell.
    fn build_login_arguments(&self, shell: &OsStr) -> Vec<OsString> {
        let mut args: Vec<OsString> = Vec::new();
        for (letter, value) in self.options.iter().filter(|(letter, _)| "gG".contains(*letter)) {
            args.extend([format!("-{letter}").into(), value.clone()]);
        }
        args.extend(self.value_of("P").map(|_| "--pty".into()));
        // Like `su`, only `-c` starts a new session.
        let command_option = if self.value_of("c").is_some() { "-c" } else { "--session-command" };
        args.extend(["-s", "/bin/bash", command_option, LOGIN_SCRIPT, "--"].map(OsString::from));
        args.extend([self.user(), "su".as_ref(), shell].map(OsString::from));
        args.extend(self.value_of("f").map(|_| "-f".into()));
        args.extend(self.value_of("cC").into_iter().flat_map(|command| ["-c".into(), command.to_owned()]));
        args.extend(self.operands.iter().skip(1).cloned());
        args
    }

    /// The variables that a login keeps. The resource's marker identifies its processes where there are no cgroups.
    fn kept_variables(&self) -> Vec<(String, OsString)> {
        let lists = self.options.iter().filter(|(letter, _)| *letter == 'w');
        let listed = lists.filter_map(|(_, names)| names.to_str()).flat_map(|names| names.split(','));
        let names = ["TERM", ENV_RESOURCE, ENV_SOCKET].into_iter().chain(listed);
        names.filter_map(|name| Some((name.to_owned(), std::env::var_os(name)?))).collect()
    }
}

/// Executes the call of `tool`, and returns only if that fails.
pub(super) fn run_as_user(tool: &str, args: &[OsString]) -> ExitCode {
    let translated = translate_call(args).map_err(|why| {
        print_warning(tool, &format!("{why}; the command may run outside the cgroup of the resource"));
    });
    let error = match translated.ok().or_else(|| create_real_command(tool, args)) {
        Some(mut command) => command.exec(),
        None => io::ErrorKind::NotFound.into(),
    };
    print_warning(tool, &format!("cannot run the system's `{tool}`: {error}; install util-linux"));
    ExitCode::from(EXIT_CANNOT_EXECUTE)
}

fn print_warning(tool: &str, text: &str) {
    // Ignore write errors: the agent may not read the output.
    let _ = writeln!(io::stderr(), "{tool} (steadfast): {text}");
}

fn find_program(name: &str) -> Option<PathBuf> {
    SYSTEM_PATH.split(':').map(|dir| Path::new(dir).join(name)).find(|path| path.is_file())
}

fn create_real_command(name: &str, args: &[OsString]) -> Option<Command> {
    let mut command = Command::new(find_program(name)?);
    command.args(args);
    Some(command)
}

/// The equivalent call that opens no login session. The error is the reason why there is none.
fn translate_call(args: &[OsString]) -> Result<Command, String> {
    let call =
        Invocation::parse(args).map_err(|arg| format!("the option {} is not supported", arg.display()))?;
    if !rustix::process::getuid().is_root() {
        return Err("the caller is not root".to_owned());
    }
    let runuser =
        |args: &[OsString]| create_real_command("runuser", args).ok_or("`runuser` is not installed");
    // With `--user`, `runuser` rejects `--login` itself.
    if call.value_of("l").is_none() || call.value_of("u").is_some() {
        return Ok(runuser(args)?);
    }
    if !Path::new("/bin/bash").exists() {
        return Err("/bin/bash is not installed".to_owned());
    }
    let shell = call.value_of("s").map_or_else(|| find_shell(call.user()), OsString::from);
    let mut command = runuser(&call.build_login_arguments(&shell))?;
    command.env_clear().envs(call.kept_variables());
    command.env("PATH", SYSTEM_PATH).env("USER", call.user()).env("LOGNAME", call.user());
    Ok(command)
}

/// The login shell of `user`. `runuser` reports an unknown user.
fn find_shell(user: &OsStr) -> OsString {
    let entry = create_real_command("getent", &["passwd".into(), "--".into(), user.into()])
        .and_then(|mut getent| getent.output().ok())
        .map(|output| output.stdout)
        .unwrap_or_default();
    let shell = entry.trim_ascii_end().split(|byte| *byte == b':').nth(6).filter(|shell| !shell.is_empty());
    OsStr::from_bytes(shell.unwrap_or(b"/bin/sh")).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Invocation, OsString> {
        Invocation::parse(&line.split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn su_login_is_recognized_in_every_position() {
        let logins = [
            "- app -s /bin/sh -c run",
            "-s /bin/sh - app -c run",
            "- -s /bin/sh app -c run",
            "-ls/bin/sh -crun -- app",
            "--login --shell=/bin/sh app --command run",
        ];
        for line in logins {
            let call = parse(line).unwrap();
            let found = (call.value_of("l").is_some(), call.user(), call.value_of("s"), call.value_of("c"));
            assert_eq!(
                found,
                (true, "app".as_ref(), Some("/bin/sh".as_ref()), Some("run".as_ref())),
                "{line}"
            );
        }
        for line in ["app -s /bin/sh -c -l", "-m app -c -", "app -- -l", "-u app -- ls -l"] {
            assert_eq!(parse(line).unwrap().value_of("l"), None, "{line}");
        }
    }

    #[test]
    fn su_login_passes_command_and_operands_to_the_shell() {
        let args = parse("-g staff -m - app -c run one").unwrap().build_login_arguments("/bin/csh".as_ref());
        let expected = "-g staff -s /bin/bash -c SCRIPT -- app su /bin/csh -c run one";
        let expected: Vec<_> = expected.split(' ').map(|word| word.replace("SCRIPT", LOGIN_SCRIPT)).collect();
        assert_eq!(args, expected.iter().map(OsString::from).collect::<Vec<_>>());
        assert_eq!(parse("-").unwrap().user(), "root");
    }

    #[test]
    fn su_option_that_is_unknown_or_incomplete_is_named() {
        for (line, option) in
            [("-Z app", "-Z"), ("app -c", "-c"), ("--log app", "--log"), ("--pty=1", "--pty=1")]
        {
            assert_eq!(parse(line), Err(option.into()), "{line}");
        }
    }
}
