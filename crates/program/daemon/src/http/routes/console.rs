//! The routes of the web console. They supply this node's data to the pages in the `console` crate.
//!
//! * `pages`, `history`: read-only pages. `verbs`: previews and execution of changes.
//! * `configuration`, `services`, `versions`, `access`: pages for administrators.
//! * `sign_in`: the start and end of sessions.

mod access;
mod configuration;
mod history;
mod logs;
mod pages;
mod recovery;
mod services;
mod sign_in;
mod verbs;
mod versions;

use crate::http::caller::{Administrator, Viewer, require_recorded_role};
use crate::http::connection_limit::ConnectionSlot;
use crate::http::freshness::confirm_current;
use crate::http::session::Session;
use crate::http::watcher::Watcher;
use crate::http::{ApiState, compute};
use api::{Problem, ProblemKind};
use api_server::Connection;
use api_server::problem::ApiError;
use axum::extract::{DefaultBodyLimit, FromRef, FromRequestParts, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use console::frame::Frame;
use console::{Html, Snapshot};
use model::stored::Role;
use node_data::clock;
use node_runtime::member::LocalMember;
use std::sync::{Arc, LazyLock};

/// The content security policy. It allows only this node's own script, stylesheet and pages.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; frame-ancestors 'none'; base-uri 'none'; \
                      require-trusted-types-for 'script'; trusted-types own-pages";

/// The result of a page handler. [`require_session`] renders an error as a page.
type Page = Result<Response, ApiError>;

/// The console's routes.
pub(super) fn routes(api: &ApiState) -> Router<ApiState> {
    Router::new()
        .route("/console/configuration", get(configuration::list))
        .route(
            "/console/configuration/edit",
            get(configuration::section_form).post(configuration::review_section),
        )
        .route("/console/configuration/text", get(configuration::text_form).post(configuration::review_text))
        .route("/console/configuration/apply", post(configuration::apply))
        .layer(DefaultBodyLimit::max(super::REQUEST_BYTES_MAX))
        .route("/console/", get(pages::overview))
        .route("/console/group/{name}", get(pages::group))
        .route("/console/node/{name}", get(pages::node))
        .route("/console/logs/{group}", get(logs::logs_page))
        .route("/console/report", get(logs::download_report))
        .route("/console/components", get(pages::components))
        .route("/console/rollout", get(pages::rollout))
        .route("/console/article/{id}", get(pages::article))
        .route("/console/events", get(history::events))
        .route("/console/history", get(history::outages))
        .route("/console/events/{id}", get(pages::event))
        .route("/console/what-if", get(pages::what_if))
        .route("/console/changes", get(pages::changes))
        .route("/console/do", get(verbs::preview).post(verbs::confirm))
        .merge(services::routes())
        .route("/console/configuration/versions", get(versions::list_versions))
        .route("/console/configuration/versions/{version}", get(versions::show_version))
        .route("/console/configuration/versions/{version}/rollback", get(versions::review_rollback))
        .route("/console/configuration/test/{name}", post(configuration::test_notification))
        .route("/console/configuration/backup", post(recovery::download_backup))
        .route("/console/configuration/discover", post(recovery::discover_members))
        .route("/console/access", get(access::list))
        .route("/console/access/credential", post(access::create_credential))
        .route("/console/access/token", post(access::create_token))
        .route("/console/access/secret", post(access::set_secret))
        .route("/console/access/secret/{name}/remove", post(access::remove_secret))
        .route_layer(axum::middleware::from_fn_with_state(api.clone(), require_session))
        .route("/", get(async || redirect("/console/")))
        .route("/console", get(async || redirect("/console/")))
        .route("/console/sign-in", get(async || redirect("/console/")).post(sign_in::sign_in))
        .route("/console/sign-out", post(sign_in::sign_out))
        .route("/console/icon.svg", get(async || asset("image/svg+xml", console::ICON)))
        .route("/console/style.css", get(async || asset("text/css", console::STYLE)))
        .route("/console/script.js", get(async || asset("text/javascript", console::SCRIPT)))
        .layer(Extension(Arc::new(sign_in::FailedAttempts::default())))
}

fn asset(kind: &'static str, text: &'static str) -> impl IntoResponse {
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "max-age=31536000, immutable")], text)
}

fn redirect(to: &str) -> Response {
    (StatusCode::SEE_OTHER, [(LOCATION, HeaderValue::from_str(to).unwrap_or(HeaderValue::from_static("/")))])
        .into_response()
}

/// Builds an HTML response with the security headers that every page has.
fn html(status: StatusCode, page: Html) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, CSP),
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "same-origin"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, page.into_string()).into_response()
}

