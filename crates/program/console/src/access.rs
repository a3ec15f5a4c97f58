//! The Access page: credentials, join tokens, secrets, sessions and the audit trail.

use crate::Snapshot;
use crate::formatting::date_and_time;
use crate::frame::{Frame, Section, card, table};
use api::verb::Verb;
use api::{CredentialInfo, SecretInfo, SessionInfo, TokenInfo};
use maud::{Html, html};
use model::stored::{EventRecord, Role};

/// The data shown on the Access page.
#[derive(Debug)]
pub struct Access {
    pub credentials: Vec<CredentialInfo>,
    /// The join tokens.
    pub tokens: Vec<TokenInfo>,
    pub secrets: Vec<SecretInfo>,
    /// The sessions, oldest first.
    pub sessions: Vec<SessionInfo>,
}

fn text_cells<const N: usize>(texts: [&str; N]) -> Vec<Html> {
    texts.iter().map(|text| html! { (text) }).collect()
}

/// Renders the Access page.
pub fn page(frame: &Frame, snapshot: &Snapshot, access: &Access) -> Html {
    let sessions = access.sessions.iter().rev().map(|session| {
        vec![
            html! { (session.user) },
            html! { (session.from) },
            html! { (session.node) },
            date_and_time(&session.began),
        ]
    });
    let is_user_action = |event: &&EventRecord| {
        event.fields.get("by").and_then(|by| by.as_str()).is_some_and(|by| !by.starts_with("node "))
    };
    let main = html! {
        h1 { "Access" }
        p .lead {
            "Viewers have read-only access. Operators can also move, start, stop, drain and repair. "
            "Administrators, and root on a node, have full access."
        }
        (card("Credentials", &credentials_section(frame, &access.credentials)))
        (card("Join tokens", &tokens_section(frame, &access.tokens)))
        (card("Secrets", &secrets_section(frame, &access.secrets)))
        (card("Sign-ins in the last 12 hours", &html! {
            (table(&["User", "From", "Node", "Since"], sessions))
            p .verbs { (frame.button(Verb::EndSessions, "", "End all sessions")) }
        }))
        (crate::logs::report_link(frame))
        section {
            h2 { "Recent user actions" }
            (crate::events::event_rows(snapshot.events.iter().rev().filter(is_user_action).take(30)))
        }
    };
    frame.live_page(Some(Section::Access), "Access", &main)
}

fn credentials_section(frame: &Frame, credentials: &[CredentialInfo]) -> Html {
    let row = |credential: &CredentialInfo| {
        let expires = credential.expires.as_deref().map_or_else(|| html! { "never" }, date_and_time);
        let mut row = text_cells([
            credential.name.as_str(),
            credential.role.as_str(),
            &api::json_name(credential.form),
            &credential.by,
        ]);
        row.insert(3, expires);
        row.push(frame.button(Verb::Revoke, &credential.name, "Revoke"));
        row
    };
    html! {
        (table(&["Name", "Role", "Kind", "Expires", "Created by", ""], credentials.iter().map(row)))
        @if frame.has_quorum {
            form .search method="post" action="/console/access/credential" {
                label { "Name " input name="name" size="12" required autocomplete="off"; }
                label { "Role " select name="role" { @for role in Role::ALL { option { (role.as_str()) } } } }
                label { "Valid for " select name="days" {
                    option value="0" { "unlimited" }
                    @for days in [7, 90, 365] { option value=(days) { (days) " days" } }
                } }
                button type="submit" { "Create an API token" }
            }
        }
    }
}

fn tokens_section(frame: &Frame, tokens: &[TokenInfo]) -> Html {
    let row = |token: &TokenInfo| {
        let holder = token.used_by.as_deref().or(token.node.as_deref()).unwrap_or(if token.witness {
            "a witness"
        } else {
            "any node"
        });
        vec![
            html! { (holder) },
            html! { (token.state.as_str()) },
            date_and_time(&token.expires),
            html! { (token.by) },
        ]
    };
    html! {
        (table(&["For", "State", "Expires", "Created by"], tokens.iter().map(row)))
        @if frame.has_quorum {
            form .search method="post" action="/console/access/token" {
                button type="submit" name="witness" value="false" { "Create a token for a node" }
                button type="submit" name="witness" value="true" { "Create a token for a witness" }
            }
        }
    }
}

fn secrets_section(frame: &Frame, secrets: &[SecretInfo]) -> Html {
    let row = |secret: &SecretInfo| {
        let mut row = text_cells([&secret.name, &secret.used_by.join(", ")]);
        row.extend([date_and_time(&secret.changed), html! { (secret.by) }]);
        row.push(html! { @if frame.has_quorum && secret.used_by.is_empty() {
            form method="post" action={ "/console/access/secret/" (secret.name) "/remove" } {
                button type="submit" { "Remove" }
            }
        } });
        row
    };
    html! {
        (table(&["Name", "Used by", "Changed", "Changed by", ""], secrets.iter().map(row)))
        @if frame.has_quorum {
            form .search method="post" action="/console/access/secret" {
                label { "Secret " input name="name" size="12" required autocomplete="off"; }
                label { "Value " input type="password" name="value" required autocomplete="new-password"; }
                button type="submit" { "Set the secret" }
            }
        }
        p .quiet {
            "Refer to a secret as " code { "{ secret = \"NAME\" }" } " in the cluster configuration. "
            "After a change, restart the resources that use it."
        }
    }
}

/// Renders the page that shows a new secret once. `usage` is an instruction and the text to copy below it.
pub fn secret_page(frame: &Frame, title: &str, secret: &str, usage: (&str, &str)) -> Html {
    let main = html! {
        h1 { (title) }
        p .lead { "Copy the secret now. It is not stored and cannot be shown again." }
        section .card { pre #secret { (secret) } p { (usage.0) } pre { (usage.1) } }
        p { a href="/console/access" { "Back to Access" } }
    };
    frame.static_page(Some(Section::Access), title, &main)
}
