//! References to secrets, and the settings of webhooks.
#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use declaration::edit::{Document, Section, Shape};
use declaration::{check_protocol, check_secrets, diff, parse};
use model::desired::{Channel, ClusterSpec, Value};
use model::stored::{SecretRecord, Secrets};

const START: &str = "[cluster]\nname = 'shop'\n";
const RESOURCE: &str = "[[group]]\nname = 'db'\n[[group.resource]]\nname = 'r'\n";
const PROCESS: &str = "type = 'process'\ncommand = ['/bin/true']\n";
const AGENT: &str = "type = 'ocf:heartbeat:mysql'\n[group.resource.parameters]\n";
const WEBHOOK: &str = "[[notify]]\nname = 'ops'\nwebhook = 'http://a'\n";

fn secrets() -> Secrets {
    let value = model::Secret::new("hunter2");
    let record = SecretRecord { value, previous: None, changed: Default::default(), by: String::new() };
    [("password".parse().unwrap(), record)].into()
}

fn resolved(text: &str, parameter: &str) -> Value {
    let mut value = parse(text).unwrap().spec.groups[0].resources[0].parameters[parameter].clone();
    value.resolve_secrets(&secrets());
    value
}

#[test]
fn references_resolve_in_parameters_variables_and_urls() {
    let agent = format!("{START}{RESOURCE}{AGENT}a = {{ secret = 'password', prefix = '<', suffix = '>' }}");
    assert_eq!(resolved(&agent, "a"), Value::Text("<hunter2>".into()));
    let process =
        format!("{START}{RESOURCE}{PROCESS}environment = ['A=b', {{ name = 'PW', secret = 'password' }}]");
    assert_eq!(resolved(&process, "environment"), Value::List(vec!["A=b".into(), "PW=hunter2".into()]));
    let check = format!(
        "{START}{RESOURCE}type = 'health-check'\nurl = {{ prefix = 'https://a/', secret = 'password' }}\nca_file = '/a'"
    );
    assert_eq!(resolved(&check, "url"), Value::Text("https://a/hunter2".into()));
}

#[test]
fn strings_and_keys_that_resemble_a_reference_keep_their_meaning() {
    for text in ["{ secret = \"password\" }", "${password}", "${secret:password}", "secret:password"] {
        let file = format!("{START}{RESOURCE}{AGENT}secret = '{text}'\n{WEBHOOK}");
        assert_eq!(resolved(&file, "secret"), Value::Text(text.into()));
        let parsed = parse(&file).unwrap();
        assert_eq!(parsed.spec.notify[0].channel, Channel::Webhook("http://a".into()));
        assert!(parsed.spec.secret_users().is_empty() && check_protocol(&parsed, 2).is_empty());
    }
}

#[test]
fn unknown_secret_and_old_protocol_are_reported() {
    let parsed = parse(&format!("{START}{WEBHOOK}headers.Token = {{ secret = 'pasword' }}")).unwrap();
    let found = check_secrets(&parsed, &secrets());
    assert_eq!((found.len(), found[0].line, found[0].suggestion.as_deref()), (1, 6, Some("password")));
    for file in [format!("{WEBHOOK}format = 'slack'"), format!("{RESOURCE}{AGENT}a = {{ secret = 'b' }}")] {
        let parsed = parse(&format!("{START}{file}")).unwrap();
        assert!(check_protocol(&parsed, 2)[0].message.contains("protocol 3"), "{file}");
        assert!(check_protocol(&parsed, 3).is_empty());
    }
    let lines = diff(&ClusterSpec::default(), &parsed.spec, true).lines().join("\n");
    assert!(lines.contains("headers.Token = { secret = \"pasword\" }"), "{lines}");
}

