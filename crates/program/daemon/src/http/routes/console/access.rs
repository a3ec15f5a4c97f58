//! The page Access, and its forms.

use super::{Page, Visitor, html};
use crate::http::body::Body;
use crate::http::routes::{admin, credentials, sessions};
use api::{CredentialForm, CredentialRequest, TokenRequest};
use axum::Json;
use axum::extract::Form;
use axum::http::StatusCode;
use console::access::{Access, secret_page};

const PAGE: &str = "Access";

pub(super) async fn list(visitor: Visitor) -> Page {
    let user = visitor.as_administrator(PAGE)?;
    let access = Access {
        credentials: credentials::list(visitor.state(), user.clone()).await?.0,
        tokens: admin::list_tokens(visitor.state(), user.clone()).await?.0,
        sessions: sessions::list_sessions(visitor.state(), user).await?.0,
    };
    visitor.render(move |frame, snapshot| Ok(console::access::page(frame, snapshot, &access))).await
}

#[derive(serde::Deserialize)]
pub(super) struct NewCredential {
    name: String,
    role: String,
    /// 0: until it is revoked.
    days: u16,
}

pub(super) async fn create_credential(visitor: Visitor, Form(form): Form<NewCredential>) -> Page {
    let ttl_s = (form.days > 0).then(|| u64::from(form.days) * 86_400);
    let request =
        CredentialRequest { name: form.name, role: Some(form.role), form: CredentialForm::Token, ttl_s };
    let Json(made) =
        credentials::create(visitor.state(), visitor.as_administrator(PAGE)?, Body(request)).await?;
    let usage = "It signs in to this console. Programs also need the cluster's authority:";
    let (title, token) = (format!("The API token of {}", made.name), made.token.unwrap_or_default());
    Ok(html(StatusCode::OK, secret_page(&visitor.frame(), &title, &token, (usage, &made.ca_certificate))))
}

pub(super) async fn create_token(visitor: Visitor, Form(request): Form<TokenRequest>) -> Page {
    let Json(made) =
        admin::create_token(visitor.state(), visitor.as_administrator(PAGE)?, Body(request)).await?;
    let usage = format!("Run this on the new machine before {}, and paste the token:", made.expires);
    let command = format!("steadfast join {} --token -", made.address);
    Ok(html(StatusCode::OK, secret_page(&visitor.frame(), "The join token", &made.token, (&usage, &command))))
}
