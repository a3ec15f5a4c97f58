//! An input that exceeds a limit is refused before it is translated.

use importer::import;

fn repeated(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect()
}

#[test]
fn oversized_input_is_refused_with_its_limit() {
    let cib =
        |resources: String| format!("<configuration><resources>{resources}</resources></configuration>");
    let primitives = |count| repeated(count, |n| format!("<primitive id='r{n}'/>"));
    let template = format!("rsc_template t Dummy params a={}\n", "x".repeat(100_000));
    for (text, words) in [
        ("primitive a Dummy\n".repeat(800_000), "4 MiB"),
        ("vrrp_instance a { }\n".repeat(800_000), "4 MiB"),
        (repeated(20_001, |n| format!("primitive r{n} Dummy\n")), "20000 resources"),
        (cib(primitives(10_001)), "10000 groups"),
        (cib(format!("<group id='g'>{}</group>", primitives(20_001))), "20000 resources"),
        (cib("<a/>".repeat(500_000)), "500000 elements"),
        (template + &repeated(200, |n| format!("primitive r{n} @t\n")), "2 MiB"),
        ("vrrp_instance a { }\n".repeat(10_001), "10000 groups"),
        (
            format!("vrrp_instance a {{\nvirtual_ipaddress {{\n{}}}\n}}", "::1\n".repeat(20_001)),
            "20000 resources",
        ),
        (format!("global_defs {{ }}\n{}", "~SEQ(A, 60000) x\n".repeat(9)), "500000 elements or lines"),
    ] {
        let error = import(&text).map(drop).unwrap_err();
        assert!(error.exceeds_limit && error.reason.contains(words), "{words}: {error:?}");
    }
}
