//! Routes for credentials, which authenticate remote clients.

use crate::http::caller::Administrator;
use api::{
    Changed, CredentialForm, CredentialInfo, CredentialRequest, CredentialResponse, Problem, ProblemKind,
};
use api_server::body::{Body, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::CredentialName;
use model::stored::{Command, CredentialKind, CredentialRecord, Role};
use node_data::clock;
use node_runtime::member::LocalMember;
use node_runtime::problems::internal;
use peer_network::tls::{self, authority, secret_hash};
use std::sync::Arc;
use std::time::Duration;

/// The prefix of every API token, so that it is recognised in a clipboard and by secret scanners.
const TOKEN_PREFIX: &str = "sfa1_";

pub async fn create(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Body(request): Body<CredentialRequest>,
) -> ApiResult<CredentialResponse> {
    let name: CredentialName = parse(&request.name)?;
    let role = request.role.map_or(Ok(Role::Administrator), |role| parse_role(role.as_str()))?;
    let expires = request.ttl_s.map(|seconds| clock::wall().plus(Duration::from_secs(seconds)));
    let state = node.state()?;
    let Some(cluster) = &state.cluster else {
        return Err(Problem::new(ProblemKind::NoCluster, node.unavailable_reason().0).into());
    };
    let mut created = CredentialResponse {
        name: name.to_string(),
        token: None,
        certificate: None,
        key: None,
        ca_certificate: cluster.ca_certificate.clone(),
        expires: expires.map(|at| at.to_string()),
    };
    let kind = match request.form {
        CredentialForm::Token => {
            let token = format!("{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(clock::random::<32>()));
            let hash = secret_hash(token.as_bytes());
            created.token = Some(token);
            CredentialKind::Token { hash }
        }
        CredentialForm::Certificate => {
            let issue_failed = |error: tls::TlsError| internal("could not issue a certificate", &error);
            let ca = authority::CertificateAndKey::ca_of(cluster);
            let key_pair = authority::issue_client(&ca, &name).map_err(issue_failed)?;
            let fingerprint =
                tls::fingerprint(&tls::parse_certificate(&key_pair.certificate).map_err(issue_failed)?);
            created.key = Some(key_pair.key.expose_secret().to_owned());
            created.certificate = Some(key_pair.certificate);
            CredentialKind::Certificate { fingerprint }
        }
    };
    let written = node.write(actor, Command::CreateCredential { name, kind, role, expires }).await?;
    node.catch_up(written.revision).await;
    Ok(Json(created))
}

fn parse_role(text: &str) -> Result<Role, Problem> {
    Role::ALL.into_iter().find(|role| role.as_str() == text).ok_or_else(|| {
        Problem::new(
            ProblemKind::BadRequest,
            format!("`{text}` is not a role: expected viewer, operator or administrator"),
        )
    })
}

pub async fn list(State(node): State<Arc<LocalMember>>, _: Administrator) -> ApiResult<Vec<CredentialInfo>> {
    Ok(Json(node.state()?.credentials.iter().map(|(name, record)| credential_to_api(name, record)).collect()))
}

fn credential_to_api(name: &CredentialName, record: &CredentialRecord) -> CredentialInfo {
    CredentialInfo {
        name: name.to_string(),
        form: match record.kind {
            CredentialKind::Token { .. } => CredentialForm::Token,
            CredentialKind::Certificate { .. } => CredentialForm::Certificate,
        },
        role: record.role.as_str().into(),
        by: record.by.clone(),
        created: record.created.to_string(),
        expires: record.expires.map(|at| at.to_string()),
    }
}

pub async fn revoke(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let name: CredentialName = parse(&name)?;
    let written = node.write(actor, Command::RevokeCredential { name: name.clone() }).await?;
    Ok(Json(Changed { revision: written.revision.0, text: format!("credential {name} was revoked") }))
}
