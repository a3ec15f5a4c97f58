//! Unauthenticated input for joining a cluster: the join token and the join request.

use super::{Target, ensure};
use crate::corpus;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::TokenId;
use model::stored::{JoinRequest, JoinToken};

/// The text of a token.
pub(super) const TOKEN: Target = Target {
    name: "join-token",
    description: "a pasted join token",
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let Ok(token) = text.parse::<JoinToken>() else { return Ok(()) };
        ensure(token.to_string() == text.trim(), "a non-canonical token was accepted")
    },
    seeds: || {
        let token = |byte| JoinToken { id: TokenId([byte; 8]), secret: [2; 16], ca_pin: [3; 32] };
        vec![token(1).to_string().into_bytes(), format!(" {}\n", token(255)).into_bytes(), Vec::new()]
    },
    dictionary: &["sfj1_", "sfj2_", "A", "=", "-", "_", " "],
};

/// The JSON join request, and the certificate signing request in it.
pub(super) const REQUEST: Target = Target {
    name: "join-request",
    description: "an unauthenticated join request, with its certificate signing request",
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        check_certificate_request(&text)?;
        // Clients send PEM. Wrap the input in valid PEM so that mutations also reach the DER parser.
        let der = STANDARD.encode(bytes);
        check_certificate_request(&format!(
            "-----BEGIN CERTIFICATE REQUEST-----\n{der}\n-----END CERTIFICATE REQUEST-----\n"
        ))?;
        let Ok(request) = serde_json::from_slice::<JoinRequest>(bytes) else { return Ok(()) };
        let encoded = serde_json::to_vec(&request).map_err(|error| error.to_string())?;
        let same = serde_json::from_slice::<JoinRequest>(&encoded).is_ok_and(|same| same == request);
        ensure(same, "the join request does not round-trip")?;
        check_certificate_request(&request.certificate_request)
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/join-request"]),
    dictionary: &[
        "-----BEGIN CERTIFICATE REQUEST-----",
        "-----END CERTIFICATE REQUEST-----\\n",
        "\"endpoints\":[",
        "[::1]:7400",
        "\"certificate_request\":",
        "\u{30}\u{7f}",
        "\u{6}\u{3}\u{55}\u{4}\u{3}",
    ],
};

/// Parses a certificate signing request, which verifies its signature. An accepted request must have a key.
fn check_certificate_request(pem: &str) -> Result<(), String> {
    match daemon::fuzzing::parse_certificate_request(pem) {
        Ok(key) => ensure(!key.is_empty(), "an accepted certificate request has no key"),
        Err(_) => Ok(()),
    }
}
