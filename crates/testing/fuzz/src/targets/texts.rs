//! Files that administrators write: the cluster configuration, which is also received over the network, the node
//! configuration, fence device files, and the input of `steadfast import`.

use super::{Target, ensure};
use crate::corpus;
use declaration::{check_against, parse, render};

/// The cluster configuration.
pub(super) const DECLARATION: Target = Target {
    name: "declaration",
    description: "a cluster.toml",
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        match parse(&text) {
            Ok(parsed) => {
                let diagnostics = check_against(&parsed, &parsed.cluster, &[]);
                let mut findings = parsed.warnings.iter().chain(&diagnostics);
                let have_text = findings.all(|finding| !finding.render("cluster.toml").is_empty());
                ensure(have_text, "a diagnostic has no text")?;
                let again = parse(&text).is_ok_and(|again| again.spec == parsed.spec);
                ensure(again, "parsing is not deterministic")
            }
            Err(findings) => {
                ensure(!findings.is_empty(), "the configuration was rejected without a diagnostic")?;
                ensure(!render(&findings, "cluster.toml").is_empty(), "the diagnostics have no text")
            }
        }
    },
    seeds: || corpus::read_files(&["core/declaration/tests/cases"]),
    dictionary: &[
        "[[group]]\n",
        "[[group.resource]]\n",
        "[[group.rule]]\n",
        "[group.clones]\n",
        "runs_with = [\"db\"]\n",
        "never_with = [\"db:primary\"]\n",
        "start_after = [[\"db\", \"mail\"]]\n",
        "possible_owners = [\"n3\"]\n",
        "uses = { memory = 1 }\n",
        "then = \"only\"\n",
        "\">= 64\"",
        "\"3 in 15m\"",
        "name = \"",
        "type = \"",
        "= [",
        "{",
        "}",
        "'''",
        "\"\"\"",
        "#",
        ".",
        "30s",
        "true",
        "1979-05-27T07:32:00Z",
        "inf",
        "0x",
    ],
};

/// The node configuration.
pub(super) const CONFIGURATION: Target = Target {
    name: "configuration",
    description: "a steadfast.toml",
    run: |bytes| match daemon::fuzzing::parse_configuration(&String::from_utf8_lossy(bytes)) {
        Err(why) => ensure(why.starts_with("steadfast.toml:"), "the error does not start with its location"),
        Ok(()) => Ok(()),
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/configuration"]),
    dictionary: &[
        "node = \"n1\"\n",
        "networks = [",
        "[::1]:7400",
        "127.0.0.1",
        "listen",
        "\"",
        "\\u",
        "'''",
        "=",
    ],
};

/// The configuration file of a fence device.
pub(super) const FENCE_DEVICE: Target = Target {
    name: "fence-device",
    description: "the configuration file of a fence device",
    run: |bytes| match fencing::Device::parse(&String::from_utf8_lossy(bytes)) {
        Ok(device) => ensure(
            device.agent().starts_with("fence_") && !device.agent().contains('/'),
            "a program that is not a fence agent was accepted",
        ),
        Err(reason) => ensure(!reason.to_string().is_empty(), "the error message is empty"),
    },
    seeds: || {
        vec![b"# n1\nagent=fence_apc\nplug=1\npcmk_off_timeout=20s\nagent=fence_apc\nplug=2\n".to_vec()]
    },
    dictionary: &["agent=", "action=", "pcmk_off_retries=", "../"],
};

/// The input of `steadfast import`.
pub(super) const IMPORT: Target = Target {
    name: "import",
    description: "a Pacemaker or keepalived configuration",
    run: |bytes| match importer::import(&importer::decode(bytes)) {
        Ok(import) => {
            if let Some((state, spec)) = import.state.as_ref().zip(import.spec.as_ref()) {
                drop(state.planned_placement(spec, planner::Now::at(0, 0)));
            }
            ensure(import.findings.iter().all(|finding| finding.line > 0), "a finding has no line")
        }
        Err(unreadable) => ensure(unreadable.line > 0, "the error has no line number"),
    },
    seeds: || corpus::read_files(&["program/importer/tests/samples"]),
    dictionary: &[
        "id-ref=\"web\" ",
        "-INFINITY",
        "<rule>",
        "( ",
        " )",
        "\\\n",
        " {\n",
        "}\n",
        " or ",
        ":Master",
        "&#10;",
    ],
};
