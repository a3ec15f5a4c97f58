//! The final pass, which reports every value of the configuration that the translation has not read or could not parse.

use crate::report::{Origin, Report};
use crate::secrets::is_secret;
use crate::xml::{Element, Usage};
use std::collections::{BTreeMap, BTreeSet};

/// The elements that have their own line in the report. A value is reported for the nearest one that contains it.
const PARTS: [&str; 12] = [
    "node",
    "primitive",
    "template",
    "group",
    "clone",
    "master",
    "master_slave",
    "rsc_location",
    "rsc_colocation",
    "rsc_order",
    "fencing-level",
    "tag",
];

/// A longer value is omitted from the report.
const VALUE_BYTES_MAX: usize = 60;

/// The surroundings of an element.
#[derive(Clone, Copy, Default)]
struct Context<'c> {
    part: Option<&'c Element>,
    operation: Option<&'c Element>,
}

struct Collector {
    /// The parts that other findings already name.
    remarked: BTreeSet<Origin>,
    /// The descriptions of the settings, by part, by whether that part is the setting itself, and by usage.
    found: BTreeMap<(Origin, bool, Usage), Vec<String>>,
}

pub(super) fn report_unread(configuration: &Element, report: &mut Report) {
    let mut collector = Collector { remarked: report.remarked_parts(), found: BTreeMap::new() };
    collector.visit_element(configuration, Context::default());
    for ((origin, is_whole, usage), settings) in collector.found {
        let text = match usage {
            Usage::Invalid => format!("the default replaces an invalid value: {}", settings.join(", ")),
            Usage::Unread | Usage::Read => {
                format!("these settings are not imported: {}", settings.join(", "))
            }
        };
        if is_whole {
            report.no_equivalent(&origin, text);
        } else {
            report.differs(&origin, text);
        }
    }
}

impl Collector {
    fn visit_element<'c>(&mut self, element: &'c Element, mut context: Context<'c>) {
        let kind = element.name.as_str();
        if PARTS.contains(&kind) {
            context.part = Some(element);
        } else if kind == "op" {
            context.operation = Some(element);
        }
        for (name, value, usage) in element.peek_all().filter(|(.., usage)| *usage != Usage::Read) {
            let name = match (kind, name) {
                // These identify the settings.
                (_, "id") | ("op" | "nvpair", "name") => continue,
                ("nvpair", "value")
                    if usage == Usage::Unread && self.remarked.contains(&element.origin()) =>
                {
                    continue;
                }
                ("nvpair", "value") => element.peek_text("name"),
                _ => name,
            };
            let key = (context.part.unwrap_or(element).origin(), context.part.is_none(), usage);
            self.found.entry(key).or_default().push(describe_setting(name, value, context.operation));
        }
        element.children.iter().for_each(|child| self.visit_element(child, context));
    }
}

/// Formats a setting as crmsh does, without a value that may be a password.
fn describe_setting(name: &str, value: &str, operation: Option<&Element>) -> String {
    let prefix =
        operation.map(|operation| format!("op {} ", operation.peek_text("name"))).unwrap_or_default();
    if value.is_empty() || value.len() > VALUE_BYTES_MAX || is_secret(name, value) {
        format!("`{prefix}{name}`")
    } else {
        format!("`{prefix}{name}={value}`")
    }
}
