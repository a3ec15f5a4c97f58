//! The cryptography of every TLS connection.

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use std::sync::Arc;

/// Returns the cryptography provider. ring is selected explicitly, so that other crates' features cannot change it.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the alternative is banned in deny.toml"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    // rustls prefers P-384, which is several times slower in ring. The timeouts of Raft messages include a handshake.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}
