//! The cluster CA and the certificates that it issues.

use super::{SERVER_NAME, TlsError};
use model::{ClusterId, ClusterName, CredentialName, NodeName, Secret};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
};
use std::time::Duration;

/// A certificate and its private key, in PEM format.
#[derive(Debug, Clone)]
pub struct CertificateAndKey {
    pub certificate: String,
    pub key: Secret,
}

/// The organizational unit in a certificate's subject, which states the kind of owner.
const UNIT_NODE: &str = "node";
const UNIT_CLIENT: &str = "client";

pub(super) fn subject_name(common: &str, unit: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name.push(DnType::OrganizationalUnitName, unit);
    name.push(DnType::OrganizationName, "Steadfast");
    name
}

impl CertificateAndKey {
    /// The current CA of a cluster.
    pub fn ca_of(cluster: &model::stored::ClusterRecord) -> Self {
        Self { certificate: cluster.ca_certificate.clone(), key: cluster.ca_key.clone() }
    }
}

/// The curve is explicit, because rcgen defaults to P-384, whose handshakes are too slow for the timeouts of Raft messages.
fn generate_key_pair() -> Result<KeyPair, TlsError> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// Creates a CA for a cluster.
pub fn create_ca(cluster: &ClusterName) -> Result<CertificateAndKey, TlsError> {
    let key = generate_key_pair()?;
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = subject_name(cluster.as_str(), "cluster authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key)?;
    Ok(CertificateAndKey { certificate: certificate.pem(), key: Secret::new(key.serialize_pem()) })
}

/// Generates a private key.
pub fn generate_key() -> Result<Secret, TlsError> {
    Ok(Secret::new(generate_key_pair()?.serialize_pem()))
}

/// Creates a self-signed certificate for `key`. A node presents it until it becomes a member.
pub fn self_signed(key: &Secret, node: &NodeName) -> Result<String, TlsError> {
    let key = KeyPair::from_pem(key.expose_secret())?;
    let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()])?;
    params.distinguished_name = subject_name(node.as_str(), "not a member");
    Ok(params.self_signed(&key)?.pem())
}

/// Generates a key and a self-signed certificate.
pub fn generate_self_signed(node: &NodeName) -> Result<CertificateAndKey, TlsError> {
    let key = generate_key()?;
    Ok(CertificateAndKey { certificate: self_signed(&key, node)?, key })
}

/// Creates a certificate signing request in PEM format.
pub fn create_signing_request(key: &Secret, node: &NodeName) -> Result<String, TlsError> {
    let key = KeyPair::from_pem(key.expose_secret())?;
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = subject_name(node.as_str(), UNIT_NODE);
    Ok(params.serialize_request(&key)?.pem()?)
}

/// A certificate signing request whose signature has been verified. Only its public key is used: the CA chooses the
/// names and key usages of the certificate.
pub struct SigningRequest(CertificateSigningRequestParams);

impl SigningRequest {
    /// Parses a request and verifies its signature.
    pub fn parse(pem: &str) -> Result<Self, TlsError> {
        Ok(Self(CertificateSigningRequestParams::from_pem(pem)?))
    }

    /// The public key (`SubjectPublicKeyInfo`, DER).
    pub fn public_key(&self) -> Vec<u8> {
        self.0.public_key.subject_public_key_info()
    }
}

/// Issues a node certificate. The certificate of a witness also contains its server name for this cluster.
pub fn issue_node(
    ca: &CertificateAndKey,
    node: &NodeName,
    request: &SigningRequest,
    witness_of: Option<ClusterId>,
) -> Result<String, TlsError> {
    let names = [SERVER_NAME.to_owned(), node.to_string()].into_iter();
    let mut params =
        CertificateParams::new(names.chain(witness_of.map(super::witness_name)).collect::<Vec<_>>())?;
    params.distinguished_name = subject_name(node.as_str(), UNIT_NODE);
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    sign(ca, params, &request.0.public_key)
}

/// Issues a node certificate for a key of this node.
pub fn issue_own(ca: &CertificateAndKey, node: &NodeName, key: &Secret) -> Result<String, TlsError> {
    issue_node(ca, node, &SigningRequest::parse(&create_signing_request(key, node)?)?, None)
}

/// Generates a key and issues a client certificate for it.
pub fn issue_client(ca: &CertificateAndKey, name: &CredentialName) -> Result<CertificateAndKey, TlsError> {
    let key = generate_key_pair()?;
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = subject_name(name.as_str(), UNIT_CLIENT);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Ok(CertificateAndKey { certificate: sign(ca, params, &key)?, key: Secret::new(key.serialize_pem()) })
}

/// Issues a console certificate for these DNS names and addresses, valid for 365 days from one day before `now`.
pub fn issue_console(
    ca: &CertificateAndKey,
    node: &NodeName,
    names: Vec<String>,
    now: model::Timestamp,
) -> Result<CertificateAndKey, TlsError> {
    const DAY: Duration = Duration::from_secs(86_400);
    let key = generate_key_pair()?;
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = subject_name(node.as_str(), "web console");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now.unix_ms() / 1000) - DAY;
    params.not_after = params.not_before + DAY * 365;
    Ok(CertificateAndKey { certificate: sign(ca, params, &key)?, key: Secret::new(key.serialize_pem()) })
}

fn sign(
    ca: &CertificateAndKey,
    mut params: CertificateParams,
    public_key: &impl PublicKeyData,
) -> Result<String, TlsError> {
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    let ca_key = KeyPair::from_pem(ca.key.expose_secret())?;
    let issuer = Issuer::from_ca_cert_pem(&ca.certificate, ca_key)?;
    Ok(params.signed_by(public_key, &issuer)?.pem())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_generated_key_is_on_the_curve_p256() {
        let node = "n1".parse().unwrap();
        let ca = create_ca(&"shop".parse().unwrap()).unwrap();
        let client = issue_client(&ca, &"backup".parse().unwrap()).unwrap();
        let console =
            issue_console(&ca, &node, vec!["n1".to_owned()], model::Timestamp::from_unix_ms(1 << 40))
                .unwrap();
        for key in [ca.key, client.key, console.key, generate_key().unwrap()] {
            assert_eq!(KeyPair::from_pem(key.expose_secret()).unwrap().algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
    }
}
