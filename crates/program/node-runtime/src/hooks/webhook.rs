//! Posts JSON to a webhook with `curl`, so that the site's CA certificates and name resolution apply.

use super::delivery::DELIVERY_TIMEOUT;
use super::{HookError, build_job, run_for_output};
use crate::member::LocalMember;
use model::desired::WebhookSpec;
use model::stored::Secrets;
use std::time::Duration;

/// All other options are passed on standard input, where other users cannot read them. `--disable` keeps curl from
/// reading root's `.curlrc`, and has that effect only as the first argument.
const CURL_COMMAND: &str = "/usr/bin/curl --disable --silent --show-error --globoff --output /dev/null \
                            --dump-header - --write-out %{http_code} --config -";

/// The pause after status 429 if `Retry-After` is missing or is a date.
const DEFAULT_PAUSE: Duration = Duration::from_secs(30);

/// The longest pause that a response can request.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// Succeeds only if the response has a 2xx status. A redirect is not followed: it could disclose the headers to
/// another host, and most redirects turn the request into a GET without a body.
pub(super) async fn post_json(
    node: &LocalMember,
    spec: &WebhookSpec,
    secrets: &Secrets,
    body: &serde_json::Value,
) -> Result<(), HookError> {
    let mut job = curl_job();
    if spec.proxy.is_none() {
        job = job.with_proxy_variables();
    }
    job.input = Some(curl_options(spec, secrets, body)?.into_bytes());
    check_response(&run_for_output(node, &job, DELIVERY_TIMEOUT).await.map_err(keep_curl_message)?)
}

/// Reduces the output of a failed curl to its error message, which may be followed by lines of advice.
fn keep_curl_message(mut error: HookError) -> HookError {
    if let HookError::Failed { output, .. } = &mut error {
        *output = output.lines().rfind(|line| line.starts_with("curl: ")).unwrap_or_default().to_owned();
    }
    error
}

fn curl_job() -> process::Job {
    let mut job = build_job(&CURL_COMMAND.split(' ').map(str::to_owned).collect::<Vec<_>>());
    // curl writes its error message one byte at a time, so the response could otherwise appear in the middle of it.
    job.separate_stderr = true;
    job
}

/// `output` has the headers of the response, and the status in its last line.
fn check_response(output: &str) -> Result<(), HookError> {
    let status = output.trim().lines().next_back().unwrap_or_default().to_owned();
    let mut headers = output.lines().rev().filter_map(|line| line.split_once(':'));
    let header = headers.find(|(name, _)| name.eq_ignore_ascii_case("retry-after"));
    let requested = header.and_then(|(_, value)| value.trim().parse().ok()).map(Duration::from_secs);
    match (status.as_str(), requested) {
        (code, _) if code.len() == 3 && code.starts_with('2') => Ok(()),
        ("429", _) | ("503", Some(_)) => {
            Err(HookError::RateLimited { status, pause: requested.unwrap_or(DEFAULT_PAUSE).min(PAUSE_MAX) })
        }
        _ => Err(HookError::Status(status)),
    }
}

/// The configuration file for curl. The values of secrets are checked here, because they can change at any time.
fn curl_options(
    spec: &WebhookSpec,
    secrets: &Secrets,
    body: &serde_json::Value,
) -> Result<String, HookError> {
    let mut options = Vec::new();
    for (option, key, url) in [("url", "webhook", Some(&spec.url)), ("proxy", "proxy", spec.proxy.as_ref())] {
        let Some(url) = url.map(|url| url.resolve(secrets)) else { continue };
        if !WebhookSpec::is_valid_url(&url) {
            let expected = "a URL that begins with https:// or http://";
            return Err(HookError::InvalidSecret { key: key.to_owned(), expected });
        }
        options.push((option, url));
    }
    for (name, value) in &spec.headers {
        let value = value.resolve(secrets);
        if !WebhookSpec::is_valid_header_value(&value) {
            return Err(HookError::InvalidSecret {
                key: format!("headers.{name}"),
                expected: "one line of text",
            });
        }
        options.push(("header", format!("{name}: {value}")));
    }
    if !spec.headers.keys().any(|name| name.eq_ignore_ascii_case("content-type")) {
        options.push(("header", "Content-Type: application/json".to_owned()));
    }
    options.push(("data-raw", body.to_string()));
    let quote = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"");
    let lines: Vec<_> =
        options.iter().map(|(option, value)| format!("{option} = \"{}\"\n", quote(value))).collect();
    Ok(lines.concat())
}

// needs-packages: curl
#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[ignore = "cargo xtask test"]
    async fn redirect_is_not_followed_although_a_curlrc_asks_for_it() {
        use std::io::{BufRead as _, BufReader, Write as _};
        let (home, server) =
            (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        std::fs::write(home.path().join(".curlrc"), "location\n").unwrap();
        let mut job = curl_job().env("HOME", home.path());
        job.input = Some(format!("url = http://{}/hook\n", server.local_addr().unwrap()).into_bytes());
        std::thread::spawn(move || {
            for status in ["302 Found\r\nLocation: /sign-in", "200 OK"] {
                let (mut client, _) = server.accept().unwrap();
                BufReader::new(&client).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(client, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                    .unwrap();
            }
        });
        let checked = check_response(&process::run(&job, DELIVERY_TIMEOUT).await.unwrap().output);
        assert!(matches!(&checked, Err(HookError::Status(status)) if status == "302"), "{checked:?}");
    }

    #[test]
    fn rate_limit_has_the_requested_pause() {
        for (status, header, expected) in [
            (429, "Retry-After: 7", Some(7)),
            (503, "retry-after:7", Some(7)),
            (429, "Retry-After: Fri, 01 Jan 2027 00:00:00 GMT", Some(30)),
            (429, "Retry-After: 99999999999", Some(3_600)),
            (429, "Server: x", Some(30)),
            (503, "Server: x", None),
        ] {
            let pause = match check_response(&format!("HTTP/2 {status}\r\n{header}\r\n\r\n{status}")) {
                Err(HookError::RateLimited { pause, .. }) => Some(pause.as_secs()),
                _ => None,
            };
            assert_eq!(pause, expected, "{status} {header}");
        }
    }
}
