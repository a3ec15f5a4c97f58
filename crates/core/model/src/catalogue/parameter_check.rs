//! The interface of the functions with which catalogue entries check parameters.

use crate::desired::Value;

/// Checks the parameters of one resource. The arguments are its name in messages, such as ``resource `db` ``, and the
/// values that have the right kind, in the order of the entry.
pub type ParameterCheck = fn(&str, &GivenParameters<'_>) -> Vec<ParameterError>;

/// The names and values of a resource's parameters.
pub type GivenParameters<'p> = [(&'p str, &'p Value)];

/// An invalid value, or an invalid combination of values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParameterError {
    /// The given parameter at whose position the error is reported.
    pub parameter: String,
    /// The whole message.
    pub message: String,
}

impl ParameterError {
    /// An error in one item of a parameter. `problem` is the end of a sentence about the item.
    pub(crate) fn in_item(label: &str, parameter: &str, item: &str, problem: &str) -> Self {
        let message = format!("`{}` in `{parameter}` of {label} {problem}", excerpt(item));
        Self { parameter: parameter.to_owned(), message }
    }
}

/// The value of the parameter `name`, if it is given.
pub(crate) fn find_value<'p>(parameters: &GivenParameters<'p>, name: &str) -> Option<&'p Value> {
    parameters.iter().find(|(given, _)| *given == name).map(|(_, value)| *value)
}

/// Truncates text from the cluster configuration to 80 characters for use in a message.
pub fn excerpt(text: &str) -> String {
    let mut out: String = text.chars().take(80).collect();
    if text.chars().nth(80).is_some() {
        out.push('…');
    }
    out
}
