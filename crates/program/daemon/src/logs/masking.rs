//! Replaces the secrets that the cluster knows in the output of resources and in support reports.
//!
//! These are the values given to `steadfast secret set`, and literal values of the configuration whose names suggest a
//! secret. This module cannot know the secrets in a service's own files or data.

use model::SecretMask;
use model::desired::{Channel, TextOrSecret, Value, WebhookSpec};
use model::stored::ClusterState;

/// A parameter, variable or option holds a secret if its name contains one of these words.
const SECRET_WORDS: [&str; 5] = ["pass", "pwd", "secret", "token", "key"];

/// Unless the name ends in one of these words, and so refers to the location of the secret.
const LOCATION_WORDS: [&str; 3] = ["file", "path", "dir"];

/// The secret values of a cluster.
#[derive(Debug)]
pub(crate) struct Masker(SecretMask);

impl Masker {
    pub(crate) fn for_state(state: &ClusterState) -> Self {
        let mut values: Vec<String> = Vec::new();
        let resources = state.spec.groups.iter().flat_map(|group| &group.resources);
        for (name, value) in resources.flat_map(|resource| &resource.parameters) {
            match value {
                Value::Flag(_) | Value::Secret(_) => {}
                Value::ListWithSecrets(items) => values.extend(secrets_in_arguments(&literals(items))),
                Value::List(items) if is_secret_name(name) => values.extend(items.iter().cloned()),
                _ if is_secret_name(name) => values.push(resource_api::instance::as_text(value)),
                Value::List(items) => values.extend(secrets_in_arguments(items)),
                Value::Text(text) => values.extend(secrets_in_text(text)),
                Value::Number(_) => {}
            }
        }
        for recipient in &state.spec.notify {
            match &recipient.channel {
                Channel::Webhook(url) => values.push(url.clone()),
                Channel::ExtendedWebhook(webhook) => values.extend(secrets_in_webhook(webhook)),
                Channel::Command(arguments) => values.extend(secrets_in_arguments(arguments)),
                Channel::Mail(_) => {}
            }
        }
        values.extend(state.spec.checks.iter().flat_map(|check| secrets_in_arguments(&check.command)));
        let hooks = state.spec.groups.iter().flat_map(|group| &group.policy.hooks);
        values.extend(hooks.flat_map(|hook| secrets_in_arguments(&hook.command)));
        let mut mask = SecretMask::new(&state.secrets);
        for value in &values {
            mask.add_value(value);
        }
        Self(mask)
    }

    /// Replaces every secret in `text`. All resource output in logs and reports passes through this function.
    pub(crate) fn mask_secrets(&self, text: String) -> String {
        if self.0.is_empty() { text } else { self.0.apply(&text) }
    }

    /// Whether further output could complete a secret that begins at the end of `bytes`.
    pub(super) fn may_end_within_secret(&self, bytes: &[u8]) -> bool {
        self.0.incomplete_value_length(bytes) > 0
    }

    /// Decodes a line that has no newline, and replaces its secrets, including the beginning of one at its end.
    pub(super) fn mask_unterminated_line(&self, bytes: &[u8]) -> String {
        self.0.apply_to_incomplete(bytes)
    }

    /// Masks every string in a JSON document.
    pub(crate) fn mask_json(&self, value: &mut serde_json::Value) {
        match value {
            serde_json::Value::String(text) => *text = self.mask_secrets(std::mem::take(text)),
            serde_json::Value::Array(items) => items.iter_mut().for_each(|item| self.mask_json(item)),
            serde_json::Value::Object(fields) => fields.values_mut().for_each(|field| self.mask_json(field)),
            _ => {}
        }
    }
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
    literals(headers.chain([&webhook.url]).chain(&webhook.routing_key).chain(&webhook.proxy))
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !LOCATION_WORDS.iter().any(|word| name.ends_with(word))
}

/// Finds the secrets in a command line or an environment: `NAME=VALUE`, `--NAME VALUE`, and those within an item.
fn secrets_in_arguments(items: &[String]) -> Vec<String> {
    let is_secret_option =
        |item: &str| item.starts_with('-') && !item.contains(['=', ' ']) && is_secret_name(item);
    let after_option =
        items.windows(2).filter(|pair| is_secret_option(&pair[0]) && !pair[1].starts_with('-'));
    let assignments = items.iter().filter_map(|item| item.split_once('='));
    let assigned = assignments.filter(|(name, _)| !name.contains(' ') && is_secret_name(name));
    let mut secrets: Vec<String> = after_option.map(|pair| pair[1].clone()).collect();
    secrets.extend(assigned.map(|(_, value)| value.to_owned()));
    secrets.extend(items.iter().flat_map(|item| secrets_in_text(item)));
    secrets
}

/// Finds `NAME=VALUE`, as in a connection string or a query, and the password in `SCHEME://USER:PASSWORD@HOST`.
fn secrets_in_text(text: &str) -> Vec<String> {
    let words = text.split([' ', '\n', ';', '&', '?']);
    let assigned = words.filter_map(|word| word.split_once('=')).filter(|(name, _)| is_secret_name(name));
    let in_urls = text.split("://").skip(1).filter_map(|rest| {
        let (user_info, _) = rest.split(['/', ' ']).next()?.rsplit_once('@')?;
        Some(user_info.split_once(':')?.1)
    });
    let values = assigned.map(|(_, value)| value.trim_matches(['\'', '"'])).chain(in_urls);
    values.map(str::to_owned).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use serde_json::json;

    pub(in crate::logs) fn masker_for(parameters: &serde_json::Value) -> Masker {
        let resource =
            json!({ "name": "app", "type": "dummy", "exclusive": "none", "parameters": parameters });
        let webhook = json!({ "name": "chat", "channel": { "webhook": "https://chat.example/T0" }, "level": null,
            "events": [], "groups": [] });
        let spec = json!({ "groups": [{ "name": "web", "resources": [resource] }], "notify": [webhook] });
        let spec = std::sync::Arc::new(serde_json::from_value(spec).unwrap());
        Masker::for_state(&ClusterState { spec, ..ClusterState::default() })
    }

    #[test]
    fn secrets_are_recognized_by_name_and_in_urls() {
        let masker = masker_for(&json!({
            "replication_passwd": "s-one", "pin_token": 123_456, "ssh_key": "s-two-line\ns-three-line",
            "environment": ["API_KEY=s-four and more", "LEVEL=debug"],
            "command": ["/bin/app", "--password", "s-five", "--token=s-one-longer", "--key-file", "/etc/k"],
            "dsn": "host=db password='s-six'", "url": "https://user:s-seven@db/x?secret=s-eight&user=alice",
            "password_file": "/etc/p", "pass": "abc", "use_password": true,
        }));
        let secrets = "s-one|123456|s-two-line|s-three-line|s-four and more|s-five|s-one-longer|s-six|s-seven|s-eight|\
                       https://chat.example/T0";
        for secret in secrets.split('|') {
            assert_eq!(masker.mask_secrets(format!("<{secret}>")), "<(secret)>");
        }
        let public = "debug /bin/app /etc/k /etc/p alice abc true";
        assert_eq!(masker.mask_secrets(public.to_owned()), public);
    }

    #[test]
    fn secret_is_masked_in_json_although_json_escapes_it() {
        let mut document = json!({ "events": [{ "text": "login with a\"b\\c failed", "seq": 1 }] });
        masker_for(&json!({ "password": "a\"b\\c" })).mask_json(&mut document);
        assert_eq!(document, json!({ "events": [{ "text": "login with (secret) failed", "seq": 1 }] }));
    }
}
