//! Validation of configured parameters against the description of a type.
//!
//! This reports errors at `apply` that an agent would otherwise find only when it starts on some node. Defaults are not
//! filled in, because the type applies them itself.

use crate::instance::as_text;
use crate::metadata::{Kind, Parameter, TypeDescription};
use model::desired::Value;
use std::collections::BTreeMap;
use std::fmt;

/// A problem with a parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ParameterProblem {
    /// The type has no parameter with this name.
    Unknown {
        /// The configured name.
        name: String,
        /// The most similar parameter name of the type, if any is close.
        nearest: Option<String>,
    },
    /// A required parameter is missing.
    Missing {
        /// The parameter name.
        name: String,
    },
    /// The value is invalid.
    Invalid {
        /// The parameter name.
        name: String,
        /// The configured value.
        given: String,
        /// A description of the valid values.
        expected: String,
    },
}

impl ParameterProblem {
    /// The name of the parameter concerned.
    pub fn name(&self) -> &str {
        match self {
            Self::Unknown { name, .. } | Self::Missing { name } | Self::Invalid { name, .. } => name,
        }
    }
}

impl fmt::Display for ParameterProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown { name, nearest: None } => write!(f, "unknown parameter {name:?}"),
            Self::Unknown { name, nearest: Some(nearest) } => {
                write!(f, "unknown parameter {name:?}; did you mean `{nearest}`?")
            }
            Self::Missing { name } => write!(f, "the parameter `{name}` is missing"),
            Self::Invalid { name, given, expected } => {
                write!(f, "the parameter `{name}` is {given:?}, but must be {expected}")
            }
        }
    }
}

/// The prefix of Pacemaker meta attributes. They describe the resource, are not defined by its type, and reach agents
/// in the environment like other parameters.
pub const META_PREFIX: &str = "CRM_meta_";

impl TypeDescription {
    /// Returns all problems with the given parameters.
    pub fn check(&self, given: &BTreeMap<String, Value>) -> Vec<ParameterProblem> {
        let known = |name: &str| self.parameters.iter().find(|parameter| parameter.name == name);
        let configured = given.iter().filter(|(name, _)| !name.starts_with(META_PREFIX));
        let mut problems: Vec<_> = configured
            .filter_map(|(name, value)| match known(name) {
                Some(parameter) => parameter.check(value),
                None => Some(ParameterProblem::Unknown {
                    name: name.clone(),
                    nearest: self.most_similar_name(name),
                }),
            })
            .collect();
        let missing = self.parameters.iter().filter(|parameter| {
            let newer = parameter.replaced_by.as_ref().is_some_and(|newer| given.contains_key(newer));
            let older = |old: &&Parameter| old.replaced_by.as_ref() == Some(&parameter.name);
            let older = self.parameters.iter().filter(older).any(|old| given.contains_key(&old.name));
            parameter.required && !given.contains_key(&parameter.name) && !newer && !older
        });
        problems.extend(missing.map(|parameter| ParameterProblem::Missing { name: parameter.name.clone() }));
        problems
    }

    fn most_similar_name(&self, given: &str) -> Option<String> {
        let similarity = |name: &str| strsim::jaro_winkler(&given.to_lowercase(), &name.to_lowercase());
        let names = self.parameters.iter().map(|parameter| parameter.name.as_str());
        let best = names.max_by(|a, b| similarity(a).total_cmp(&similarity(b)))?;
        // Below this similarity, names merely have a few letters in common.
        (similarity(best) >= 0.75).then(|| best.to_owned())
    }
}

impl Parameter {
    /// Validates one value. The parameter's default is always accepted, regardless of its kind.
    fn check(&self, value: &Value) -> Option<ParameterProblem> {
        let text = as_text(value);
        // The value of a secret is checked by the monitor, which receives it in place of the reference.
        if self.default.as_ref() == Some(&text) || !value.secret_names().is_empty() {
            return None;
        }
        if self.kind.accepts(&text) {
            return None;
        }
        let expected = match &self.kind {
            Kind::Text => return None,
            Kind::Number => "an integer".to_owned(),
            Kind::Flag => "true or false".to_owned(),
            Kind::Duration => "a duration such as 30s or 5min".to_owned(),
            Kind::OneOf { words } => format!("one of {}", words.join(", ")),
        };
        Some(ParameterProblem::Invalid { name: self.name.clone(), given: text, expected })
    }
}

