//! Proves that a new certificate belongs to the same member as an earlier one.
//!
//! When a member replaces its key, it signs a *link*: a certificate for the new key, issued with the previous one. Its
//! TLS chain ends with pairs of a link and the previous certificate, newest first. A peer that was down, or has not
//! applied the change yet, thus recognizes the member by the fingerprint that it knows.

use super::{SERVER_NAME, TlsError, crypto_provider, fingerprint};
use model::Secret;
use rcgen::{CertificateParams, Issuer, KeyPair};
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;

/// A rotation begins only after every member has applied the beginning of the previous one, so no member knows a
/// certificate that is more than two rotations old.
const PREDECESSORS_MAX: usize = 2;

const PEM_END: &str = "-----END CERTIFICATE-----";

/// Returns the PEM chain of a member that changes from `chain` and `key` to `new_certificate` and `new_key`.
pub fn extend_chain(
    chain: &str,
    key: &Secret,
    new_certificate: &str,
    new_key: &Secret,
) -> Result<String, TlsError> {
    let issuer = Issuer::from_ca_cert_pem(chain, KeyPair::from_pem(key.expose_secret())?)?;
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = super::authority::subject_name(SERVER_NAME, "link");
    let link = params.signed_by(&KeyPair::from_pem(new_key.expose_secret())?, &issuer)?.pem();
    let kept: String = chain.split_inclusive(PEM_END).take(2 * PREDECESSORS_MAX - 1).collect();
    Ok(format!("{new_certificate}{link}{}\n", kept.trim_end()))
}

/// The fingerprints of the earlier certificates for which `chain` has a valid proof, newest first.
pub fn predecessors<'a>(chain: &'a [CertificateDer<'a>]) -> impl Iterator<Item = String> + 'a {
    let (mut successor, rest) = (chain.first(), chain.get(1..).unwrap_or_default());
    // In the chain of a server, the certificate of the CA precedes the pairs.
    let (_, pairs) = rest.as_rchunks();
    pairs.iter().take(PREDECESSORS_MAX).map_while(move |[link, predecessor]| {
        verify_link(link, predecessor, successor.replace(predecessor)?).map(|()| fingerprint(predecessor))
    })
}

/// Verifies that the key of `former` has signed `link`, and that `link` has the key of `successor`.
fn verify_link(link: &CertificateDer, former: &CertificateDer, successor: &CertificateDer) -> Option<()> {
    let (link, successor) =
        (ParsedCertificate::try_from(link).ok()?, ParsedCertificate::try_from(successor).ok()?);
    let mut roots = RootCertStore::empty();
    roots.add(former.clone()).ok()?;
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&link, &roots, &[], UnixTime::now(), algorithms).ok()?;
    (link.subject_public_key_info() == successor.subject_public_key_info()).then_some(())
}

#[cfg(test)]
mod tests {
    use super::super::authority::{CertificateAndKey, generate_self_signed, self_signed};
    use super::super::{parse_certificate, parse_chain};
    use super::*;

    fn generate() -> CertificateAndKey {
        generate_self_signed(&"n1".parse().unwrap()).unwrap()
    }

    fn succeed(old: &CertificateAndKey) -> CertificateAndKey {
        let new = generate();
        let certificate = extend_chain(&old.certificate, &old.key, &new.certificate, &new.key).unwrap();
        CertificateAndKey { certificate, ..new }
    }

    fn fingerprint_of(member: &CertificateAndKey) -> String {
        fingerprint(&parse_certificate(&member.certificate).unwrap())
    }

    #[test]
    fn chain_proves_the_last_two_predecessors() {
        let second = succeed(&generate());
        let third = succeed(&second);
        let mut chain = parse_chain(&succeed(&third).certificate).unwrap();
        let expected = [fingerprint_of(&third), fingerprint_of(&second)];
        assert_eq!((chain.len(), predecessors(&chain).collect::<Vec<_>>()), (5, expected.to_vec()));
        chain.insert(1, parse_certificate(&generate().certificate).unwrap());
        assert!(predecessors(&chain).eq(expected), "a server also presents its CA");
        assert_eq!(predecessors(&[]).count(), 0);
    }

    #[test]
    fn key_on_another_curve_has_a_successor() {
        let key = model::Secret::new(
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap().serialize_pem(),
        );
        let old = CertificateAndKey { certificate: self_signed(&key, &"n1".parse().unwrap()).unwrap(), key };
        let chain = parse_chain(&succeed(&old).certificate).unwrap();
        assert!(predecessors(&chain).eq([fingerprint_of(&old)]));
    }

    #[test]
    fn proof_requires_the_previous_key_and_holds_for_one_successor() {
        let (member, other) = (generate(), generate());
        let forged = succeed(&CertificateAndKey { key: other.key, ..member.clone() });
        assert_eq!(predecessors(&parse_chain(&forged.certificate).unwrap()).count(), 0);
        let mut copied = parse_chain(&succeed(&member).certificate).unwrap();
        copied[0] = parse_certificate(&other.certificate).unwrap();
        assert_eq!(predecessors(&copied).count(), 0);
    }
}
