//! The TLS handshake of an unauthenticated client with a node that is not a member yet.

use super::talk::{exchange, runtime};
use super::{Target, ensure};
use crate::{corpus, panics};
use std::sync::LazyLock;
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;

static ACCEPTOR: LazyLock<TlsAcceptor> = LazyLock::new(|| {
    TlsAcceptor::from(daemon::fuzzing::non_member_tls_config().expect("generate a key and a certificate"))
});

thread_local! { static RUNTIME: Runtime = runtime(); }

/// The listener's handshake.
pub(super) const TLS: Target = Target {
    name: "tls",
    description: "the TLS handshake of an unauthenticated client",
    run: |bytes| {
        let response = RUNTIME.with(|runtime| {
            runtime.block_on(exchange(bytes, |stream| async move {
                // Completing a handshake requires a key, so recorded bytes cannot complete it.
                drop(ACCEPTOR.accept(stream).await);
            }))
        });
        if let Some(panic) = panics::take_recorded() {
            return Err(panic);
        }
        // The content types 20 to 23 are ChangeCipherSpec, alert, handshake and application data.
        ensure(
            response.first().is_none_or(|kind| (20..=23).contains(kind)),
            "the response is not a TLS record",
        )
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/tls"]),
    dictionary: &["\u{16}\u{3}\u{1}", "\u{17}\u{3}\u{3}", "\u{15}\u{3}\u{3}", "h2", "http/1.1", "steadfast"],
};
