//! A three-way merge of configuration texts, which re-applies an edit to a version that has changed in the meantime.
//!
//! Sections are matched by name and merged key by key. A line-based merge would report a conflict when two users each
//! append a group, and could attach a new resource to the group that the other user has added before it.

use crate::edit::{Document, SyntaxError, clear_positions};
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{ArrayOfTables, DocumentMut, Item, Key, Table};

/// The result of a merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    /// The current text with the edit applied, except for its conflicting parts.
    pub text: String,
    /// The parts of the edit that were not applied.
    pub conflicts: Vec<Conflict>,
}

/// A key or section that both sides have changed differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The location, such as `group web, resource ip, address`.
    pub location: String,
    /// The text that the edit has there; empty if the edit removed it.
    pub edited: String,
}

/// Applies the differences between `base` and `edited` to `current`.
pub fn merge_edit(base: &str, edited: &str, current: &str) -> Result<Merged, SyntaxError> {
    // Comments are compared, so their line endings must be the same.
    let parse = |text: &str| Document::parse(&text.replace("\r\n", "\n")).map(|document| document.toml);
    let (base, edited, mut merged) = (parse(base)?, parse(edited)?, Document::parse(current)?);
    merged.toml = parse(current)?;
    let mut conflicts = Vec::new();
    merge_table(&base, &edited, &mut merged.toml, "", &mut conflicts);
    if base.trailing().as_str() != edited.trailing().as_str() {
        merged.toml.set_trailing(edited.trailing().clone());
    }
    Ok(Merged { text: merged.text(), conflicts })
}

/// Formats a key with its value or its sections, including comments; empty if the key is absent.
fn render_entry(entry: Option<(&Key, &Item)>) -> String {
    let mut document = DocumentMut::new();
    if let Some((key, item)) = entry {
        document.insert_formatted(key, item.clone());
    }
    clear_positions(&mut document);
    document.to_string().trim().to_owned()
}

/// Formats one section of the array `key`; empty if the section is absent.
fn render_section(key: &str, section: Option<&Table>) -> String {
    let array: ArrayOfTables = section.cloned().into_iter().collect();
    render_entry(Some((&Key::new(key), &Item::ArrayOfTables(array))))
}

fn merge_table(base: &Table, edited: &Table, current: &mut Table, path: &str, conflicts: &mut Vec<Conflict>) {
    if base.decor() != edited.decor() && base.decor() == current.decor() {
        *current.decor_mut() = edited.decor().clone();
    }
    let removed = base.iter().filter(|(key, _)| !edited.contains_key(key));
    for (key, _) in edited.iter().chain(removed) {
        let [old, new, now] = [base, edited, &*current].map(|table| render_entry(table.get_key_value(key)));
        if new == old || new == now {
            continue;
        }
        if now == old {
            copy_entry(edited, current, key);
        } else if !merge_nested(key, [base.get(key), edited.get(key)], current, path, conflicts) {
            conflicts.push(Conflict { location: format!("{path}{key}"), edited: new });
        }
    }
}

/// Makes `key` in `current` equal to `key` in `edited`.
fn copy_entry(edited: &Table, current: &mut Table, key: &str) {
    let Some((formatted, item)) = edited.get_key_value(key) else { return drop(current.remove(key)) };
    let mut item = item.clone();
    // The first section takes the place of the one that it replaces, and the others follow it.
    let position = current.get_mut(key).and_then(|former| sections_mut(former).first()?.position());
    for (index, section) in sections_mut(&mut item).into_iter().enumerate() {
        clear_positions(section);
        section.set_position(position.filter(|_| index == 0));
    }
    current.insert_formatted(formatted, item);
}

fn sections_mut(item: &mut Item) -> Vec<&mut Table> {
    match item {
        Item::Table(table) => vec![table],
        Item::ArrayOfTables(array) => array.iter_mut().collect(),
        Item::None | Item::Value(_) => Vec::new(),
    }
}

/// Merges the contents of a table, or an array of named sections, that both sides have changed. Returns `false` for any
/// other kind of item.
fn merge_nested(
    key: &str,
    [base, edited]: [Option<&Item>; 2],
    current: &mut Table,
    path: &str,
    conflicts: &mut Vec<Conflict>,
) -> bool {
    if let (Some(Item::Table(edited)), Some(Item::Table(current))) = (edited, current.get_mut(key)) {
        let empty = Table::new();
        let base = base.and_then(Item::as_table).unwrap_or(&empty);
        merge_table(base, edited, current, &format!("{path}{key}."), conflicts);
        return true;
    }
    let [Some(base), Some(edited), Some(now)] = [base, edited, current.get(key)].map(named_sections) else {
        return false;
    };
    let merged = merge_sections(key, [&base, &edited, &now], path, conflicts);
    *current.entry(key).or_insert(Item::None) = Item::ArrayOfTables(merged);
    true
}

type NamedSections<'t> = Vec<(&'t str, &'t Table)>;

