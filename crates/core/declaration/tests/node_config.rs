//! The node configuration: accepted notations, and the message for each kind of invalid input.

use declaration::{NodeConfig, NodeEnvironment, parse_node_config};

const REQUIRED: &str = "node = 'n1'\nlisten = '10.0.0.1:7400'\n";

fn parse(text: &str) -> Result<NodeConfig, Vec<String>> {
    let environment =
        NodeEnvironment { has_default_watchdog: false, is_dns_name: |name| !name.contains(['/', ' ']) };
    parse_node_config(text, environment)
        .map_err(|errors| errors.iter().map(|error| error.render_line("")).collect())
}

/// Asserts that each input, appended to `prefix`, has exactly one error. `…` in the expected message matches any text.
fn assert_errors(prefix: &str, cases: &[(&str, &str)]) {
    let mut mismatches = Vec::new();
    for (input, expected) in cases {
        let errors = parse(&format!("{prefix}{input}\n")).expect_err(input);
        let (start, end) = expected.split_once('…').unwrap_or((expected, expected));
        if errors.len() != 1 || !errors[0].starts_with(start) || !errors[0].ends_with(end) {
            mismatches.push((input, errors));
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}

#[test]
fn syntax_errors_name_their_cause() {
    assert_errors(
        "",
        &[
            ("node = n1", ":1:8: strings must be quoted; did you mean `\"n1\"`?"),
            ("listen = 10.0.0.1:7400", ":1:10: strings must be quoted…`\"10.0.0.1:7400\"`?"),
            ("networks = [10.0.0.1, 10.0.1.1]", ":1:12: strings…`[\"10.0.0.1\", \"10.0.1.1\"]`?"),
            ("watchdog = off", ":1:12: strings must be quoted…`\"off\"`?"),
            ("node = “n1”", ":1:8: `“` is not a valid quotation mark…`\"n1\"`?"),
            ("node = \"n1", ":1:8: the value of `node` is missing its closing…"),
            ("node: n1", ":1:1: expected `=`…`node = \"n1\"`?"),
            ("node = 'n1';", ":1:8: a value must not be followed by…"),
            ("node =", ":1:7: `node` has no value"),
            ("node\u{a0}= 'n1'", ":1:5: a no-break space…"),
            ("; comment", ":1:1: comments must begin with `#`…"),
            ("node = 'a'\nnode = 'b'", ":2:1: duplicate `node`…line 1"),
            ("= 1", ":1:1: invalid TOML…"),
            (&"[".repeat(100_000), ":1:401: invalid TOML: brackets are nested too deeply"),
        ],
    );
}

#[test]
fn required_keys_are_checked() {
    assert_errors(
        "listen = '10.0.0.1:7400'\n",
        &[
            ("", ":1:1: the node configuration is missing `node`…"),
            ("node = 'N_1'", ":2:8: `N_1` is not a node name…`n-1`?"),
            ("node = 1", ":2:8: `node` of the node configuration must be a quoted string…`\"1\"`?"),
        ],
    );
    assert_errors(
        "node = 'n1'\n",
        &[
            ("", ":1:1: the node configuration is missing `listen`…"),
            ("listen = '10.0.0.1'", ":2:10: `10.0.0.1` is not an address…`10.0.0.1:7400`?"),
            ("listen = 'fd00::1'", ":2:10: …`[fd00::1]:7400`?"),
            ("listen = 'n1:7400'", ":2:10: …(names are not resolved)"),
            ("listen = '0.0.0.0:7400'", ":2:10: `0.0.0.0:7400` is not a unicast address…"),
            ("listen = '10.0.0.1:1 '", ":2:10: …ends with a space; did you mean `10.0.0.1:1`?"),
            ("listen = 7400", ":2:10: …must be a quoted string, not a number"),
        ],
    );
}

#[test]
fn unknown_keys_and_sections_are_explained() {
    assert_errors(
        REQUIRED,
        &[
            ("netwroks = []", ":3:1: unknown key `netwroks`…`networks`?"),
            ("data-dir = '/a'", ":3:1: unknown key…`data_dir`?"),
            ("profile = 'fast'", ":3:1: `profile` is a key of `[cluster]` in the cluster configuration…"),
            ("[[group]]\nname = 'web'", ":3:3: …which `steadfast apply` reads"),
        ],
    );
    assert_errors(
        "[node]\n",
        &[(REQUIRED, ":1:2: the node configuration has no sections: remove this header")],
    );
}

#[test]
fn optional_values_are_checked() {
    let nine: Vec<String> = (0..9).map(|network| format!("10.0.{network}.1")).collect();
    assert_eq!(parse(&format!("{REQUIRED}networks = {:?}", &nine[..8])).unwrap().endpoints.len(), 8);
    assert_errors(
        REQUIRED,
        &[
            ("data_dir = 'data'", ":3:12: `data` is not an absolute path…"),
            ("data_dir = '/data '", ":3:12: the path in `data_dir` ends with a space; did you mean `/data`?"),
            ("socket = '/run/../a'", ":3:10: `/run/../a` is not an absolute path…"),
            ("console_certificate = true", ":3:23: …must be a quoted string, not `true`"),
            ("networks = '10.0.0.1, 10.0.1.1'", ":3:12: …`[\"10.0.0.1\", \"10.0.1.1\"]`?"),
            ("networks = ['10.0.0.1/24']", ":3:13: `10.0.0.1/24` is not an IP address without…"),
            ("networks = [1]", ":3:13: …must be a list of quoted strings, not a number"),
            ("# networks\nnetworks = ['10.0.1.1']", ":4:1: `networks` must include…10.0.0.1"),
            (&format!("networks = {nine:?}"), ":3:1: at most 8 networks are supported"),
            ("console_names = 'a.org'", ":3:17: …`[\"a.org\"]`?"),
            ("console_names = ['https://a.org']", ":3:18: `https://a.org` is not a DNS name…"),
            ("watchdog = true", ":3:12: …did you mean `\"auto\"`?"),
            ("watchdog = 'Auto'", ":3:12: …did you mean `auto`?"),
            ("watchdog_timeout = '5s'", ":3:1: `watchdog_timeout` requires a `watchdog`…"),
            ("watchdog = 'off'\nwatchdog_timeout = '5s'", ":4:1: `watchdog_timeout` requires…"),
        ],
    );
    assert_errors(
        &format!("{REQUIRED}watchdog = 'auto'\nwatchdog_timeout = "),
        &[
            ("5", ":4:20: …did you mean `\"5s\"`?"),
            ("'5 seconds'", ":4:20: …did you mean `5s`?"),
            ("'1500ms'", ":4:20: `1500ms` is not a timeout in whole seconds, `1s` to `600s`"),
            ("'601s'", ":4:20: `601s` is not a timeout…"),
        ],
    );
}

#[test]
fn all_errors_are_reported_at_once() {
    assert_eq!(parse("node = 'N'\nlisten = 'x'\nsocket = 'y'").unwrap_err().len(), 3);
}

#[test]
fn equivalent_notations_have_the_same_meaning() {
    for text in [
        format!("\u{feff}{}", REQUIRED.replace('\n', "\r\n")),
        format!("{REQUIRED}networks = []\nconsole_names = []"),
        format!("{REQUIRED}networks = {:?}", ["10.0.0.1"; 9]),
    ] {
        assert_eq!(parse(&text).unwrap(), parse(REQUIRED).unwrap(), "{text}");
    }
}
