//! Tests of the script parser with short scripts.

use super::*;
use std::collections::BTreeSet;

/// Summarizes the files that a script sources and the programs that it calls.
fn summarize(text: &str) -> String {
    let script = read(text.as_bytes());
    let references = References::from_script(&script, &mut Variables::default(), &mut BTreeSet::new());
    let format_list = |what: &str, names: &BTreeSet<String>| match names.is_empty() {
        true => String::new(),
        false => format!("{what} {}; ", names.iter().cloned().collect::<Vec<_>>().join(" ")),
    };
    format!("{}{}", format_list("reads", &references.sourced), format_list("calls", &references.called))
        .trim_end_matches("; ")
        .to_owned()
}

#[test]
fn commands_are_found_in_every_position() {
    let table = [
        ("ip addr add 10.0.0.1/8", "calls ip"),
        ("a; b && c || d | e & f", "calls a b c d e f"),
        ("if a; then b; elif c; then d; else e; fi", "calls a b c d e"),
        ("while ! a; do b; done", "calls a b"),
        ("x=$(a | b)\ny=`c d`\n", "calls a b c"),
        ("echo \"$(a \"$(b)\")\"", "calls a b"),
        ("( a; b ) > /dev/null", "calls a b"),
        ("{ a; } 2>&1", "calls a"),
        ("A=1 B=2 a", "calls a"),
        ("a \\\n  -x\nb", "calls a b"),
        ("exec /usr/sbin/a --now", "calls /usr/sbin/a"),
        ("timeout 5 a -b", "calls 5 a timeout"),
        ("a <<EOF\nb c\nEOF\nd", "calls a d"),
        ("a <<-'EOF'\n\tb\n\tEOF\nd", "calls a d"),
        ("a <<< b; c", "calls a c"),
        ("a >b 2>>c <d; e", "calls a e"),
        ("diff <(a) <(b)", "calls a b diff"),
        ("x=$((1 + 2)); ((x++)); a", "calls a"),
        ("check_binary ip", "calls check_binary ip"),
    ];
    for (text, expected) in table {
        assert_eq!(summarize(text), expected, "{text}");
    }
}

#[test]
fn non_commands_are_ignored() {
    let nothing = [
        "# a comment with a; b",
        "echo 'a; b' \"c; d\"",
        "[ -x b ] && cd tmp",
        "x='$(a)'",
        "case \"$1\" in\n  start|stop) exit 0;;\n  *) true;;\nesac",
        "for a in b c; do echo $a; done",
        "f() { echo; }\nf x",
        "x=a",
        "${x:?unset}",
    ];
    for text in nothing {
        assert_eq!(summarize(text), "", "{text}");
    }
}

#[test]
fn variables_name_programs_and_files() {
    let table = [
        (": ${IP:=ip}\n$IP addr", "calls ip"),
        (
            ": ${OCF_FUNCTIONS_DIR=${OCF_ROOT:-/usr/lib/ocf}/lib/heartbeat}\n. ${OCF_FUNCTIONS_DIR}/ocf-shellfuncs",
            "reads /usr/lib/ocf/lib/heartbeat/ocf-shellfuncs",
        ),
        (
            "D=/opt/x\nsource \"$D/lib.sh\"\n\"${D}/bin/tool\" -v",
            "reads /opt/x/lib.sh; calls /opt/x/bin/tool",
        ),
        ("if true; then T=a; else T=b; fi; $T", "calls a b"),
        ("T=\"ip -4\"; $T addr", "calls ip"),
        ("default=/usr/sbin/x\n: ${OCF_RESKEY_bin=${default}}\n$OCF_RESKEY_bin", "calls /usr/sbin/x"),
        ("$(made) up; $1 x; $unknown y", "calls made"),
        ("export P=/usr/sbin/p; local Q=$P; $Q", "calls /usr/sbin/p"),
    ];
    for (text, expected) in table {
        assert_eq!(summarize(text), expected, "{text}");
    }
}

#[test]
fn unterminated_constructs_do_not_hang() {
    for text in [
        "'",
        "\"",
        "`",
        "$(",
        "${",
        "${x:-",
        "<<",
        "<<EOF",
        "((",
        "f()",
        "\\",
        "$",
        "x=${y:=${y:=${y",
        "case x in",
    ] {
        read(text.as_bytes());
        read(text.repeat(10_000).as_bytes());
    }
    read("$(".repeat(500_000).as_bytes());
    read(&vec![0xff; 3 << 20]);
}

mod any {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            let script = read(&bytes);
            References::from_script(&script, &mut Variables::default(), &mut BTreeSet::new());
        }

        #[test]
        fn shell_like_text_does_not_panic(text in "[a-b $(){}`'\"\\\\;|&<>=:\n#-]{0,200}") {
            let script = read(text.as_bytes());
            References::from_script(&script, &mut Variables::default(), &mut BTreeSet::new());
        }
    }
}
