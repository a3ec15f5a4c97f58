//! Detects passwords by parameter name or by the form of the value. When in doubt, a value is treated as a password.

use crate::report::{Origin, Report};
use crate::words::compile_pattern;
use declaration::PLACEHOLDER;
use regex_lite::Regex;
use std::sync::LazyLock;

/// Parts of the names of secrets.
const SECRET_WORDS: [&str; 8] =
    ["pass", "pwd", "secret", "token", "credential", "community", "cookie", "auth"];

/// Words that merely contain one of [`SECRET_WORDS`].
const HARMLESS_WORDS: [&str; 4] = ["passive", "bypass", "passthrough", "authorit"];

/// The ends of names that describe a secret or its use, such as `auth_type`.
const DESCRIPTIVE_ENDS: [&str; 10] =
    ["type", "method", "mode", "prot", "protocol", "plugin", "url", "user", "timeout", "port"];

/// Programs whose short options never take a password.
const PROGRAMS_WITHOUT_PASSWORDS: [&str; 16] = [
    "arping",
    "fping",
    "grep",
    "ip",
    "mkdir",
    "nc",
    "netstat",
    "pg_isready",
    "pgrep",
    "ping",
    "ping6",
    "ps",
    "psql",
    "ss",
    "systemctl",
    "test",
];

/// Programs and shell keywords that run the command in their arguments.
const WRAPPERS: [&str; 10] = ["!", "bash", "env", "exec", "if", "nice", "nohup", "sh", "sudo", "timeout"];

/// Options of [`WRAPPERS`] that are followed by a number or by the command.
const WRAPPER_OPTIONS: [&str; 3] = ["-c", "-k", "-n"];

/// Programs that take a password only as `USER:PASSWORD`. Their `-a`, `-p`, `-P` and `-w` mean other things.
const PROGRAMS_WITH_LOGINS: [&str; 2] = ["curl", "wget"];

/// Programs whose `-p` or `-P` takes a password, even if it looks like a port.
const PROGRAMS_WITH_PASSWORDS: [&str; 2] = ["ipmitool", "sshpass"];

/// The settings of an iSCSI target that take a user and a CHAP secret.
const CHAP_SETTINGS: [&str; 2] = ["incominguser", "outgoinguser"];

pub(crate) fn is_secret(name: &str, value: &str) -> bool {
    // Most values are plain words, and the patterns are slow.
    let is_plain = !value.contains(['=', ':', ' ', '@', '-', '%']);
    is_secret_setting(name, value)
        || !is_plain
            && [has_secret_setting, has_login, has_token_in_url, has_password_option, has_snmp_secret]
                .iter()
                .any(|finds_secret| finds_secret(value))
}

/// Whether a parameter, variable or long option with this name holds a secret.
fn is_secret_setting(name: &str, value: &str) -> bool {
    let name = HARMLESS_WORDS.iter().fold(name.to_lowercase(), |name, word| name.replace(word, ""));
    let ends_with = |ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
    if ends_with(&CHAP_SETTINGS) {
        return !value.is_empty();
    }
    if ends_with(&["user", "username", "login"]) {
        // Samba's `USER%PASSWORD`.
        return value.split([',', ' ']).next().is_some_and(|user| user.contains('%'));
    }
    let names_a_file = value.starts_with('/') && ends_with(&["file", "path", "dir", "key", "credentials"]);
    // Any other argument of a script that prints a password may be that password.
    let names_a_script = ends_with(&["script"]) && value.split_whitespace().all(|word| word.starts_with('/'));
    let is_flag = ["", "true", "false", "yes", "no", "on", "off"].contains(&value);
    (SECRET_WORDS.iter().any(|word| name.contains(word)) || ends_with(&["pw", "key", "passphrase"]))
        && !(names_a_file || names_a_script || is_flag || ends_with(&DESCRIPTIVE_ENDS))
}

