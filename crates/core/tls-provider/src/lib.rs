//! The cryptography of every TLS connection.

use rustls::NamedGroup;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use std::sync::Arc;

/// Returns the cryptography provider. ring is selected explicitly, so that other crates' features cannot change it.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the alternative is banned in deny.toml"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    // A client sends a key share for the first group. By default that is P-384, which is several times slower in ring.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}

/// Returns the provider for connections to a node or a witness.
///
/// It omits P-384, because a rustls server selects that group whenever it is offered, with another round trip if necessary.
/// The timeouts of Raft messages include a handshake. Servers keep the group for other programs.
pub fn cluster_client_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(crypto_provider());
    provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    Arc::new(provider)
}