/// The sections of an array with their names; `None` unless the item is absent or each section has a unique name.
fn named_sections(item: Option<&Item>) -> Option<NamedSections<'_>> {
    let Some(item) = item else { return Some(Vec::new()) };
    let mut seen = BTreeSet::new();
    let sections = item.as_array_of_tables()?.iter();
    sections
        .map(|table| Some((table.get("name")?.as_str().filter(|name| seen.insert(*name))?, table)))
        .collect()
}

/// Merges the base, edited and current sections. They keep the current order, and added sections come last.
fn merge_sections(
    key: &str,
    sides: [&NamedSections<'_>; 3],
    path: &str,
    conflicts: &mut Vec<Conflict>,
) -> ArrayOfTables {
    let by_name = sides.map(|sections| sections.iter().copied().collect::<BTreeMap<_, _>>());
    let added = sides[1].iter().filter(|(name, _)| !by_name[2].contains_key(name));
    let mut merged = ArrayOfTables::new();
    for (name, _) in sides[2].iter().chain(added) {
        let sections = by_name.each_ref().map(|sections| sections.get(name).copied());
        let [old, new, now] = sections.map(|section| render_section(key, section));
        let mut section = sections[2].cloned();
        match (sections[0], sections[1], &mut section) {
            _ if new == old || new == now => {}
            (Some(base), Some(edited), Some(current)) => {
                merge_table(base, edited, current, &format!("{path}{key} {name}, "), conflicts);
            }
            (_, edited, section) if now == old => {
                *section = edited.cloned();
                section.iter_mut().for_each(clear_positions);
            }
            _ => conflicts.push(Conflict { location: format!("{path}{key} {name}"), edited: new }),
        }
        merged.extend(section);
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "# shop\n[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"web\"\npriority = 1\n\n\
                        [[group.resource]]\nname = \"app\"\ntype = \"dummy\"\n";
    const DB: &str =
        "\n# theirs\n[[group]]\nname = \"db\"\n\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n";
    const MAIL: &str = "\n# mine\n[[group]]\nname = \"mail\"\n\n[group.clones]\nmax = 2\n";
    const RESOURCE: &str = "\n[[group.resource]]\nname = \"second\"\ntype = \"dummy\"\n";

    #[track_caller]
    fn assert_merges(base: &str, edited: &str, current: &str, expected: &str) {
        let merged = merge_edit(base, edited, current).unwrap();
        assert_eq!(merged, Merged { text: expected.to_owned(), conflicts: Vec::new() });
    }

    #[test]
    fn groups_that_both_sides_append_are_kept() {
        let (header, _) = BASE.split_once("\n[[group]]").unwrap();
        for base in [BASE, header] {
            assert_merges(base, &[base, MAIL].concat(), &[base, DB].concat(), &[base, DB, MAIL].concat());
        }
    }

    #[test]
    fn appended_resource_stays_in_its_group() {
        assert_merges(BASE, &[BASE, RESOURCE].concat(), &[BASE, DB].concat(), &[BASE, RESOURCE, DB].concat());
    }

    #[test]
    fn different_keys_comments_and_line_endings_are_merged() {
        let mine = |text: &str| text.replace("= 1", "= 2 # high").replace("# shop", "# our shop");
        let theirs = |text: &str| text.replace("dummy", "process").replace('\n', "\r\n");
        assert_merges(BASE, &mine(BASE), &theirs(BASE), &theirs(&mine(BASE)));
        assert_merges(BASE, &mine(BASE), &mine(BASE), &mine(BASE));
    }

    #[test]
    fn removals_of_either_side_are_kept() {
        let base = [BASE, DB, MAIL].concat();
        assert_merges(&base, &[BASE, DB].concat(), &[BASE, MAIL].concat(), BASE);
        let (header, _) = BASE.split_once("\n[[group]]").unwrap();
        assert_merges(BASE, header, &[BASE, DB].concat(), &[header, DB].concat());
    }

    #[test]
    fn conflict_keeps_the_current_text_and_reports_the_edit() {
        let with_db = [BASE, DB].concat();
        let changed_db = with_db.replace("\"db\"", "\"db\"\npriority = 5");
        for (base, edited, current, location, text) in [
            (
                BASE,
                &*BASE.replace("= 1", "= 2"),
                &*BASE.replace("= 1", "= 3"),
                "group web, priority",
                "priority = 2",
            ),
            (&with_db, BASE, &changed_db, "group db", ""),
            (&with_db, &changed_db, BASE, "group db", "priority = 5"),
            (BASE, &changed_db, &with_db, "group db", "priority = 5"),
        ] {
            let merged = merge_edit(base, edited, current).unwrap();
            assert_eq!(merged.text, current);
            let [conflict] = &merged.conflicts[..] else { panic!("{merged:?}") };
            assert!(conflict.location == location && conflict.edited.contains(text), "{conflict:?}");
        }
    }

    #[test]
    fn duplicate_names_conflict_and_invalid_text_is_an_error() {
        let merged = merge_edit(BASE, &[BASE, MAIL, MAIL].concat(), &[BASE, DB].concat()).unwrap();
        assert_eq!((merged.text, &*merged.conflicts[0].location), ([BASE, DB].concat(), "group"));
        assert!(merge_edit(BASE, "[clus", BASE).is_err());
    }
}
