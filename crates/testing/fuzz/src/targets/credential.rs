//! The credential files that an administrator passes to the CLI.

use super::{Target, ensure};
use crate::corpus;
use api::client::{Auth, Client};
use model::{Endpoint, Secret};

const CA_PEM: &str = include_str!("../../cluster/ca.pem");
const CERTIFICATE: &str = include_str!("../../cluster/client.crt");
const KEY: &str = include_str!("../../cluster/client.key");

/// A match of this many bytes between a secret and a message counts as a leak, not as a coincidence.
const LEAK_MIN_BYTES: usize = 16;

/// The files of `--ca`, `--client-cert`, `--client-key` and `--api-token-file`.
pub(super) const CREDENTIAL: Target = Target {
    name: "credential",
    description: "a file with a CA certificate, client certificate, key or token",
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let pair = |certificate: &str, key: &str| Auth::Certificate {
            certificate_pem: certificate.to_owned(),
            key_pem: Secret::new(key),
        };
        // Use the input as each credential in turn, with valid values for the others.
        for (authority, auth, secret) in [
            (&*text, pair(CERTIFICATE, KEY), false),
            (CA_PEM, pair(&text, KEY), false),
            (CA_PEM, pair(CERTIFICATE, &text), true),
            (CA_PEM, Auth::Token(Secret::new(&*text)), true),
        ] {
            let addresses = vec![Endpoint(([127, 0, 0, 1], 7400).into())];
            let Err(why) = Client::tls(addresses, authority, auth) else { continue };
            let why = why.to_string();
            ensure(!why.is_empty(), "the error message is empty")?;
            let is_leaked = secret
                && why
                    .as_bytes()
                    .windows(LEAK_MIN_BYTES)
                    .any(|part| bytes.windows(LEAK_MIN_BYTES).any(|window| window == part));
            ensure(!is_leaked, "the error message contains part of the secret")?;
        }
        Ok(())
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/credential"]),
    dictionary: &[
        "-----BEGIN CERTIFICATE-----\n",
        "-----END CERTIFICATE-----\n",
        "-----BEGIN PRIVATE KEY-----\n",
        "-----END PRIVATE KEY-----\n",
        "-----BEGIN EC PRIVATE KEY-----\n",
        "-----BEGIN",
        "-----\n",
        "MII",
        "====",
    ],
};
