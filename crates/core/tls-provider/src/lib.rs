//! The cryptography of every TLS connection.

use rustls::crypto::{CryptoProvider, ring};
use std::sync::Arc;

/// Returns the cryptography provider. ring is selected explicitly, so that other crates' features cannot change it.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the alternative is banned in deny.toml"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
