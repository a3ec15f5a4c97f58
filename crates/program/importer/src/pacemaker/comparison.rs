//! Compares attribute values as Pacemaker does, and finds the conditions that match the same known values.
//!
//! Pacemaker ignores case, and reads the number at the beginning of a value such as `16G`. A [`Condition`] compares
//! strings exactly, and orders only integers.

use model::desired::Condition;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::str::FromStr;

/// The longest prefix of a value that is tried as a number.
const NUMBER_BYTES_MAX: usize = 40;

/// Alternative conditions, with a remark if they can differ from Pacemaker's for a value that no node has now.
type Conditions = (Vec<Condition>, Option<&'static str>);

/// An expression of a rule with `eq`, `ne`, `lt`, `lte`, `gt` or `gte`.
pub(super) struct Comparison<'c> {
    pub(super) operation: &'c str,
    /// The `type` of the expression.
    pub(super) kind: Option<&'c str>,
    pub(super) operand: &'c str,
}

fn leading_number<T: FromStr>(text: &str) -> Option<T> {
    let text = text.trim_start();
    (1..=text.len().min(NUMBER_BYTES_MAX)).rev().find_map(|end| text.get(..end)?.parse().ok())
}

/// The components of a version, without trailing zeros.
fn version_components(text: &str) -> Vec<u64> {
    let mut components: Vec<u64> = text.split('.').map(|part| leading_number(part).unwrap_or(0)).collect();
    components.truncate(components.iter().rposition(|component| *component != 0).map_or(0, |last| last + 1));
    components
}

fn compare_numbers<T: FromStr + PartialOrd>(left: &str, right: &str) -> Option<Ordering> {
    leading_number::<T>(left)?.partial_cmp(&leading_number::<T>(right)?)
}

fn equal_to(value: &str) -> Condition {
    Condition::Is(value.to_owned())
}

impl Comparison<'_> {
    /// Compares a node's value with the operand. Values that are not numbers are compared as strings.
    fn compare(&self, value: &str) -> Ordering {
        let default_kind = match self.operation {
            "eq" | "ne" => "string",
            _ if value.contains('.') || self.operand.contains('.') => "number",
            _ => "integer",
        };
        let order = match self.kind.unwrap_or(default_kind) {
            "version" => Some(version_components(value).cmp(&version_components(self.operand))),
            "integer" => compare_numbers::<i64>(value, self.operand),
            "number" => compare_numbers::<f64>(value, self.operand),
            _ => None,
        };
        order.unwrap_or_else(|| value.to_ascii_lowercase().cmp(&self.operand.to_ascii_lowercase()))
    }

    /// Whether a node's value satisfies the expression in Pacemaker.
    fn matches(&self, value: &str) -> bool {
        let order = self.compare(value);
        match self.operation {
            "eq" => order.is_eq(),
            "ne" => order.is_ne(),
            "lt" => order.is_lt(),
            "lte" => order.is_le(),
            "gt" => order.is_gt(),
            _ => order.is_ge(),
        }
    }

    /// Translates `eq` or `ne`.
    pub(super) fn equality_conditions(&self, known: &BTreeSet<&str>) -> Conditions {
        let mut equal: Vec<&str> =
            known.iter().copied().filter(|value| self.compare(value).is_eq()).collect();
        let is_plain_integer =
            self.operand.parse::<i64>().is_ok_and(|number| number.to_string() == self.operand);
        let remark = if equal.iter().any(|value| *value != self.operand) {
            Some("values are compared as case-sensitive strings, so the rule uses the current node values")
        } else if self.kind.is_some_and(|kind| kind != "string") && !is_plain_integer {
            Some("the values are compared as strings, regardless of `type`")
        } else {
            None
        };
        if equal.is_empty() {
            equal.push(self.operand);
        }
        let conditions = match (self.operation, equal.as_slice()) {
            ("eq", values) => values.iter().copied().map(equal_to).collect(),
            (_, [value]) => vec![Condition::IsNot((*value).to_owned())],
            _ => {
                let others = known.iter().copied().filter(|value| self.matches(value));
                others.map(equal_to).chain([Condition::NotSet]).collect()
            }
        };
        (conditions, remark)
    }

    /// The condition that orders integers as this expression does, if there is one.
    pub(super) fn integer_condition(&self) -> Option<Condition> {
        let limit = self.operand.parse().ok().filter(|_| !matches!(self.kind, Some("string" | "version")))?;
        Some(match self.operation {
            "lt" => Condition::Below(limit),
            "lte" => Condition::AtMost(limit),
            "gt" => Condition::Above(limit),
            _ => Condition::AtLeast(limit),
        })
    }

    /// Translates `lt`, `lte`, `gt` or `gte`. Matching values that no integer condition covers are listed.
    pub(super) fn order_conditions(&self, known: &BTreeSet<&str>) -> Conditions {
        let for_integers = self.integer_condition();
        let is_covered = |value: &&str| for_integers.is_some() && value.parse::<i64>().is_ok();
        let remark = (for_integers.is_none() || !known.iter().all(is_covered)).then_some(
            "only integers can be compared by order, so the rule lists the current node values that match",
        );
        let listed = known.iter().copied().filter(|value| !is_covered(value) && self.matches(value));
        (for_integers.iter().cloned().chain(listed.map(equal_to)).collect(), remark)
    }
}
