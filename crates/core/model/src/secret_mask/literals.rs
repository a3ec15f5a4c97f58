//! Finds the passwords that the cluster configuration contains as literal values, by the names that introduce them.
//!
//! This module cannot know the secrets in a service's own files or data.

use crate::desired::{Channel, ClusterSpec, DrillPolicy, TextOrSecret, Value, WebhookSpec};
use std::collections::BTreeMap;

/// A parameter, variable or option holds a secret if its name contains one of these words.
const SECRET_WORDS: [&str; 5] = ["pass", "pwd", "secret", "token", "key"];

/// Unless the name ends in one of these words, and so refers to the location of the secret.
const LOCATION_WORDS: [&str; 3] = ["file", "path", "dir"];

const WORD_SEPARATORS: [char; 5] = [' ', '\n', ';', '&', '?'];

const QUOTES: [char; 2] = ['\'', '"'];

pub(super) fn secrets_in_spec(spec: &ClusterSpec) -> Vec<String> {
    let mut values = Vec::new();
    for group in &spec.groups {
        values
            .extend(group.resources.iter().flat_map(|resource| secrets_in_parameters(&resource.parameters)));
        values.extend(group.policy.hooks.iter().flat_map(|hook| secrets_in_arguments(&hook.command)));
        if let DrillPolicy::Command(command) = &group.policy.drill {
            values.extend(secrets_in_arguments(command));
        }
    }
    for recipient in &spec.notify {
        match &recipient.channel {
            Channel::Webhook(url) => values.extend(secrets_in_webhook(&WebhookSpec::from_url(url))),
            Channel::ExtendedWebhook(webhook) => values.extend(secrets_in_webhook(webhook)),
            Channel::Command(arguments) => values.extend(secrets_in_arguments(arguments)),
            Channel::Mail(_) => {}
        }
    }
    values.extend(spec.checks.iter().flat_map(|check| secrets_in_arguments(&check.command)));
    let initial = spec.initial_attributes.iter().map(|attribute| (&attribute.name, &attribute.value));
    let attributes = initial.chain(spec.nodes.iter().flat_map(|node| &node.attributes));
    values.extend(attributes.flat_map(|(name, value)| secrets_in_setting(name, value)));
    values
}

pub(super) fn secrets_in_parameters(parameters: &BTreeMap<String, Value>) -> Vec<String> {
    let secrets = |(name, value): (&String, &Value)| match value {
        Value::Flag(_) | Value::Secret(_) => Vec::new(),
        Value::Number(number) => secrets_in_setting(name, &number.to_string()),
        Value::Text(text) => secrets_in_setting(name, text),
        Value::List(items) if is_secret_name(name) => items.clone(),
        Value::List(items) => secrets_in_arguments(items),
        Value::ListWithSecrets(items) => secrets_in_arguments(&literals(items)),
    };
    parameters.iter().flat_map(secrets).collect()
}

fn secrets_in_setting(name: &str, value: &str) -> Vec<String> {
    if is_secret_name(name) { vec![value.to_owned()] } else { secrets_in_text(value) }
}

/// A reference becomes an empty string, so that an option is not paired with the argument after its value.
fn literals<'a>(items: impl IntoIterator<Item = &'a TextOrSecret>) -> Vec<String> {
    let literal = |item: &TextOrSecret| match item {
        TextOrSecret::Text(text) => text.clone(),
        TextOrSecret::Secret(_) => String::new(),
    };
    items.into_iter().map(literal).collect()
}

fn secrets_in_webhook(webhook: &WebhookSpec) -> Vec<String> {
    let is_credential = |name: &str| is_secret_name(name) || name.eq_ignore_ascii_case("authorization");
    let headers = webhook.headers.iter().filter(|(name, _)| is_credential(name)).map(|(_, value)| value);
    let mut values =
        literals(headers.chain([&webhook.url]).chain(&webhook.routing_key).chain(&webhook.proxy));
    values.extend(secrets_in_arguments(&values));
    values
}

