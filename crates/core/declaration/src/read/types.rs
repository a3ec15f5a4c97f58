//! Reads the `[[type]]` sections, which register the resource types of native plug-ins.

use super::Section;
use crate::findings::Findings;
use crate::keys::TYPE;
use crate::parse::{LIBRARIES_MAX, TYPES_MAX};
use crate::place::Located;
use crate::types::resource_type;
use model::{AbsolutePath, TypeName};
use std::collections::BTreeSet;

/// The valid parts of a `[[type]]`, with their spans.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocatedType {
    pub(crate) name: Option<Located<TypeName>>,
    pub(crate) library: Option<Located<AbsolutePath>>,
}

/// Reads the `[[type]]` sections.
pub(crate) fn types(root: &Section<'_>, findings: &mut Findings<'_>) -> Vec<LocatedType> {
    let tables = root.tables("type", "type", findings);
    if let Some((_, span)) = tables.get(TYPES_MAX) {
        let count = tables.len();
        findings.error(span, format!("the file has {count} types; the maximum is {TYPES_MAX}"));
        return Vec::new();
    }
    let sections = tables.into_iter().map(|(table, span)| Section::named(table, span, "type"));
    let types: Vec<LocatedType> = sections.map(|section| read_type(&section, findings)).collect();
    let mut libraries = BTreeSet::new();
    for library in types.iter().filter_map(|plugin| plugin.library.as_ref()) {
        if libraries.insert(&library.value) && libraries.len() == LIBRARIES_MAX + 1 {
            let message = format!(
                "the file has too many plug-in libraries; the maximum is {LIBRARIES_MAX}, because each needs a \
                 process on every node"
            );
            findings.error(&library.span, message);
        }
    }
    types
}

fn read_type(section: &Section<'_>, findings: &mut Findings<'_>) -> LocatedType {
    section.check_keys(&TYPE.key_names(), findings);
    let name: Option<Located<TypeName>> =
        section.required("name", "the type's name, such as name = \"vendor-disk\"", findings);
    let name = name.filter(|name| check_name_not_reserved(name, findings));
    let example = "the plug-in's library, such as library = \"/usr/lib/vendor/vendor_disk.so\"";
    let library = section.required("library", example, findings);
    LocatedType { name, library }
}

/// Rejects a name that is reserved. A type name must have the same meaning in every file and on every node.
fn check_name_not_reserved(name: &Located<TypeName>, findings: &mut Findings<'_>) -> bool {
    let kind = name.value.as_str();
    let reason = match kind.split_once(':') {
        Some((class, _)) => format!("the prefix `{class}:` is reserved for agents and systemd units"),
        None if resource_type(kind).is_some() => format!("`{kind}` is a built-in type"),
        None => return true,
    };
    let prefixed = format!("vendor-{kind}");
    let suggestion = TypeName::new(prefixed.as_str()).is_ok().then_some(prefixed);
    findings.error_with(
        &name.span,
        format!("a plug-in type cannot be named `{kind}`: {reason}; choose another name"),
        suggestion,
    );
    false
}
