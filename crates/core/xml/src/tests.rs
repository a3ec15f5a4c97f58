//! The tree, the limits, and the input that each mode accepts.

use super::*;

const LIMITS: Limits = Limits { depth: 16, elements: 10_000, attributes: 32 };
const NESTED_ENTITIES: &str = "<!DOCTYPE l [<!ENTITY a \"ha\"><!ENTITY b \"&a;&a;&a;&a;\">]><l>&b;</l>";

#[test]
fn parses_document_into_tree() {
    let text = "<?xml version=\"1.0\"?>\n<!DOCTYPE a SYSTEM \"a.dtd\">\n<!-- x -->\n\
                <a x='1 &lt;\n2'>s &amp;\n<b><c/></b><b y=\"&#65;\">t<![CDATA[<&>]]>&#66;</b></a>\n";
    let tree = parse(text, LIMITS).unwrap();
    assert_eq!((tree.name.as_str(), tree.attribute("x"), tree.text.as_str()), ("a", Some("1 < 2"), "s &\n"));
    let second = tree.children_named("b").nth(1).unwrap();
    assert_eq!((second.attribute("y"), second.text.as_str()), (Some("A"), "t<&>B"));
    assert_eq!((tree.line, second.line), (4, 6));
    assert_eq!(tree.first_child("b"), tree.children.first());
    assert_eq!(tree.descendants().map(|element| element.name.as_str()).collect::<String>(), "bcb");
}

#[test]
fn irregular_agent_metadata_is_accepted() {
    let text = "\n <?xml version=\"1.0\"?><!-- use --force --><x:a default=\"<none>\"/>";
    assert_eq!(parse(text, LIMITS).unwrap().attribute("default"), Some("<none>"));
}

#[test]
fn invalid_documents_are_rejected_with_short_message() {
    let (deep, wide) = ("<a>".repeat(100_000), "<a/>".repeat(60_000));
    let attributes: String = (0..20_000).map(|n| format!(" a{n}=''")).collect();
    for (text, why) in [
        (NESTED_ENTITIES, "internal DTD subset"),
        ("<!DOCTYPE l [<!ENTITY x SYSTEM \"other.xml\">]><l>&x;</l>", "internal DTD subset"),
        ("<l>&b;</l>", "unknown entity `b`"),
        ("<l a='&b;'/>", "`b`"),
        (&deep, "16 deep"),
        (&format!("<l>{wide}</l>"), "more than 10000 elements"),
        (&format!("<l{attributes}/>"), "more than 32 attributes"),
        ("<l a='1' a='2'/>", "duplicate attribute"),
        ("<l>&#0;</l>", "at byte 7"),
        ("<l>\n<m></l></m>", "line 2, at byte 11"),
        ("<l></m>", "`</m>`"),
        (&format!("<l></{}>", "\u{7}".repeat(1000)), "line 1"),
        ("<l>", "ends inside <l>"),
        ("<l/><l/>", "more than one root"),
        ("no\nsuch file", "`no\\nsuch file` is outside the root element"),
        ("", "no element"),
        ("</l>", "at byte"),
        ("<l \u{0}", "at byte"),
    ] {
        let error = parse(text, LIMITS).unwrap_err().to_string();
        assert!(error.contains(why) && error.len() < 300 && !error.contains(char::is_control), "{error}");
    }
}

#[test]
fn limits_are_inclusive_and_apply_in_every_mode() {
    let (text, exact) = ("<a x='' y=''><b/><b/></a>", Limits { depth: 2, elements: 3, attributes: 2 });
    for (limits, expected) in [
        (exact, None),
        (Limits { depth: 1, ..exact }, Some(ErrorKind::TooDeep(1))),
        (Limits { elements: 2, ..exact }, Some(ErrorKind::TooManyElements(2))),
        (Limits { attributes: 1, ..exact }, Some(ErrorKind::TooManyAttributes("a".to_owned(), 1))),
    ] {
        for error in
            [parse(text, limits).err(), parse_markup(text, limits).err(), parse_partial(text, limits).1]
        {
            assert_eq!(error.map(|error| error.kind), expected);
        }
    }
}

#[test]
fn markup_mode_skips_text_and_preserves_attribute_whitespace() {
    let tree = parse_markup("$ cibadmin -Q\n<a z='1\n&amp;' b=''>&nbsp;x</a>\n$", LIMITS).unwrap();
    assert_eq!(tree.attributes, [("z".to_owned(), "1\n&".to_owned()), ("b".to_owned(), String::new())]);
    assert_eq!((tree.line, tree.text.as_str()), (2, ""));
    assert_eq!(parse_markup(NESTED_ENTITIES, LIMITS).unwrap().text, "");
    for (text, line) in
        [("<a>\n<b/>b/></a>", 2), ("<a/>\n\n<a>\n</a>", 3), ("<a>\n<b c=d/></a>", 2), ("<a>\n", 2)]
    {
        assert_eq!(parse_markup(text, LIMITS).unwrap_err().line, line, "{text}");
    }
}

#[test]
fn partial_mode_returns_elements_before_error() {
    let (document, error) = parse_partial("warning\n<a x='1' x='2' y='&z;'>b&c;d</a><e><f>trunc", LIMITS);
    let found: Vec<_> = document.descendants().map(|element| (&*element.name, &*element.text)).collect();
    assert_eq!((found, error), (vec![("a", "bd"), ("e", ""), ("f", "")], None));
    assert_eq!(document.children[0].attributes, [("x".to_owned(), "1".to_owned())]);
    let (document, error) = parse_partial("<a><b>c</b></d><e/>", LIMITS);
    assert_eq!((document.descendants().count(), error.map(|error| error.line)), (2, Some(1)));
    assert_eq!(parse_partial(NESTED_ENTITIES, LIMITS).0.children[0].text, "");
}

#[test]
fn escaped_text_round_trips() {
    let (raw, escaped) = ("<'&\">", escape("<'&\">"));
    let tree = parse(&format!("<a b=\"{escaped}\">{escaped}</a>"), LIMITS).unwrap();
    assert_eq!((tree.attribute("b"), tree.text.as_str()), (Some(raw), raw));
}
