//! References from the cluster configuration to secrets. Since protocol 3.
//!
//! A reference is a table, never a pattern inside a string, so every string keeps its literal meaning. The desired
//! state holds only references. They are resolved when a value is passed to a monitor or to a webhook.

use super::{Channel, ClusterSpec, Value};
use crate::stored::Secrets;
use crate::{GroupName, HookName, ResourceName, SecretName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The parameters that the cluster reads to place and protect resources. They cannot refer to a secret.
pub const PLACEMENT_PARAMETERS: [&str; 9] =
    ["address", "ip", "ipv6addr", "device", "directory", "mount_point", "fstype", "listen", "port"];

/// A string that consists of the value of a secret, with optional text around it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretReference {
    /// The name of the secret.
    pub secret: SecretName,
    /// The text before the value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// The text after the value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub suffix: String,
}

impl SecretReference {
    /// The string with the secret's value. The database rejects a configuration that refers to an unknown secret, so
    /// the value is missing only for a resource of an earlier configuration that has yet to stop. It is empty then.
    pub fn resolve(&self, secrets: &Secrets) -> String {
        let value = secrets.get(&self.secret).map_or("", |record| record.value.expose_secret());
        [&self.prefix, value, &self.suffix].concat()
    }
}

/// Formats the reference as the cluster configuration has it.
impl fmt::Display for SecretReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{ secret = \"{}\"", self.secret)?;
        for (key, text) in [("prefix", &self.prefix), ("suffix", &self.suffix)] {
            if !text.is_empty() {
                write!(f, ", {key} = {text:?}")?;
            }
        }
        f.write_str(" }")
    }
}

/// A string that is either literal or contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TextOrSecret {
    /// A literal string.
    Text(String),
    /// A string that contains a secret.
    Secret(SecretReference),
}

impl TextOrSecret {
    /// The string, unless it contains a secret.
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Secret(_) => None,
        }
    }

    /// The string, with the secret's value if it refers to one.
    pub fn resolve(&self, secrets: &Secrets) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Secret(reference) => reference.resolve(secrets),
        }
    }

    /// The secret that the string refers to.
    pub fn secret_name(&self) -> Option<&SecretName> {
        match self {
            Self::Text(_) => None,
            Self::Secret(reference) => Some(&reference.secret),
        }
    }
}

impl fmt::Display for TextOrSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Secret(reference) => reference.fmt(f),
        }
    }
}

impl Value {
    /// The secrets that the value refers to.
    pub fn secret_names(&self) -> Vec<&SecretName> {
        match self {
            Self::Secret(reference) => vec![&reference.secret],
            Self::ListWithSecrets(items) => items.iter().filter_map(TextOrSecret::secret_name).collect(),
            Self::Flag(_) | Self::Number(_) | Self::Text(_) | Self::List(_) => Vec::new(),
        }
    }

    /// Replaces references with the values of their secrets. The result must be passed only to a monitor.
    pub fn resolve_secrets(&mut self, secrets: &Secrets) {
        match self {
            Self::Secret(reference) => *self = Self::Text(reference.resolve(secrets)),
            Self::ListWithSecrets(items) => {
                *self = Self::List(items.iter().map(|item| item.resolve(secrets)).collect());
            }
            Self::Flag(_) | Self::Number(_) | Self::Text(_) | Self::List(_) => {}
        }
    }
}

/// A part of the cluster configuration that refers to a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretUser<'a> {
    /// A resource.
    Resource(&'a GroupName, &'a ResourceName),
    /// A `[[notify]]`.
    Recipient(&'a HookName),
}

impl fmt::Display for SecretUser<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resource(group, resource) => write!(f, "resource {group}/{resource}"),
            Self::Recipient(name) => write!(f, "notify {name}"),
        }
    }
}

impl ClusterSpec {
    /// The secrets that the configuration refers to, each with its users.
    pub fn secret_users(&self) -> BTreeMap<&SecretName, BTreeSet<SecretUser<'_>>> {
        let mut users = BTreeMap::<_, BTreeSet<_>>::new();
        for group in &self.groups {
            for resource in &group.resources {
                for secret in resource.parameters.values().flat_map(Value::secret_names) {
                    users
                        .entry(secret)
                        .or_default()
                        .insert(SecretUser::Resource(&group.name, &resource.name));
                }
            }
        }
        for recipient in &self.notify {
            let Channel::ExtendedWebhook(webhook) = &recipient.channel else { continue };
            let texts = webhook.headers.values().chain([&webhook.url]).chain(&webhook.routing_key);
            for secret in texts.chain(&webhook.proxy).filter_map(TextOrSecret::secret_name) {
                users.entry(secret).or_default().insert(SecretUser::Recipient(&recipient.name));
            }
        }
        users
    }
}
