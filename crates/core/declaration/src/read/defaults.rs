//! Applies `[defaults.group]` and `[defaults.resource]` to every section that does not set those keys.

use super::Section;
use crate::findings::Findings;
use crate::keys::{DEFAULTS, GROUP_DEFAULTS, RESOURCE_DEFAULTS};
use toml::de::{DeTable, DeValue};

/// Copies the defaults into each section. The copies keep their spans, so an error is reported at the default.
pub(crate) fn apply_defaults(file: &mut DeTable<'_>, findings: &mut Findings<'_>) {
    check_keys(file, findings);
    let defaults = |kind: &str| file.get("defaults")?.get_ref().get(kind)?.get_ref().as_table().cloned();
    let (group_defaults, resource_defaults) =
        (defaults("group").unwrap_or_default(), defaults("resource").unwrap_or_default());
    for group in sections(file, "group") {
        insert_missing(group, &group_defaults, &GROUP_DEFAULTS);
        sections(group, "resource")
            .into_iter()
            .for_each(|resource| insert_missing(resource, &resource_defaults, &RESOURCE_DEFAULTS));
    }
}

fn check_keys(file: &DeTable<'_>, findings: &mut Findings<'_>) {
    let root = Section::new(file, 0..0, "the file".to_owned());
    let Some((table, span)) = root.table("defaults", "defaults", findings) else { return };
    let only = |section: &Section<'_>, keys: &[&str], findings: &mut Findings<'_>| {
        for (key, _) in section.entries().iter().filter(|(key, _)| !keys.contains(&key.value)) {
            section.report_unknown_key(&section.label, key, keys, findings);
        }
    };
    let defaults = Section::new(table, span, "`[defaults]`".to_owned());
    only(&defaults, &DEFAULTS.key_names(), findings);
    for (kind, keys) in [("group", &GROUP_DEFAULTS[..]), ("resource", &RESOURCE_DEFAULTS)] {
        if let Some((table, span)) = defaults.table(kind, &format!("defaults.{kind}"), findings) {
            only(&Section::new(table, span, format!("`[defaults.{kind}]`")), keys, findings);
        }
    }
}

fn sections<'t, 'i>(parent: &'t mut DeTable<'i>, key: &str) -> Vec<&'t mut DeTable<'i>> {
    let Some(DeValue::Array(items)) = parent.get_mut(key).map(toml::Spanned::get_mut) else {
        return Vec::new();
    };
    items
        .iter_mut()
        .filter_map(|item| if let DeValue::Table(table) = item.get_mut() { Some(table) } else { None })
        .collect()
}

fn insert_missing<'i>(section: &mut DeTable<'i>, defaults: &DeTable<'i>, keys: &[&str]) {
    for (key, value) in defaults.iter().filter(|(key, _)| keys.contains(&key.get_ref().as_ref())) {
        section.entry(key.clone()).or_insert_with(|| value.clone());
    }
}
