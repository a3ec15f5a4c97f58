//! Tests of passwords, encodings, and truncated, deeply nested or very large files.

use crate::{CIB, CRM, KEEPALIVED, imported};
use importer::{decode, import};

#[test]
fn truncated_input_never_leaks_password() {
    for sample in [CIB, CRM, KEEPALIVED] {
        for (end, _) in sample.match_indices([' ', '\n', '2']) {
            let printed =
                import(&sample[..end]).map(|result| format!("{}{:?}", result.file, result.findings));
            assert!(!format!("{printed:?}").contains("hunter"), "{printed:?}");
            assert!(sample != CIB || printed.is_err() || end == sample.len() - 1, "accepted {end} bytes");
        }
    }
}

#[test]
fn embedded_passwords_are_redacted() {
    for value in [
        "user=a,password=hunter2",
        "postgres://a:hunter2@db/x",
        "-u root -phunter2",
        "-p123456",
        "-a 123456",
        "--user a:hunter2",
        "http://a/?token=hunter2",
    ] {
        let file =
            imported(&format!("primitive a Dummy params options=\"{value}\" password_file=/etc/a")).file;
        assert!(file.contains("options = \"CHANGE-ME\"") && file.contains("/etc/a"), "{file}");
    }
}

#[test]
fn encoding_and_line_endings_do_not_affect_result() {
    for sample in [CIB, CRM, KEEPALIVED] {
        let (expected, windows) = (imported(sample), format!("\u{feff}{}", sample.replace('\n', "\r\n")));
        for bytes in [
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            sample.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            sample.chars().map(|char| u8::try_from(char).unwrap()).collect(),
            sample.replace('\n', "\r").into_bytes(),
            sample.replace("shop", "\x1b[33mshop\x1b(B\x1b[m\0").into_bytes(),
            windows.into_bytes(),
        ] {
            let found = imported(&decode(&bytes));
            assert_eq!((&found.file, &found.findings), (&expected.file, &expected.findings));
        }
    }
}

#[test]
fn parse_errors_have_line_numbers() {
    assert_eq!(import(&CIB.replace("</nodes>", "</node>")).unwrap_err().line, 12);
    for text in [
        "",
        "totem {\n}",
        "<html/>",
        "vrrp_instance a {",
        &"<cib>".repeat(100_000),
        &"global_defs {\n".repeat(100_000),
    ] {
        assert!(import(text).unwrap_err().line > 0);
    }
}

#[test]
fn history_of_200_000_lines_is_parsed() {
    let history = "<lrm_rsc_op operation='notify' call-id='1'/>\n".repeat(200_000);
    assert_eq!(
        imported(&CIB.replace("</lrm_resource>", &(history + "</lrm_resource>"))).file,
        imported(CIB).file
    );
}
