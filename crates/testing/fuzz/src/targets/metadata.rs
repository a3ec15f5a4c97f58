//! The metadata that an OCF agent prints. Agents are third-party code, so their output is untrusted.

use super::{Target, ensure};
use crate::corpus;
use resource_api::FromMonitor;
use resource_api::frame::encode;
use std::collections::BTreeMap;

/// An agent's metadata.
pub(super) const METADATA: Target = Target {
    name: "metadata",
    description: "the metadata of an OCF agent",
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let parsed = monitor::fuzzing::metadata("ocf:p:x", &text);
        ensure(parsed == monitor::fuzzing::metadata("ocf:p:x", &text), "parsing is not deterministic")?;
        let description = match parsed {
            Ok(description) => description,
            Err(monitor::fuzzing::MetadataError(why)) => {
                ensure_printable(&why)?;
                return ensure(!why.is_empty() && why.len() < 1000, &format!("bad error length: {why:?}"));
            }
        };
        let texts = description.parameters.iter().flat_map(|parameter| {
            let more = [&parameter.default, &parameter.replaced_by].into_iter().flatten();
            [&parameter.name, &parameter.summary].into_iter().chain(more)
        });
        let own = [&description.summary, &description.description, &description.version];
        texts.chain(own).try_for_each(|text| ensure_printable(text))?;
        // Parameter validation must not panic or hang for any description.
        let _ = description.check(&BTreeMap::new());
        let written = serde_json::to_vec(&description).map_err(|error| error.to_string())?;
        let decoded = serde_json::from_slice(&written).map_err(|error| error.to_string())?;
        ensure(description == decoded, "the description does not round-trip")?;
        let (kind, reason) = ("ocf:p:x".parse().expect("valid name"), String::new());
        let message = FromMonitor::Described { kind, description: Some(description), reason };
        encode(&message).map(drop).map_err(|error| format!("cannot encode the description: {error}"))
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/metadata"]),
    dictionary: &[
        "<parameter name=\"a\" required=\"1\" unique=\"1\">",
        "<content type=\"select\" default=\"x\"><option value=\"x\"/></content>",
        "</parameter>",
        "<parameters>",
        "<actions>",
        "<action name=\"monitor\" timeout=\"20s\" depth=\"10\"/>",
        "<longdesc lang=\"en\">",
        "<deprecated><replaced-with name=\"b\"/></deprecated>",
        "<![CDATA[",
        "]]>",
        "<!DOCTYPE a [<!ENTITY b \"c\">]>",
        "<!--",
        "<?",
        "&amp;",
        "&#27;",
        "&#x10ffff;",
        "&b;",
        "18446744073709551615h",
        "xml:lang=''",
    ],
};

/// Rejects control characters other than newline and tab, because a terminal may interpret them.
fn ensure_printable(text: &str) -> Result<(), String> {
    let control = text.chars().find(|char| char.is_control() && !matches!(char, '\n' | '\t'));
    control.map_or(Ok(()), |char| Err(format!("control character {char:?} remains in {text:?}")))
}
