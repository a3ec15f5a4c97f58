//! Scans an agent's source for calls of Pacemaker tools that are not emulated.
//!
//! Such a call would fail in the middle of an action, and some agents treat the failure as an empty result. The
//! administrator is therefore warned when applying a configuration that uses the agent. Only scripts are scanned, line
//! by line, for tool names and literal `cibadmin` XPath expressions. Calls that are built at run time are not found.

use super::tools::is_supported_xpath;

/// The Pacemaker tools that are not emulated.
const UNSUPPORTED_TOOLS: [&str; 8] = [
    "crm_failcount",
    "crm_shadow",
    "crm_simulate",
    "crm_standby",
    "crm_ticket",
    "crm_verify",
    "crmadmin",
    "stonith_admin",
];

/// Returns the unsupported calls, in a form that can be searched for in the script. Empty for a binary.
pub(super) fn find_unsupported_calls(script: &[u8]) -> Vec<String> {
    let Some(script) = std::str::from_utf8(script).ok().filter(|script| script.starts_with("#!")) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    // The metadata mentions tools without calling them.
    let mut in_metadata = false;
    for line in script.lines().map(str::trim_start) {
        in_metadata =
            (in_metadata || line.contains("<resource-agent")) && !line.contains("</resource-agent>");
        if !in_metadata && !line.starts_with('#') {
            found.extend(unsupported_call(line).filter(|call| !found.contains(call)));
        }
    }
    found
}

fn unsupported_call(line: &str) -> Option<String> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let mut words = line.split(|c| !is_name(c));
    if let Some(tool) = words.find(|word| UNSUPPORTED_TOOLS.contains(word)) {
        return Some(tool.to_owned());
    }
    let after = |tool: &str| line.split_once(tool).map(|(_, after)| after);
    if after("crm_mon ").is_some_and(|options| options.split_whitespace().any(|option| option == "-d")) {
        return Some("crm_mon -d".to_owned());
    }
    let xpath = after("cibadmin ")?.split_once("--xpath \"")?.1.split('"').next()?;
    (!is_supported_xpath(xpath)).then(|| format!("cibadmin --xpath \"{xpath}\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_calls_are_found_only_in_code() {
        let script = r##"#!/bin/sh
# crm_standby would be nice
cat <<END
<resource-agent name="x"><longdesc>See crm_verify.</longdesc>
</resource-agent>
END
out=$("${HA_SBIN_DIR}/crm_simulate" -Ls)
crm_simulate -Ls
cibadmin -Q --xpath "//node_state[@crmd='online']//nvpair[@name='$COOKIE']" | grep x
cibadmin -Q --xpath "//primitive[@id='$1']"
cibadmin -Q --xpath "$xpath"
${HA_SBIN_DIR}/crm_mon -p $pidfile -d -i 15
crm_mon -1
"##;
        let found = find_unsupported_calls(script.as_bytes());
        assert_eq!(found, ["crm_simulate", "cibadmin --xpath \"//primitive[@id='$1']\"", "crm_mon -d"]);
        assert_eq!(find_unsupported_calls(b"\x7fELF crm_simulate"), [""; 0]);
        assert_eq!(find_unsupported_calls(b"crm_simulate"), [""; 0]);
    }
}
