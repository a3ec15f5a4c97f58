//! Detects passwords by parameter name or by the form of the value. When in doubt, a value is treated as a password.

use crate::report::{Origin, Report};
use crate::words::compile_pattern;
use regex_lite::Regex;
use std::sync::LazyLock;

/// Replaces a redacted value in the file.
const PLACEHOLDER: &str = "CHANGE-ME";

pub(crate) fn is_secret(name: &str, value: &str) -> bool {
    const WORDS: [&str; 8] = ["pass", "pwd", "secret", "token", "credential", "community", "cookie", "auth"];
    // `password=…`, `user:password@host`, and the options of database clients and curl.
    static VALUE: LazyLock<Regex> = LazyLock::new(|| {
        compile_pattern(
            r"(?i)(pass\w*|pwd|secret\w*|token|key|auth\w*|bearer)\W?[=: ]|[:/][^\s:/@]+@|\s-[paw] ?\S|(-u|--user) ?\S+[:%]",
        )
    });
    let name = name.to_lowercase();
    let ends_with = |ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
    let names_a_file = value.starts_with('/') && ends_with(&["file", "path", "dir", "script"]);
    let names_a_secret = WORDS.iter().any(|word| name.contains(word)) || ends_with(&["pw", "key"]);
    // Most values are plain words, and the pattern is slow.
    let is_plain = !value.contains(['=', ':', ' ', '@', '-']);
    !value.is_empty()
        && (names_a_secret && !names_a_file || !is_plain && VALUE.is_match(&format!(" {value}")))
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
