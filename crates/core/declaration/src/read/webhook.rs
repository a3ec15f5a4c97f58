//! Reads the webhook keys of a `[[notify]]` section.

use super::{Section, secrets};
use crate::findings::Findings;
use crate::keys::{Keyword, NOTIFY};
use crate::place::{Located, excerpt};
use model::desired::{Channel, SecretReference, TextOrSecret, WebhookFormat, WebhookSpec};
use std::collections::BTreeMap;

/// The keys that are valid only together with `webhook`.
const WEBHOOK_KEYS: [&str; 4] = ["format", "headers", "routing_key", "proxy"];

/// The maximum number of headers.
const HEADERS_MAX: usize = 16;

/// Headers that describe the framing of the request, which only the HTTP client knows.
const RESERVED_HEADERS: [&str; 2] = ["content-length", "transfer-encoding"];

/// The format that a string must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextRule {
    Url,
    Line,
}

impl TextRule {
    pub(crate) fn accepts(self, text: &str) -> bool {
        match self {
            Self::Url => WebhookSpec::is_valid_url(text),
            Self::Line => WebhookSpec::is_valid_header_value(text),
        }
    }

    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Url => "a URL that begins with https:// or http://",
            Self::Line => "one line of text",
        }
    }
}

/// A reference to a secret, with the rule for the string that it resolves to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WebhookSecret {
    pub(crate) reference: SecretReference,
    pub(crate) rule: TextRule,
    /// The name of the key in messages.
    pub(crate) label: String,
}

pub(super) fn read_webhook(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<Channel> {
    let formats = WebhookFormat::keyword_values();
    let url = read_text_or_secret(section, "webhook", TextRule::Url, findings);
    let format = section.one_of("format", &formats, findings).unwrap_or(WebhookFormat::Event);
    let headers = read_headers(section, findings);
    let routing_key = read_text_or_secret(section, "routing_key", TextRule::Line, findings);
    let proxy = read_text_or_secret(section, "proxy", TextRule::Url, findings);
    if section.get("routing_key").is_some() != (format == WebhookFormat::Pagerduty) {
        let message = format!(
            "{} requires both or neither of `routing_key` and `format = \"pagerduty\"`",
            section.label
        );
        findings.error(&section.span, message);
    }
    let webhook = WebhookSpec { url: url?, format, headers, routing_key, proxy };
    // Protocol 2 knows only the plain form.
    Some(match &webhook.url {
        TextOrSecret::Text(url) if webhook == WebhookSpec::from_url(url) => Channel::Webhook(url.clone()),
        _ => Channel::ExtendedWebhook(Box::new(webhook)),
    })
}

/// Reports the webhook keys of a recipient that has another channel.
pub(super) fn reject_webhook_keys(section: &Section<'_>, findings: &mut Findings<'_>) {
    for (key, _) in section.entries().into_iter().filter(|(key, _)| WEBHOOK_KEYS.contains(&key.value)) {
        findings.error(&key.span, format!("`{}` of {} requires `webhook`", key.value, section.label));
    }
}

/// Reads a string or a reference. The value of a secret is checked against the cluster, and before each delivery.
fn read_text_or_secret(
    section: &Section<'_>,
    key: &str,
    rule: TextRule,
    findings: &mut Findings<'_>,
) -> Option<TextOrSecret> {
    let (value, label) = (section.get(key)?, format!("`{}` of {}", excerpt(key), section.label));
    if secrets::is_reference(value) {
        let reference = secrets::read_reference(value, &label, findings)?;
        let secret = WebhookSecret { reference: reference.clone(), rule, label };
        findings.webhook_secrets.push(Located { value: secret, span: value.span() });
        return Some(TextOrSecret::Secret(reference));
    }
    let text = section.text(key, findings)?.value;
    if !rule.accepts(text) {
        findings.error(&value.span(), format!("{label} must be {}", rule.description()));
        return None;
    }
    Some(TextOrSecret::Text(text.to_owned()))
}

fn read_headers(section: &Section<'_>, findings: &mut Findings<'_>) -> BTreeMap<String, TextOrSecret> {
    let mut headers = BTreeMap::new();
    let Some((table, span)) = section.table("headers", "notify.headers", findings) else { return headers };
    let table = Section::new(table, span, format!("the headers of {}", section.label));
    let entries = table.entries();
    if entries.len() > HEADERS_MAX {
        findings.error(&table.span, format!("{} has more than {HEADERS_MAX} headers", section.label));
    }
    for (name, _) in entries {
        let is_token = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let problem = match name.value {
            name if !(1..=64).contains(&name.len()) || !name.bytes().all(is_token) => {
                "is not a header name: expected 1 to 64 letters, digits, `-`, `_` or `.`"
            }
            name if RESERVED_HEADERS.contains(&name.to_ascii_lowercase().as_str()) => "is set automatically",
            // Below `[notify.headers]`, a key of the recipient would silently become a header.
            name if NOTIFY.has_key(name) => "is a key of `[[notify]]`: move it directly under that header",
            name => {
                let value = read_text_or_secret(&table, name, TextRule::Line, findings);
                headers.extend(value.map(|value| (name.to_owned(), value)));
                continue;
            }
        };
        findings.error(&name.span, format!("`{}` in {} {problem}", excerpt(name.value), table.label));
    }
    headers
}
