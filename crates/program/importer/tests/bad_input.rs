//! Tests of passwords, encodings, and truncated, deeply nested or very large files.

use crate::{CIB, CRM, KEEPALIVED, imported};
use importer::{decode, decompression_step, import, next_step};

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
        "timeout 2 mysql -u test -phunter2",
        "sudo -u test mysql -phunter2",
        "timeout 2 grep -w a /b; mysql -phunter2",
        "-a 123456",
        "--user a:hunter2",
        "http://a/?token=hunter2",
        "--env=APP_PW=hunter2",
        "-v /a:/b -e API_KEY=hunter2",
        "vers=3.0,user=backup%hunter2",
        "smbclient -U backup%hunter2",
        "curl -u admin:hunter2 localhost",
        "--password hunter2",
        "redis://:hunter2@db",
        "app:hunter2@tcp(db)/shop",
        "sqlplus scott/hunter2@orcl",
        "sshpass -p 1234 ssh a",
        "mysqladmin -p1234 ping",
        "ping -c 1 a && redis-cli -a hunter2",
        "ldapsearch -w hunter2",
        "-H 'Authorization: Bearer hunter2'",
        "IncomingUser=joe hunter2",
        "MaxConnections=1 OutgoingUser=joe hunter2",
        "curl https://api.telegram.org/bot123:hunter2/sendMessage",
        "https://hooks.slack.com/services/T1/B2/hunter2",
        "https://discord.com/api/webhooks/1/hunter2",
        "/usr/bin/snmptrap -v2c -c hunter2 manager",
        "snmpbulkwalk -chunter2 switch",
        "snmpget -v3 -X hunter2 switch",
        "check_snmp -H switch -C hunter2",
    ] {
        let file =
            imported(&format!("primitive a Dummy params options=\"{value}\" password_file=/etc/a")).file;
        assert!(file.contains("options = \"CHANGE-ME\"") && file.contains("/etc/a"), "{file}");
    }
}

#[test]
fn passwords_in_the_arguments_of_scripts_and_processes_are_redacted() {
    for text in [
        "node 1: n1\nprimitive f stonith:fence_ipmilan params password_script=\"/bin/echo hunter2\" pcmk_host_list=n1",
        "vrrp_track_process p { process agent --token hunter2 }\nvrrp_instance a { track_process { p } }",
    ] {
        let import = imported(text);
        assert!(
            import.file.contains("CHANGE-ME") && !format!("{import:?}").contains("hunter2"),
            "{import:?}"
        );
    }
}

#[test]
fn values_that_only_resemble_passwords_are_kept() {
    for (name, value) in [
        ("options", "-p 6432 -c shared_buffers=1GB"),
        ("options", "-p 127.0.0.1:8443:443/tcp -p 53/udp -p8080:80 -u 1000:1000 -w /srv"),
        ("options", "/bin/ping -c 2 -W 3 -w 5 gateway"),
        ("options", "pgrep -a nginx"),
        ("options", "/usr/bin/timeout 2 /usr/bin/grep -w ready /run/state"),
        ("options", "sudo -n timeout -k 1 2s pgrep -a nginx"),
        ("options", "/bin/sh -c '! grep -w down /run/state'"),
        ("options", "/usr/bin/curl -fs -o /dev/null -w %{http_code} http://127.0.0.1/"),
        ("options", "test $(curl -s -w %{http_code} localhost) = 200"),
        ("options", "credentials=/etc/cifs.secret,username=backup"),
        ("device", "mds1@o2ib0:mds2@o2ib0:/scratch"),
        ("image", "registry.example.com/shop:1@sha256:0123"),
        ("uri", "qemu+ssh://root@peer/system"),
        ("ssl_key", "/etc/ssl/private/a.key"),
        ("password_script", "/usr/local/bin/bmc-password"),
        ("password_script", "/bin/cat /etc/bmc"),
        ("options", "snmptrapd -c /etc/snmp/snmptrapd.conf"),
        ("options", "check_snmp -H switch -c 90"),
        ("options", "https://example.org/bot/status"),
        ("auth_type", "md5"),
        ("passive_ports", "4000-4100"),
        ("check_password", "false"),
    ] {
        let file = imported(&format!("primitive a Dummy params {name}=\"{value}\"")).file;
        assert!(file.contains(value), "{name}: {value}");
    }
}

#[test]
fn advice_after_a_parse_error_fits_the_format() {
    for (text, advice) in [
        ("Cluster Name: a\nResources:\n", "pcs cluster cib"),
        ("Resources:\n Resource: a (class=ocf provider=heartbeat type=Dummy)\n", "pcs cluster cib"),
        ("vrrp_instance a {", "keepalived --config-test --use-file 'old lb.conf'"),
        ("<cib id='vrrp_ip'>", "cibadmin -Q"),
        ("\n", "ls -l"),
        ("<cib>", "cibadmin -Q"),
    ] {
        assert!(
            import(text).is_err() && next_step(text, "old lb.conf".as_ref()).starts_with(advice),
            "{text}"
        );
    }
}

#[test]
fn empty_and_compressed_inputs_are_recognized() {
    assert_eq!(import(" \n").unwrap_err().reason, "the input is empty");
    let step = |bytes: &[u8], path: &str| decompression_step(bytes, path.as_ref());
    assert_eq!(step(b"\x1f\x8b\x08", "cib.gz").unwrap(), "gzip -dc cib.gz | steadfast import -");
    assert_eq!(step(b"BZh91", "-").unwrap(), "bzip2 -dc FILE | steadfast import -");
    assert_eq!(step(CIB.as_bytes(), "cib.gz"), None);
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