fn status_of(problem: &Problem) -> StatusCode {
    StatusCode::from_u16(problem.kind.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn not_found(what: &str) -> Problem {
    Problem::new(ProblemKind::NotFound, format!("There is no {what}."))
}

/// Middleware that shows the sign-in page to clients without a session, and renders errors as pages for the others.
async fn require_session(
    State(api): State<ApiState>,
    Extension(connection): Extension<Connection>,
    Extension(components): Extension<component_manager::Node>,
    Extension(watcher): Extension<Arc<Watcher>>,
    mut request: Request,
    next: Next,
) -> Response {
    let Some(session) = api
        .node
        .state()
        .ok()
        .and_then(|state| Session::from_cookie(&state, clock::wall(), request.headers(), &connection))
    else {
        return html(StatusCode::UNAUTHORIZED, console::sign_in::page(&public_frame(&api.node), None));
    };
    if let Some(slot) = request.extensions().get::<Arc<ConnectionSlot>>() {
        slot.mark_authenticated_user();
    }
    let visitor = Visitor { api, components, watcher, session };
    request.extensions_mut().insert(visitor.clone());
    let response = next.run(request).await;
    match response.extensions().get::<Problem>() {
        Some(problem) => html(response.status(), visitor.frame().error_page(problem)),
        None => response,
    }
}

/// Returns the page frame for a client that is not signed in.
fn public_frame(node: &LocalMember) -> Frame {
    static ASSETS: LazyLock<blake3::Hash> =
        LazyLock::new(|| blake3::hash([console::STYLE, console::SCRIPT].concat().as_bytes()));
    Frame {
        cluster: node.identity.borrow().as_ref().map(|identity| identity.cluster_name.to_string()),
        node: node.name().to_string(),
        as_of: clock::wall().to_string(),
        has_quorum: true,
        asset_version: ASSETS.to_hex()[..12].to_owned(),
        ..Frame::default()
    }
}

/// A signed-in user, together with the parts of the daemon that pages need.
#[derive(Clone)]
struct Visitor {
    api: ApiState,
    components: component_manager::Node,
    watcher: Arc<Watcher>,
    session: Session,
}

impl FromRequestParts<ApiState> for Visitor {
    type Rejection = StatusCode;
    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, StatusCode> {
        parts.extensions.remove().ok_or(StatusCode::UNAUTHORIZED)
    }
}

impl Visitor {
    fn state<H: FromRef<ApiState>>(&self) -> State<H> {
        self.api.extract()
    }

    fn manager(&self) -> Extension<component_manager::Node> {
        Extension(self.components.clone())
    }

    fn as_viewer(&self) -> Viewer {
        Viewer(self.session.actor.clone())
    }

    /// Like [`crate::http::caller::require_role`]. A session from root's link can be terminated too, so it also needs
    /// a current database, unless root on this node has just started it.
    async fn require_role(&self, needed: Role, page: &str) -> Result<(), Problem> {
        let node = &self.api.node;
        require_recorded_role(node, &self.session.actor, needed, page)?;
        if needed > Role::Viewer && !self.session.is_recent_root_of(node.name(), clock::wall()) {
            confirm_current(node).await?;
        }
        match self.session.role(&*node.state()?, clock::wall()) >= Some(needed) {
            true => Ok(()),
            false => Err(Problem::new(ProblemKind::Unauthenticated, "The session has ended. Sign in again.")),
        }
    }

    async fn as_administrator(&self, page: &str) -> Result<Administrator, Problem> {
        self.require_role(Role::Administrator, page).await?;
        Ok(Administrator(self.session.actor.clone()))
    }

    fn frame(&self) -> Frame {
        /// The maximum number of links to other nodes. Each contains a hand-off code of several hundred bytes.
        const OTHERS_MAX: usize = 7;
        let (api, Ok(state), now) = (&self.api, self.api.node.state(), clock::wall()) else {
            return public_frame(&self.api.node);
        };
        let code = self.session.hand_off_code(&state, now).unwrap_or_default();
        let mut others = api.node.other_nodes();
        others.sort_by_key(|other| !api.node.is_up(other.id));
        let link = |member: &model::stored::MemberHint| {
            Some((member.name.to_string(), format!("https://{}/console/#{code}", member.endpoints.first()?)))
        };
        let rollout = state.rollout.as_ref().filter(|rollout| !rollout.has_ended());
        Frame {
            user: Some(self.session.actor.to_string()),
            role: self.session.role(&state, now),
            has_quorum: api.node.quorum().has,
            rollout: rollout.map(|rollout| super::rollouts::rollout_to_api(&state, rollout, None)),
            other_consoles: others.iter().filter_map(link).take(OTHERS_MAX).collect(),
            ..public_frame(&api.node)
        }
    }

    /// Renders a page from the current snapshot, off the heartbeat thread.
    async fn render(
        &self,
        page: impl FnOnce(&Frame, &Snapshot) -> Result<Html, Problem> + Send + 'static,
    ) -> Page {
        let (snapshot, frame) = (self.watcher.snapshot().await?, self.frame());
        Ok(html(StatusCode::OK, compute::run_short(move || page(&frame, &snapshot)).await??))
    }
}