/// Finds `NAME=SECRET`, `NAME: SECRET`, `--NAME SECRET` and `password SECRET` inside a value.
fn has_secret_setting(value: &str) -> bool {
    static NAME: LazyLock<Regex> =
        LazyLock::new(|| compile_pattern(r#"([\w.-]+)["']?(\s*[=:]\s*|\s+)["']?"#));
    NAME.captures_iter(value).any(|found| {
        let (name, end) = (found[1].to_lowercase(), found.get(0).map_or(0, |all| all.end()));
        let is_assignment = !found[2].trim().is_empty();
        let is_keyword =
            ["password", "passwd", "secret", "token", "requirepass", "masterauth"].contains(&name.as_str());
        let argument = value[end..].split([' ', ',']).next().unwrap_or_default();
        ["bearer", "identified"].contains(&name.as_str())
            || (is_assignment || is_keyword || name.starts_with('-')) && is_secret_setting(&name, argument)
    })
}

/// Finds `USER:PASSWORD@HOST`, also in a URL, and Oracle's `USER/PASSWORD@SERVICE`.
fn has_login(value: &str) -> bool {
    // The network of a Lustre server, and the digest of a container image.
    static NO_HOST: LazyLock<Regex> =
        LazyLock::new(|| compile_pattern(r"^((tcp|o2ib|gni|kfi|lo)\d*([:,]|$)|sha\d+:)"));
    value.split_whitespace().any(|word| {
        let (is_url, word) = word.split_once("://").map_or((false, word), |(_, rest)| (true, rest));
        let Some((login, host)) = word.trim_start_matches("mailto:").rsplit_once('@') else { return false };
        let is_oracle = !is_url && !login.starts_with('/') && login.matches('/').count() == 1;
        (login.contains(':') || is_oracle) && !NO_HOST.is_match(host)
    })
}

/// Finds the URLs of chat services whose path contains the credential.
fn has_token_in_url(value: &str) -> bool {
    static URL: LazyLock<Regex> = LazyLock::new(|| {
        compile_pattern(r"/bot\d+:[\w-]|hooks\.slack\.com/\w|/api/webhooks/\d|\.webhook\.office\.com/\w")
    });
    value.contains('/') && URL.is_match(value)
}

/// Finds the community and the passphrases in a command of Net-SNMP or of the monitoring plugin `check_snmp`.
fn has_snmp_secret(value: &str) -> bool {
    // The `-c` of the daemons `snmpd` and `snmptrapd` names a file.
    static COMMAND: LazyLock<Regex> = LazyLock::new(|| {
        compile_pattern(concat!(
            r"\bsnmp(trap|inform|set|status|table|getnext|(bulk)?(get|walk))(\s[^;|&]*)?\s-[cAX]",
            r"|\bcheck_snmp(\s[^;|&]*)?\s-[CAX]"
        ))
    });
    value.contains("snmp") && COMMAND.is_match(value)
}

/// Finds the short options with which database clients, `curl` and similar programs take a password.
fn has_password_option(value: &str) -> bool {
    value.split([';', '|', '&']).any(|command| {
        let words: Vec<&str> =
            command.split_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
        let is_one_of = |word: &str, programs: &[&str]| {
            programs.contains(&word.rsplit(['/', '(', '`']).next().unwrap_or(word))
        };
        let is_wrapped = words.first().is_some_and(|first| is_one_of(first, &WRAPPERS));
        let belongs_to_wrapper = |word: &str| {
            is_one_of(word, &WRAPPERS)
                || WRAPPER_OPTIONS.contains(&word)
                || word.starts_with(|c: char| c.is_ascii_digit())
        };
        let program = words.iter().find(|word| !(is_wrapped && belongs_to_wrapper(word)));
        if program.is_some_and(|program| is_one_of(program, &PROGRAMS_WITHOUT_PASSWORDS)) {
            return false;
        }
        let takes_password = words.iter().any(|word| is_one_of(word, &PROGRAMS_WITH_PASSWORDS));
        words.iter().enumerate().any(|(index, word)| {
            let options = ["--user=", "--user", "-p", "-P", "-a", "-w", "-u", "-U"];
            let Some((option, attached)) =
                options.iter().find_map(|option| Some((*option, word.strip_prefix(option)?)))
            else {
                return false;
            };
            let next =
                words.get(index + 1).copied().filter(|next| !next.starts_with('-')).unwrap_or_default();
            let has_only_logins = || words[..index].iter().any(|word| is_one_of(word, &PROGRAMS_WITH_LOGINS));
            match (option, attached) {
                ("-p" | "-P", _) if takes_password => true,
                ("-p" | "-P" | "-a" | "-w", _) if has_only_logins() => false,
                // `mysql -p1234` is a password. A port is rarely attached to its option.
                ("-p", _) if attached.parse::<u16>().is_ok() => true,
                (_, "") => is_password_argument(option, next),
                _ => is_password_argument(option, attached),
            }
        })
    })
}

fn is_password_argument(option: &str, argument: &str) -> bool {
    // An address, or the ports that a container publishes.
    static ENDPOINT: LazyLock<Regex> = LazyLock::new(|| {
        compile_pattern(r"^(\[[0-9a-f:]+\]|\d+)([.:-]+\d+)+(/tcp|/udp|/sctp)?$|^\d+/(tcp|udp)$")
    });
    let is_port_or_count = argument.parse::<u16>().is_ok();
    match option {
        "-p" | "-P" | "-w" if is_port_or_count => false,
        "-p" | "-P" | "-w" | "-a" => {
            !(argument.is_empty() || argument.starts_with('/') || ENDPOINT.is_match(argument))
        }
        // The `USER:GROUP` of a container is numeric, or has the same name twice.
        _ => argument.split_once([':', '%']).is_some_and(|(user, password)| {
            user != password && [user, password].iter().any(|part| part.parse::<u32>().is_err())
        }),
    }
}

/// Returns the value. If it may be a secret, returns a placeholder instead and adds a finding.
pub(crate) fn redact_secret<'v>(name: &str, value: &'v str, origin: &Origin, report: &mut Report) -> &'v str {
    if !is_secret(name, value) {
        return value;
    }
    report.differs(
        origin,
        format!("`{name}` may contain a password and was redacted; replace {PLACEHOLDER} in the file"),
    );
    PLACEHOLDER
}