#[test]
fn each_invalid_reference_or_webhook_setting_is_reported() {
    let many: String = (0..17).map(|number| format!("headers.H{number} = 'a'\n")).collect();
    for (text, expected) in [
        (format!("{RESOURCE}{AGENT}a = {{ secret = '../b' }}"), "not a secret name"),
        (format!("{RESOURCE}{AGENT}a = {{ secret = 1 }}"), "quoted string"),
        (format!("{RESOURCE}{AGENT}a = {{ secret = 'b', prefx = 'c' }}"), "unknown key `prefx`"),
        (format!("{RESOURCE}{AGENT}a = {{ secret = 'b', suffix = \"\\u0000\" }}"), "NUL"),
        (format!("{RESOURCE}{AGENT}a = [{{ secret = 'b' }}]"), "must be a string"),
        (format!("{RESOURCE}{AGENT}device = {{ secret = 'b' }}"), "place and protect"),
        (format!("{RESOURCE}type = 'process'\ncommand = ['/a', {{ secret = 'b' }}]"), "arguments"),
        (format!("{RESOURCE}{PROCESS}user = {{ secret = 'b' }}"), "cannot refer to a secret"),
        (format!("{RESOURCE}{PROCESS}environment = {{ secret = 'b' }}"), "must be a list"),
        (format!("{RESOURCE}{PROCESS}environment = [{{ secret = 'b' }}]"), "missing `name`"),
        (format!("{RESOURCE}{PROCESS}environment = [{{ name = 'A=', secret = 'b' }}]"), "variable name"),
        (format!("{RESOURCE}{PROCESS}environment = ['A', {{ name = 'A', secret = 'b' }}]"), "each item"),
        (format!("{WEBHOOK}format = 'irc'"), "expected one of"),
        (format!("{WEBHOOK}format = 'pagerduty'"), "both or neither"),
        (format!("{WEBHOOK}routing_key = 'a'"), "both or neither"),
        (format!("{WEBHOOK}proxy = 'file:///a'"), "https://"),
        (format!("{WEBHOOK}headers = ['A: b']"), "[notify.headers]"),
        (format!("{WEBHOOK}headers.A = \"b\\r\\nC: d\""), "one line"),
        (format!("{WEBHOOK}headers.'@/etc/passwd' = 'b'"), "not a header name"),
        (format!("{WEBHOOK}headers.Content-Length = '1'"), "set automatically"),
        (format!("{WEBHOOK}[notify.headers]\nlevel = 'error'"), "move it"),
        (format!("{WEBHOOK}{many}"), "more than 16"),
        ("[[notify]]\nname = 'a'\nmail = ['root']\nformat = 'slack'".to_owned(), "requires `webhook`"),
    ] {
        let found = parse(&format!("{START}{text}")).unwrap_err();
        assert!(found.iter().any(|error| error.message.contains(expected)), "{text}: {found:?}");
    }
}

#[test]
fn form_keeps_a_reference_when_another_line_of_its_field_changes() {
    let file = format!("{START}{RESOURCE}{PROCESS}environment = [{{ name = 'PW', secret = 'password' }}]\n");
    let (mut document, section) = (Document::parse(&file).unwrap(), Section::Resource("db", "r"));
    let field = document.value(section, "environment", Shape::Lines);
    document.set(section, "environment", Shape::Lines, &format!("{field}\nA=b"));
    let expected = Value::List(vec!["PW=hunter2".into(), "A=b".into()]);
    assert_eq!(resolved(&document.text(), "environment"), expected);
}

#[test]
fn secret_that_a_webhook_cannot_use_causes_a_warning_without_its_value() {
    let check = |keys: &str| {
        check_secrets(&parse(&format!("{START}[[notify]]\nname = 'ops'\n{keys}")).unwrap(), &secrets())
    };
    for (keys, line, expected) in [
        ("headers.A = { secret = 'password' }\nwebhook = { secret = 'password' }", 6, "is not a URL"),
        ("webhook = 'http://a'\nproxy = { secret = 'password' }", 6, "is not a URL"),
        ("headers.A = { secret = 'password', suffix = \"\\n\" }\nwebhook = 'http://a'", 5, "is not one line"),
    ] {
        let [found] = check(keys).try_into().unwrap();
        assert_eq!((found.severity, found.line), (declaration::Severity::Warning, line), "{keys}");
        assert!(found.message.contains(expected) && !format!("{found:?}").contains("hunter2"), "{found:?}");
    }
    assert!(check("webhook = { prefix = 'https://a/', secret = 'password' }").is_empty());
    assert_eq!(check("webhook = { secret = 'missing' }").len(), 1);
}
