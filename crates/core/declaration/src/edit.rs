//! Edits the configuration text on behalf of forms, preserving comments, order and all unedited text.
//!
//! Values are not validated here: the result goes through [`parse`](crate::parse()) like any other file.

use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, Table, TableLike, Value};

/// Identifies a section of the file.
#[derive(Debug, Clone, Copy)]
pub enum Section<'n> {
    /// `[cluster]`.
    Cluster,
    /// A `[[node]]`.
    Node(&'n str),
    /// A `[[group]]`.
    Group(&'n str),
    /// A `[[group.resource]]`, by group name and resource name.
    Resource(&'n str, &'n str),
}

/// The TOML type that a form field is converted to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A string.
    Text,
    /// A number, `true` or `false`.
    Literal,
    /// Strings, one on each line.
    Lines,
    /// Names, separated by commas; `a or b` is a list inside the list.
    Names,
}

/// The text to edit is not valid TOML.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the file cannot be edited with forms: {0}")]
pub struct SyntaxError(toml_edit::TomlError);

/// A configuration that is being edited.
#[derive(Debug)]
pub struct Document {
    pub(crate) toml: DocumentMut,
    has_crlf: bool,
}

impl Document {
    /// Parses a previously applied configuration.
    pub fn parse(text: &str) -> Result<Self, SyntaxError> {
        let toml = text.parse().map_err(SyntaxError)?;
        Ok(Self { toml, has_crlf: text.contains("\r\n") })
    }

    /// Returns the text with its original line endings.
    pub fn text(&self) -> String {
        let text = self.toml.to_string().replace("\r\n", "\n");
        if self.has_crlf { text.replace('\n', "\r\n") } else { text }
    }

    /// Returns the table of a section, adding the section if it does not exist.
    fn table(&mut self, section: Section<'_>) -> Option<&mut dyn TableLike> {
        let root = self.toml.as_table_mut();
        Some(match section {
            Section::Cluster => root.get_mut("cluster")?.as_table_like_mut()?,
            Section::Node(name) => named_table(root, "node", name)?,
            Section::Group(name) => named_table(root, "group", name)?,
            Section::Resource(group, name) => {
                named_table(named_table(root, "group", group)?, "resource", name)?
            }
        })
    }

    /// Returns the value of `key` or `table.key` as form text; empty if it is not set.
    pub fn value(&mut self, section: Section<'_>, key: &str, shape: Shape) -> String {
        let item = self.table(section).and_then(|table| match key.split_once('.') {
            Some((inner, key)) => table.get(inner)?.get(key),
            None => table.get(key),
        });
        let separator = if shape == Shape::Lines { "\n" } else { ", " };
        item.and_then(Item::as_value).map(|value| field_text(value, separator)).unwrap_or_default()
    }

    /// Sets a value from the text of its field. An empty text removes the key.
    pub fn set(&mut self, section: Section<'_>, key: &str, shape: Shape, text: &str) {
        let text = text.replace("\r\n", "\n");
        if self.value(section, key, shape).trim() == text.trim() {
            return;
        }
        let allows_secrets = matches!(key, "environment" | "url") || key.starts_with("parameters.");
        let target = self.table(section).and_then(|table| match key.split_once('.') {
            Some((inner, key)) => {
                Some((table.entry(inner).or_insert(toml_edit::table()).as_table_like_mut()?, key))
            }
            None => Some((table, key)),
        });
        let Some((table, key)) = target else { return };
        let mut value = field_value(text.trim(), shape);
        if allows_secrets {
            parse_secret_references(&mut value);
        }
        match table.get_mut(key).and_then(Item::as_value_mut) {
            _ if text.trim().is_empty() => drop(table.remove(key)),
            Some(former) => {
                *value.decor_mut() = former.decor().clone();
                *former = value;
            }
            None => drop(table.insert(key, Item::Value(value))),
        }
    }

    /// Appends the groups of `other`, with their comments.
    pub fn append_groups(&mut self, mut other: Self) {
        let added = tables(other.toml.as_table_mut(), "group").map(std::mem::take).unwrap_or_default();
        let Some(groups) = tables(self.toml.as_table_mut(), "group") else { return };
        for mut group in added {
            clear_positions(&mut group);
            groups.push(group);
        }
    }

    /// Removes a node's section, a group or a resource.
    pub fn remove(&mut self, section: Section<'_>) {
        let root = self.toml.as_table_mut();
        let (tables, name) = match section {
            Section::Cluster => return,
            Section::Node(name) => (tables(root, "node"), name),
            Section::Group(name) => (tables(root, "group"), name),
            Section::Resource(group, name) => {
                (named_table(root, "group", group).and_then(|table| tables(table, "resource")), name)
            }
        };
        if let Some(tables) = tables {
            tables.retain(|table| !has_name(table, name));
        }
    }
}