pub(crate) fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !LOCATION_WORDS.iter().any(|word| name.ends_with(word))
}

/// Finds the secrets in a command line or an environment: `NAME=VALUE`, `--NAME VALUE`, and those within an item.
pub(super) fn secrets_in_arguments(items: &[String]) -> Vec<String> {
    let after_option = items.windows(2).filter(|pair| is_secret_argument(&pair[0], &pair[1]));
    let assignments = items.iter().filter_map(|item| item.split_once('='));
    let assigned = assignments.filter(|(name, _)| !name.contains(' ') && is_secret_name(name));
    let mut secrets: Vec<String> = after_option.map(|pair| pair[1].clone()).collect();
    secrets.extend(assigned.map(|(_, value)| value.to_owned()));
    secrets.extend(items.iter().flat_map(|item| secrets_in_text(item)));
    secrets
}

/// Whether `word` is a secret because it follows `previous`.
fn is_secret_argument(previous: &str, word: &str) -> bool {
    let is_option = previous.starts_with('-') && !previous.contains(['=', ' ']) && is_secret_name(previous);
    let is_scheme =
        previous.rsplit(['=', ':', '\'', '"']).next().is_some_and(|it| it.eq_ignore_ascii_case("Bearer"));
    (is_option || is_scheme) && !word.starts_with('-')
}

/// The rest of a word after its first `NAME=` with the name of a secret, as in `--env=DB_PASSWORD=VALUE`.
fn assigned_secret(word: &str) -> Option<&str> {
    let mut rest = word;
    while let Some((before, value)) = rest.split_once('=') {
        if before.rsplit(',').next().is_some_and(is_secret_name) {
            return Some(value);
        }
        rest = value;
    }
    None
}

/// The secrets in quotes, which may contain separators: `NAME='A B'` and `--NAME 'A B'`.
fn quoted_secrets(text: &str, quote: char) -> impl Iterator<Item = &str> {
    let introduces_secret = |before: &str, value: &str| match before.strip_suffix('=') {
        Some(name) => name
            .rsplit(WORD_SEPARATORS)
            .next()
            .and_then(|it| it.rsplit(['=', ',']).next())
            .is_some_and(is_secret_name),
        None => before.split_whitespace().next_back().is_some_and(|option| is_secret_argument(option, value)),
    };
    let parts = text.split(quote);
    parts
        .clone()
        .zip(parts.skip(1))
        .filter(move |(before, value)| introduces_secret(before, value))
        .map(|(_, value)| value)
}

/// Finds `NAME=VALUE`, as in a connection string, a query or a list of mount options, `--NAME VALUE`, as in a shell
/// command, a bearer token, and the password in `SCHEME://USER:PASSWORD@HOST`.
pub(crate) fn secrets_in_text(text: &str) -> Vec<String> {
    let words: Vec<&str> = text.split(WORD_SEPARATORS).filter(|word| !word.is_empty()).collect();
    // A comma may end a value or belong to it.
    let listed = words.iter().filter(|word| word.contains(',')).flat_map(|word| word.split(','));
    let assigned = words.iter().copied().chain(listed).filter_map(assigned_secret);
    let after_option =
        words.windows(2).filter(|pair| is_secret_argument(pair[0], pair[1])).map(|pair| pair[1]);
    let quoted = QUOTES.into_iter().flat_map(|quote| quoted_secrets(text, quote));
    let in_urls = text.split("://").skip(1).filter_map(|rest| {
        let (user_info, _) = rest.split(['/', ' ']).next()?.rsplit_once('@')?;
        Some(user_info.split_once(':')?.1)
    });
    let values = assigned.chain(after_option).map(|value| value.trim_matches(QUOTES));
    values.chain(quoted).chain(in_urls).map(str::to_owned).collect()
}
