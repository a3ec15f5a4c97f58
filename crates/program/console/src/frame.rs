//! The layout shared by all pages: navigation, the serving node, and the banner shown when that node is unreachable.

use crate::formatting::{build_url, render_inline_code, time_of_day};
use crate::marks::Mark;
use api::RolloutStatus;
use api::verb::Verb;
use maud::{DOCTYPE, Html, html};
use model::stored::Role;

/// The navigation section that a page belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    /// The overview, and the group and node pages.
    Overview,
    /// Failure simulations.
    WhatIf,
    /// The outage history.
    History,
    Events,
    /// Components and rollouts.
    Components,
    /// The cluster configuration and its forms.
    Configuration,
    /// Credentials, tokens and sessions.
    Access,
}

/// The frame of a page.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// The cluster's name, if the node belongs to one.
    pub cluster: Option<String>,
    /// The node that serves the page.
    pub node: String,
    /// The time of the data, in RFC 3339 format.
    pub as_of: String,
    /// The signed-in user. If `None`, only the sign-in page is shown.
    pub user: Option<String>,
    /// The user's role.
    pub role: Option<Role>,
    /// Whether the node has quorum. Without it, nothing can be changed.
    pub has_quorum: bool,
    /// The rollout in progress.
    pub rollout: Option<RolloutStatus>,
    /// The name and console URL of each other node.
    pub other_consoles: Vec<(String, String)>,
    /// A value that changes with the style sheet and the script, so that browsers can cache both.
    pub asset_version: String,
}

impl Frame {
    /// Whether the user can use a verb now.
    pub(crate) fn allows(&self, verb: Verb) -> bool {
        self.has_quorum && self.role >= Some(verb.entry().role)
    }

    /// Whether the user can change the cluster configuration and the credentials now.
    pub(crate) fn allows_administration(&self) -> bool {
        self.has_quorum && self.role == Some(Role::Administrator)
    }

    /// Renders a button that opens the preview of a change, or nothing if the user cannot make that change.
    pub(crate) fn button(&self, verb: Verb, subject: &str, label: &str) -> Html {
        let target = build_url("/console/do", &[("verb", &api::json_name(verb)), ("subject", subject)]);
        html! { @if self.allows(verb) { a .button href=(target) { (label) "…" } } }
    }

    /// Renders a page that updates live.
    pub(crate) fn live_page(&self, section: Option<Section>, title: &str, main: &Html) -> Html {
        self.document(section, title, &html! { main #main data-live { (main) } })
    }

    /// Renders a page that does not update, because the user bases a decision on its content.
    pub(crate) fn static_page(&self, section: Option<Section>, title: &str, main: &Html) -> Html {
        self.document(section, title, &html! { main #main { (main) } })
    }

    fn document(&self, section: Option<Section>, title: &str, main: &Html) -> Html {
        let name = self.cluster.as_deref().unwrap_or("Steadfast");
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (title) " · " (name) }
                    link rel="icon" type="image/svg+xml" href="/console/icon.svg";
                    link rel="stylesheet" href={ "/console/style.css?" (self.asset_version) };
                    script src={ "/console/script.js?" (self.asset_version) } defer {}
                }
                body {
                    a .skip href="#main" { "Skip to the content" }
                    (self.header(section, name))
                    (self.unreachable_banner())
                    (main)
                    (Mark::symbols())
                }
            }
        }
    }

    /// Renders an error page.
    pub fn error_page(&self, problem: &api::Problem) -> Html {
        let main = html! {
            h1 { "The request failed." }
            (refusal_notice(problem))
            p { a href="/console/" { "Back to the overview" } }
        };
        self.static_page(None, "Error", &main)
    }

