//! Syntax errors are reported with their likely cause.

use declaration::parse;

/// Parses a file that ends with `line`, and returns the column, message and suggestion of the first error.
fn first_error(line: &str) -> (u32, String, Option<String>) {
    let text = format!("[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\n{line}\n");
    let found = parse(&text).expect_err(line);
    let first = &found[0];
    assert_eq!(first.line, 5, "{line}: {found:?}");
    (first.column, first.message.clone(), first.suggestion.clone())
}

#[test]
fn common_syntax_errors_have_cause_and_suggestion() {
    for (line, column, message, suggestion) in [
        ("failback = “never”", 12, "`“` is not a valid quotation mark", Some("\"never\"")),
        ("failback = \"never”", 12, "`”` is not a valid quotation mark", Some("\"never\"")),
        ("failback =\u{a0}\"never\"", 11, "a no-break space (U+00A0) is not valid", None),
        ("\u{200b}failback = \"never\"", 1, "an invisible character (U+200B) is not valid", None),
        ("failback = never", 12, "strings must be quoted", Some("\"never\"")),
        ("failback = never # or immediate", 12, "strings must be quoted", Some("\"never\"")),
        ("restarts = 3 in 15m", 12, "strings must be quoted", Some("\"3 in 15m\"")),
        ("address = 10.0.0.1/24", 11, "strings must be quoted", Some("\"10.0.0.1/24\"")),
        ("possible_owners = [n1, \"n2\"]", 19, "strings must be quoted", Some("[\"n1\", \"n2\"]")),
        ("unmanaged = True", 13, "`unmanaged` must be `true` or `false`", Some("true")),
        ("unmanaged = no", 13, "`unmanaged` must be `true` or `false`", Some("false")),
        ("failback = \"never", 12, "is missing its closing `\"`", Some("\"never\"")),
        ("failback = 'never\"", 12, "is missing its closing `'`", Some("'never'")),
        ("failback = \"never\",", 12, "followed by a comma or semicolon", Some("\"never\"")),
        ("failback = never;", 12, "strings must be quoted", Some("\"never\"")),
        ("failback =", 11, "`failback` has no value", None),
        ("failback: never", 1, "expected `=`", Some("failback = \"never\"")),
        ("failback \"never\"", 1, "expected `=`", Some("failback = \"never\"")),
        ("description = \"C:\\srv\"", 15, "begins an escape", Some("'C:\\srv'")),
        ("// never", 1, "comments must begin with `#`", Some("#")),
        ("[[group.resource]", 1, "expected `[[group.resource]]`", Some("[[group.resource]]")),
        ("[group.clones", 1, "expected `[group.clones]`", Some("[group.clones]")),
        ("name = \"db\"", 1, "duplicate `name` in this section; first defined on line 4", None),
        ("[cluster]", 1, "duplicate `[cluster]`; first defined on line 1", None),
    ] {
        let (found_column, found, found_suggestion) = first_error(line);
        assert!(found.contains(message), "{line}: {found}");
        assert_eq!((found_column, found_suggestion.as_deref()), (column, suggestion), "{line}: {found}");
    }
}