impl Kind {
    /// Whether `text` is a valid value of this kind.
    pub fn accepts(&self, text: &str) -> bool {
        let word = text.to_ascii_lowercase();
        match self {
            Self::Text => true,
            Self::Number => text.trim().parse::<i64>().is_ok(),
            Self::Flag => BOOLEAN_WORDS.contains(&word.as_str()),
            Self::Duration => is_duration(&word),
            Self::OneOf { words } => words.iter().any(|choice| choice == text),
        }
    }
}

/// The words that agents accept for `true` and `false`.
const BOOLEAN_WORDS: [&str; 12] =
    ["true", "yes", "1", "on", "ja", "y", "false", "no", "0", "off", "nein", "n"];

fn is_duration(text: &str) -> bool {
    let text = text.trim();
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let units = ["", "us", "usec", "ms", "msec", "s", "sec", "m", "min", "h", "hr", "d"];
    digits > 0 && units.contains(&text[digits..].trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parameter(name: &str, kind: Kind, required: bool) -> Parameter {
        Parameter {
            name: name.to_owned(),
            kind,
            required,
            default: None,
            unique: false,
            reloadable: false,
            summary: String::new(),
            replaced_by: None,
        }
    }

    fn problem_messages(parameters: Vec<Parameter>, given: &[(&str, Value)]) -> Vec<String> {
        let description = TypeDescription {
            name: "t".to_owned(),
            version: String::new(),
            summary: String::new(),
            description: String::new(),
            parameters,
            verbs: BTreeMap::new(),
            promotable: false,
            unanswered: Vec::new(),
        };
        let given = given.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        description.check(&given).iter().map(ToString::to_string).collect()
    }

    fn text(text: &str) -> Value {
        Value::Text(text.to_owned())
    }

    #[test]
    fn unknown_and_missing_parameters_are_reported() {
        let parameters =
            || vec![parameter("cidr_netmask", Kind::Number, false), parameter("ip", Kind::Text, true)];
        assert_eq!(
            problem_messages(
                parameters(),
                &[("cidr_netmsk", Value::Number(24)), ("CRM_meta_promotable", text("true"))]
            ),
            [
                "unknown parameter \"cidr_netmsk\"; did you mean `cidr_netmask`?",
                "the parameter `ip` is missing"
            ]
        );
        assert_eq!(
            problem_messages(parameters(), &[("ip", text("::1")), ("zzz\n", text(""))]),
            ["unknown parameter \"zzz\\n\""]
        );
    }

    #[test]
    fn invalid_value_reports_expected_kind() {
        let words = vec!["a".to_owned(), "b".to_owned()];
        let parameters = || {
            vec![
                parameter("n", Kind::Number, false),
                parameter("f", Kind::Flag, false),
                parameter("d", Kind::Duration, false),
                parameter("o", Kind::OneOf { words: words.clone() }, false),
            ]
        };
        let good = [("n", text("-7")), ("f", text("Yes")), ("d", text("10s")), ("o", text("a"))];
        assert!(problem_messages(parameters(), &good).is_empty());
        let good = [("n", Value::Number(1)), ("f", Value::Flag(true)), ("d", Value::Number(3))];
        assert!(problem_messages(parameters(), &good).is_empty());
        let bad = [("n", text("7x")), ("f", text("maybe")), ("d", text("soon")), ("o", text("c"))];
        assert_eq!(
            problem_messages(parameters(), &bad),
            [
                "the parameter `d` is \"soon\", but must be a duration such as 30s or 5min",
                "the parameter `f` is \"maybe\", but must be true or false",
                "the parameter `n` is \"7x\", but must be an integer",
                "the parameter `o` is \"c\", but must be one of a, b",
            ]
        );
    }

    #[test]
    fn default_is_valid_and_deprecated_parameter_satisfies_replacement() {
        let odd = Parameter { default: Some("30s".to_owned()), ..parameter("n", Kind::Number, false) };
        assert!(problem_messages(vec![odd], &[("n", text("30s"))]).is_empty());
        let old = Parameter { replaced_by: Some("new".to_owned()), ..parameter("old", Kind::Text, true) };
        let parameters = vec![old, parameter("new", Kind::Text, true)];
        assert!(problem_messages(parameters.clone(), &[("old", text("x"))]).is_empty());
        assert!(problem_messages(parameters.clone(), &[("new", text("x"))]).is_empty());
        assert_eq!(problem_messages(parameters, &[]).len(), 2);
    }
}
