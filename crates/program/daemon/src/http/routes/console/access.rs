//! The Access page and its forms.

use super::{Page, Visitor, html, redirect};
use crate::http::routes::{admin, credentials, secrets, sessions};
use api::{CredentialForm, CredentialRequest, SecretRequest, TokenRequest};
use api_server::body::Body;
use axum::Json;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use console::access::{Access, secret_page};

const PAGE: &str = "Access";

pub(super) async fn list(visitor: Visitor) -> Page {
    let user = visitor.as_administrator(PAGE).await?;
    let access = Access {
        credentials: credentials::list(visitor.state(), user.clone()).await?.0,
        tokens: admin::list_tokens(visitor.state(), user.clone()).await?.0,
        secrets: secrets::list_secrets(visitor.state(), user.clone()).await?.0,
        sessions: sessions::list_sessions(visitor.state(), user).await?.0,
    };
    visitor.render(move |frame, snapshot| Ok(console::access::page(frame, snapshot, &access))).await
}

#[derive(serde::Deserialize)]
pub(super) struct NewCredential {
    name: String,
    role: String,
    /// The validity period in days. 0 means valid until revoked.
    days: u16,
}

pub(super) async fn create_credential(visitor: Visitor, Form(form): Form<NewCredential>) -> Page {
    let ttl_s = (form.days > 0).then(|| u64::from(form.days) * 86_400);
    let request = CredentialRequest {
        name: form.name,
        role: Some(form.role.as_str().into()),
        form: CredentialForm::Token,
        ttl_s,
    };
    let Json(created) =
        credentials::create(visitor.state(), visitor.as_administrator(PAGE).await?, Body(request)).await?;
    let usage = "Use this token to sign in to the console. API clients also need the cluster CA certificate:";
    let (title, token) = (format!("API token for {}", created.name), created.token.unwrap_or_default());
    Ok(html(StatusCode::OK, secret_page(&visitor.frame(), &title, &token, (usage, &created.ca_certificate))))
}

pub(super) async fn create_token(visitor: Visitor, Form(request): Form<TokenRequest>) -> Page {
    let Json(created) =
        admin::create_token(visitor.state(), visitor.as_administrator(PAGE).await?, Body(request)).await?;
    let usage = format!("Run this on the new machine before {}, and paste the token:", created.expires);
    let command = format!("steadfast join {} --token -", created.address);
    Ok(html(StatusCode::OK, secret_page(&visitor.frame(), "Join token", &created.token, (&usage, &command))))
}

pub(super) async fn set_secret(visitor: Visitor, Form(request): Form<SecretRequest>) -> Page {
    let Json(_) =
        secrets::set_secret(visitor.state(), visitor.as_administrator(PAGE).await?, Body(request)).await?;
    Ok(redirect("/console/access"))
}

pub(super) async fn remove_secret(visitor: Visitor, name: Path<String>) -> Page {
    let Json(_) =
        secrets::remove_secret(visitor.state(), visitor.as_administrator(PAGE).await?, name).await?;
    Ok(redirect("/console/access"))
}