/// Makes a table from another document, and its subtables, follow the table after which it is inserted.
pub(crate) fn clear_positions(table: &mut Table) {
    table.set_position(None);
    for (_, item) in table.iter_mut() {
        match item {
            Item::Table(inner) => clear_positions(inner),
            Item::ArrayOfTables(inner) => inner.iter_mut().for_each(clear_positions),
            Item::None | Item::Value(_) => {}
        }
    }
}

fn has_name(table: &Table, name: &str) -> bool {
    table.get("name").and_then(Item::as_str) == Some(name)
}

/// Returns the `[[key]]` sections under `parent`. Inline tables are converted to sections.
fn tables<'t>(parent: &'t mut Table, key: &str) -> Option<&'t mut ArrayOfTables> {
    if !parent.get(key).is_some_and(Item::is_array_of_tables) {
        let inline = parent.remove(key).and_then(|item| item.into_array_of_tables().ok());
        parent.insert(key, Item::ArrayOfTables(inline.unwrap_or_default()));
    }
    parent.get_mut(key)?.as_array_of_tables_mut()
}

fn named_table<'t>(parent: &'t mut Table, key: &str, name: &str) -> Option<&'t mut Table> {
    let tables = tables(parent, key)?;
    if !tables.iter().any(|table| has_name(table, name)) {
        tables.push([("name", name)].into_iter().collect());
    }
    tables.iter_mut().find(|table| has_name(table, name))
}

fn field_text(value: &Value, separator: &str) -> String {
    match value {
        Value::String(text) => text.value().clone(),
        Value::Array(items) => {
            items.iter().map(|item| field_text(item, " or ")).collect::<Vec<_>>().join(separator)
        }
        other => other.clone().decorated("", "").to_string(),
    }
}

/// Converts each string that is written as `{ secret = "NAME" }` to a table, which is how a field shows a reference.
fn parse_secret_references(value: &mut Value) {
    if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(parse_secret_references);
        items.fmt();
    } else if let Some(Ok(Value::InlineTable(table))) = value.as_str().map(|text| text.trim().parse())
        && table.contains_key("secret")
    {
        *value = Value::InlineTable(table);
    }
}

fn field_value(text: &str, shape: Shape) -> Value {
    let choice = |name: &str| match name.contains(" or ") {
        true => Value::Array(name.split(" or ").map(str::trim).collect()),
        false => Value::from(name.trim()),
    };
    match shape {
        Shape::Text => text.into(),
        Shape::Literal => text
            .parse::<i64>()
            .map(Value::from)
            .or_else(|_| text.parse::<bool>().map(Value::from))
            .unwrap_or_else(|_| text.into()),
        Shape::Lines => text.lines().collect::<Array>().into(),
        Shape::Names => {
            text.split(',').filter(|name| !name.trim().is_empty()).map(choice).collect::<Array>().into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# ours\n[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"web\"\npriority = 1  # low\n\n\
                        [[group]]\nname = 'db'\nstart_after = [ ['a','b'], 'c' ]\n";

    #[test]
    fn edit_preserves_other_text_and_line_endings() {
        for file in [FILE.to_owned(), FILE.replace('\n', "\r\n")] {
            let mut document = Document::parse(&file).unwrap();
            document.set(Section::Group("db"), "start_after", Shape::Names, "a or b, c");
            document.set(Section::Group("db"), "description", Shape::Text, "");
            document.set(Section::Group("web"), "priority", Shape::Literal, "7");
            assert_eq!(document.text(), file.replace("= 1 ", "= 7 "));
        }
    }

    #[test]
    fn resource_is_added_to_its_group_and_removed() {
        let (mut document, app) = (Document::parse(FILE).unwrap(), Section::Resource("web", "app"));
        document.set(app, "command", Shape::Lines, "/bin/sleep\r\n5\r\n");
        document.set(app, "parameters.x", Shape::Text, "y");
        let added = "# low\n\n[[group.resource]]\nname = \"app\"\ncommand = [\"/bin/sleep\", \"5\"]\n\n\
                     [group.resource.parameters]\nx = \"y\"\n";
        assert_eq!(document.text(), FILE.replace("# low\n", added));
        document.remove(app);
        assert_eq!(document.text(), FILE);
    }

    #[test]
    fn field_cannot_inject_sections_and_inline_groups_are_kept() {
        let mut document =
            Document::parse("\u{feff}group = [{ name = 'a' }]\n[cluster]\nname = 'shop'\n").unwrap();
        document.set(Section::Group("b"), "priority", Shape::Literal, "1\n[[group]]\nname = \"c\"");
        let table: toml::Table = document.text().parse().unwrap();
        assert_eq!(table["group"].as_array().unwrap().len(), 2);
    }
}
