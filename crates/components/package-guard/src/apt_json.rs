//! The JSON-RPC 2.0 hook of apt's command line (`json-hooks-protocol`), which runs before "Do you want to continue?".
//!
//! This hook cannot stop an installation. It warns of a pending refusal, so that the user knows before confirming.
//! Each message ends with an empty line, and the first message negotiates the protocol version.

use crate::Change;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{self, BufRead, Write};

/// Maximum message size, in bytes. A message is a single line that lists every affected package.
const LINE_MAX: u64 = 64 << 20;

/// The supported protocol versions, in order of preference.
const VERSIONS: [&str; 2] = ["0.2", "0.1"];

#[derive(Deserialize)]
struct Message {
    method: String,
    #[serde(default)]
    id: Option<Value>,
    #[serde(default)]
    params: Value,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    mode: String,
    #[serde(default)]
    versions: Versions,
}

#[derive(Default, Deserialize)]
struct Versions {
    #[serde(default)]
    install: Option<Version>,
    #[serde(default)]
    current: Option<Version>,
}

#[derive(Deserialize)]
struct Version {
    version: String,
}

/// Handles messages from apt until `bye` or the end of the input, and passes the planned changes to `on_changes`.
pub fn serve(
    input: &mut impl BufRead,
    out: &mut impl Write,
    mut on_changes: impl FnMut(&[Change]),
) -> io::Result<()> {
    loop {
        let mut line = Vec::new();
        io::Read::take(&mut *input, LINE_MAX).read_until(b'\n', &mut line)?;
        if line.is_empty() {
            return Ok(());
        }
        if line.iter().all(u8::is_ascii_whitespace) {
            continue;
        }
        let message: Message = serde_json::from_slice(&line)?;
        match message.method.as_str() {
            "org.debian.apt.hooks.hello" => {
                let offered = message.params["versions"].as_array().into_iter().flatten();
                let offered: Vec<&str> = offered.filter_map(Value::as_str).collect();
                let common = VERSIONS.iter().find(|version| offered.contains(*version));
                let response = match common {
                    Some(version) => {
                        json!({"jsonrpc": "2.0", "id": message.id, "result": {"version": version}})
                    }
                    None => json!({"jsonrpc": "2.0", "id": message.id,
                        "error": {"code": -32602, "message": "no version in common"}}),
                };
                write!(out, "{response}\n\n")?;
                out.flush()?;
            }
            "org.debian.apt.hooks.install.pre-prompt" => on_changes(&parse_changes(&message.params)),
            "org.debian.apt.hooks.bye" => return Ok(()),
            _ => {}
        }
    }
}

fn parse_changes(params: &Value) -> Vec<Change> {
    let packages = params["packages"].as_array().into_iter().flatten();
    let read = packages.filter_map(|package| Package::deserialize(package).ok());
    let is_installed = |package: &Package| !matches!(package.mode.as_str(), "deinstall" | "purge" | "keep");
    read.filter(is_installed)
        .map(|package| Change {
            name: Some(package.name),
            installed: package.versions.current.map(|entry| entry.version),
            version: package.versions.install.map(|entry| entry.version),
            file: None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    fn run_hook(input: &str) -> (io::Result<()>, String, Vec<Change>) {
        let (mut out, mut all) = (Vec::new(), Vec::new());
        let done =
            serve(&mut BufReader::new(input.as_bytes()), &mut out, |changes| all.extend_from_slice(changes));
        (done, String::from_utf8(out).unwrap(), all)
    }

    const HELLO: &str = "{\"jsonrpc\":\"2.0\",\"method\":\"org.debian.apt.hooks.hello\",\"id\":0,\
        \"params\":{\"versions\":[\"0.1\",\"0.2\"]}}\n\n";
    const PROMPT: &str = "{\"jsonrpc\":\"2.0\",\"method\":\"org.debian.apt.hooks.install.pre-prompt\",\"params\":\
        {\"command\":\"install\",\"packages\":[\
        {\"id\":1,\"name\":\"helper\",\"architecture\":\"amd64\",\"mode\":\"downgrade\",\"automatic\":false,\
        \"versions\":{\"candidate\":{\"id\":2,\"version\":\"4.0-1\"},\"install\":{\"id\":3,\"version\":\"3.0-1\"},\
        \"current\":{\"id\":2,\"version\":\"4.0-1\"}}},\
        {\"id\":9,\"name\":\"gone\",\"mode\":\"purge\",\"versions\":{}}, 7]}}\n\n";

    #[test]
    fn pre_prompt_message_yields_changes() {
        let bye = "{\"jsonrpc\":\"2.0\",\"method\":\"org.debian.apt.hooks.bye\"}\n\n";
        let (done, out, changes) = run_hook(&format!("{HELLO}{PROMPT}{bye}not read any more"));
        done.unwrap();
        assert_eq!(out, "{\"id\":0,\"jsonrpc\":\"2.0\",\"result\":{\"version\":\"0.2\"}}\n\n");
        let helper = Change {
            name: Some("helper".to_owned()),
            installed: Some("4.0-1".to_owned()),
            version: Some("3.0-1".to_owned()),
            file: None,
        };
        assert_eq!(changes, [helper]);
    }

    #[test]
    fn unsupported_versions_get_error_response() {
        let hello = HELLO.replace("0.1", "7").replace("0.2", "8");
        assert!(run_hook(&hello).1.contains("no version in common"));
    }

    #[test]
    fn malformed_message_returns_error() {
        assert!(run_hook(&PROMPT[..100]).0.is_err());
        assert!(run_hook("[1,2]\n").0.is_err());
        assert!(run_hook("").0.is_ok());
        let nested = format!("{}{}\n", "[".repeat(100_000), "]".repeat(100_000));
        assert!(run_hook(&nested).0.is_err());
    }
}
