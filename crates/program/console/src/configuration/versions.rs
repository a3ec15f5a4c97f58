//! The history of the cluster configuration, and the result of waiting for a change.

use super::review::render_diff;
use crate::formatting::{date_and_time, render_inline_code};
use crate::frame::{Frame, Section, card, table};
use api::{ChangeResult, ConfigVersionInfo};
use maud::{Html, html};

const PATH: &str = "/console/configuration/versions";

fn rollback_button(frame: &Frame, info: &ConfigVersionInfo) -> Html {
    html! {
        @if frame.has_quorum && !info.current {
            a .button href={ (PATH) "/" (info.version) "/rollback" } { "Roll back to version " (info.version) "…" }
        }
    }
}

fn change_time(info: &ConfigVersionInfo) -> Html {
    html! { @if let Some(time) = &info.time { (date_and_time(time)) } }
}

/// Renders the list of versions, which are given oldest first.
pub fn list_page(frame: &Frame, versions: &[ConfigVersionInfo]) -> Html {
    let row = |info: &ConfigVersionInfo| {
        vec![
            html! {
                a href={ (PATH) "/" (info.version) } { (info.version) }
                @if info.current { " " span .tag { "current" } }
            },
            change_time(info),
            html! { (info.author.as_deref().unwrap_or_default()) },
            html! { (info.description()) },
            rollback_button(frame, info),
        ]
    };
    let rows = table(&["Version", "Time", "Author", "Change", ""], versions.iter().rev().map(row));
    let main = html! {
        h1 { "Configuration versions" }
        p .lead { "A rollback applies the text of an earlier version as a new version. You review it first." }
        (card("Versions", &rows))
    };
    frame.live_page(Some(Section::Configuration), "Configuration versions", &main)
}

/// Renders one version. `previous` is the text of the version before it, if that is retained.
pub fn version_page(frame: &Frame, info: &ConfigVersionInfo, previous: Option<&str>, text: &str) -> Html {
    let title = format!("Configuration version {}", info.version);
    let main = html! {
        h1 { (title) }
        p .lead {
            @if let Some(author) = &info.author { "Applied by " (author) " at " (change_time(info)) ": " }
            (info.description())
        }
        p .verbs { (rollback_button(frame, info)) a href=(PATH) { "All versions" } }
        @if let Some(previous) = previous { (card("Changes", &render_diff(previous, text))) }
        (card("Text", &html! { pre { (text) } }))
    };
    frame.static_page(Some(Section::Configuration), &title, &main)
}

/// Renders the result of waiting for a change.
pub fn result_page(frame: &Frame, result: &ChangeResult) -> Html {
    let main = html! {
        h1 { "Configuration " (result.headline()) "." }
        ul { @for line in result.details() { li { (render_inline_code(&line)) } } }
        p .verbs {
            a href={ (PATH) "/" (result.version) } { "Show the change" }
            a href=(PATH) { "All versions" }
            a href="/console/" { "Overview" }
        }
    };
    frame.static_page(Some(Section::Configuration), "Result of the change", &main)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::form::conflict_form;
    use declaration::merge::{Conflict, Merged};
    use serde_json::{from_value, json};

    #[test]
    fn pages_escape_text_and_offer_a_rollback_only_to_earlier_versions() {
        let (text, frame) = ("<script>", Frame { has_quorum: true, ..Frame::default() });
        let info = |version: u64| -> ConfigVersionInfo {
            let current = version == 2;
            from_value(json!({"version": version, "revision": 1, "author": text, "summary": text, "current": current}))
                .unwrap()
        };
        let list = list_page(&frame, &[info(1), info(2)]).into_string();
        assert!(list.contains("versions/1/rollback") && !list.contains("versions/2/rollback"), "{list}");
        let group = json!({"group": "web", "state": "failed", "reason": text});
        let result = from_value(json!({"version": 2, "state": "failed", "groups": [group]})).unwrap();
        let conflicts = vec![Conflict { location: text.to_owned(), edited: text.to_owned() }];
        for page in [
            list,
            version_page(&frame, &info(1), Some(""), text).into_string(),
            result_page(&frame, &result).into_string(),
            conflict_form(&frame, &Merged { text: text.to_owned(), conflicts }, 1).into_string(),
        ] {
            assert!(!page.contains(text) && page.contains("&lt;script&gt;"), "{page}");
        }
    }
}