    fn header(&self, section: Option<Section>, name: &str) -> Html {
        let entries = [
            (Section::Overview, "/console/", "Overview"),
            (Section::WhatIf, "/console/what-if", "What if"),
            (Section::History, "/console/history", "History"),
            (Section::Events, "/console/events", "Events"),
            (Section::Components, "/console/components", "Components"),
            (Section::Configuration, "/console/configuration", "Configuration"),
            (Section::Access, "/console/access", "Access"),
        ];
        let entries = entries.into_iter().take(if self.role == Some(Role::Administrator) { 7 } else { 5 });
        html! {
            header {
                strong { (name) }
                @if self.user.is_some() {
                    nav aria-label="Pages" {
                        @for (target, url, title) in entries {
                            a href=(url) aria-current=[(section == Some(target)).then_some("page")] { (title) }
                        }
                    }
                }
                span .speaker {
                    (if self.has_quorum { Mark::Good } else { Mark::Bad }.icon())
                    span { "served by " (self.node) ", " (time_of_day(&self.as_of)) " " span .zone { "UTC" } }
                }
                @if let Some(user) = &self.user {
                    form method="post" action="/console/sign-out" {
                        button .plain type="submit" title={ "signed in as " (user) } { "Sign out" }
                    }
                }
                @if let Some(rollout) = &self.rollout { (crate::rollout::progress_line(rollout)) }
            }
        }
    }

    /// Renders the hidden banner that the script shows when this node stops responding.
    fn unreachable_banner(&self) -> Html {
        html! {
            div #gone role="alert" hidden {
                p {
                    strong { (self.node) " has not responded since " time {} "." }
                    " This page shows the state at that time."
                    @if !self.other_consoles.is_empty() {
                        " Continue on "
                        @for (index, (name, address)) in self.other_consoles.iter().enumerate() {
                            @if index > 0 { " or " }
                            a href=(address) { (name) }
                        }
                        "."
                    }
                }
            }
        }
    }
}

/// Renders a notice that needs the user's attention.
pub fn notice(mark: Mark, title: &str, text: &str, action: &Html) -> Html {
    html! {
        section class={ "notice " (mark.class()) } {
            (mark.icon())
            div { strong { (render_inline_code(title)) } @for line in text.lines() { p { (render_inline_code(line)) } } }
            div .actions { (action) }
        }
    }
}

/// Renders the reason why a request was refused, and the next step.
pub(crate) fn refusal_notice(problem: &api::Problem) -> Html {
    let next = problem.next.as_ref().map(|next| format!("Next: `{next}`")).unwrap_or_default();
    html! { div role="alert" { (notice(Mark::Bad, &problem.message, &next, &html! {})) } }
}

/// Renders a table whose first column holds the row headers. On a narrow screen each row becomes a block. An empty
/// heading marks the column of buttons.
pub(crate) fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<Html>>) -> Html {
    let rows: Vec<_> = rows.into_iter().collect();
    html! {
        @if rows.is_empty() { p .quiet { "None." } } @else {
            div .scroll { table {
                thead { tr { @for heading in headings {
                    th scope="col" { @if heading.is_empty() { span .unseen { "Actions" } } @else { (heading) } }
                } } }
                tbody { @for row in rows { tr { @for (index, (cell, heading)) in row.iter().zip(headings).enumerate() {
                    @if index == 0 { th scope="row" { (cell) } }
                    @else if heading.is_empty() { td .buttons { (cell) } }
                    @else { td data-label=(heading) { (cell) } }
                } } } }
            } }
        }
    }
}

/// A box with a heading.
pub(crate) fn card(title: &str, content: &Html) -> Html {
    html! { section .card { h2 { (title) } (content) } }
}

/// A link to the page of a `group` or a `node`.
pub(crate) fn name_link(kind: &str, name: &str) -> Html {
    html! { a .name href={ "/console/" (kind) "/" (name) } { (name) } }
}

/// The form that filters the groups of a page, if not all are shown.
pub(crate) fn group_filter(filter: &str, visible: usize, all: usize) -> Html {
    html! {
        @if visible < all || !filter.is_empty() {
            form .search method="get" role="search" {
                label for="filter" { "Filter groups by name" }
                input #filter type="search" name="groups" value=(filter) autocomplete="off";
                button type="submit" { "Show" }
                span .quiet { (visible) " of " (all) }
            }
        }
    }
}
