//! Messages from a resource monitor, which runs third-party code and may send arbitrary data.

use super::{Target, ensure};
use resource_api::frame::{Decoder, encode};
use resource_api::message::{Hello, LoadStage, NoticedBy, TypeAvailability};
use resource_api::{Failure, FromMonitor, Note, Outcome, ResourceId};

/// The frame decoder that the daemon uses.
pub(super) const MONITOR: Target = Target {
    name: "monitor",
    description: "the messages of a resource monitor",
    run: |bytes| {
        // Split the input as a socket might. The first byte selects the chunk size.
        let size = usize::from(bytes.first().copied().unwrap_or(0)) + 1;
        let whole = decode_messages(&[bytes]);
        let pieces: Vec<&[u8]> = bytes.chunks(size).collect();
        ensure(decode_messages(&pieces) == whole, "the decoded messages depend on the chunk size")?;
        for message in whole {
            let encoded = encode(&message).map_err(|error| error.to_string())?;
            ensure(decode_messages(&[&encoded]) == [message], "a message does not round-trip")?;
        }
        Ok(())
    },
    seeds: || {
        let id = ResourceId {
            group: "g".parse().expect("valid name"),
            resource: "r".parse().expect("valid name"),
        };
        let outcome = Outcome::failed(Failure::TimedOut, "`online` was ended").with_output("out\n");
        let name = "dummy".parse().expect("valid name");
        let samples = [
            FromMonitor::Hello { hello: Hello::current("fuzz") },
            FromMonitor::Types { types: vec![TypeAvailability { name, problem: Some("broken".to_owned()) }] },
            FromMonitor::Answer { call: 7, outcome: outcome.clone(), took_us: 8 },
            FromMonitor::Changed { id: id.clone(), outcome, noticed_by: NoticedBy::Event, left_out: 3 },
            FromMonitor::Note {
                note: Note::Score { id: id.clone(), node: "n1".to_owned(), score: Some(-9) },
            },
            FromMonitor::Note {
                note: Note::Attribute {
                    node: "n1".to_owned(),
                    name: "a".to_owned(),
                    value: Some("b".to_owned()),
                    lasting: true,
                    dampening: None,
                },
            },
            FromMonitor::Note { note: Note::Ban { id, node: "n1".to_owned(), on: true } },
            FromMonitor::LoadFailed {
                library: "/usr/lib/steadfast/plugins/x.so".into(),
                stage: LoadStage::Startup,
                problems: vec!["its start-up returned nothing".to_owned()],
            },
            FromMonitor::Pong { nonce: 9 },
        ];
        samples.iter().filter_map(|message| encode(message).ok()).collect()
    },
    dictionary: &[
        "\0\0\0\u{8}",
        "\"say\":",
        "\"answer\"",
        "\"verdict\":{\"is\":\"failed\"}",
        "18446744073709551615",
    ],
};

/// Decodes messages up to the first invalid frame.
pub(super) fn decode_messages(pieces: &[&[u8]]) -> Vec<FromMonitor> {
    let (mut decoder, mut out) = (Decoder::default(), Vec::new());
    for piece in pieces {
        decoder.feed(piece);
        loop {
            match decoder.next_message() {
                Ok(Some(message)) => out.push(message),
                Ok(None) => break,
                Err(_) => return out,
            }
        }
    }
    out
}
