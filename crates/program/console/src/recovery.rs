//! The forms for backups and for members at new addresses. Without quorum, both work only for root on this node.

use crate::formatting::render_inline_code;
use crate::frame::{Frame, Section, card, table};
use api::DiscoveredAddress;
use maud::{Html, html};

/// Renders the cards for the Configuration page.
pub(crate) fn recovery_cards(frame: &Frame) -> Html {
    let backup = html! {
        p {
            "A backup contains the cluster configuration and other secrets, but no application data. "
            "To restore it, run " code { "steadfast restore FILE" } " on a new machine."
        }
        form method="post" action="/console/configuration/backup" {
            @if frame.has_quorum { button type="submit" { "Download a backup" } } @else {
                button type="submit" name="allow_stale" value="true" { "Download this node's copy, which may be stale" }
            }
        }
    };
    let discovery = html! {
        p #moved-members {
            "If all members have new addresses, enter one address of each other node and of the witness, such as "
            code { "10.0.1.2:7400 10.0.1.3:7400" } "."
        }
        form .search method="post" action="/console/configuration/discover" {
            label { "Addresses " input name="addresses" required aria-describedby="moved-members"; }
            button type="submit" { "Discover members" }
        }
    };
    html! { (card("Backup", &backup)) (card("New addresses", &discovery)) }
}

/// Renders the result of a search for members.
pub fn discovery_page(frame: &Frame, results: &[DiscoveredAddress]) -> Html {
    let row = |result: &DiscoveredAddress| {
        vec![
            html! { (result.address) },
            html! { (result.member.as_deref().unwrap_or("none")) },
            render_inline_code(result.problem.as_deref().unwrap_or("connected")),
        ]
    };
    let main = html! {
        h1 { "Discovered members" }
        (card("Addresses", &table(&["Address", "Member", "Result"], results.iter().map(row))))
        p { a href="/console/" { "Back to the overview" } }
    };
    frame.static_page(Some(Section::Configuration), "Discovered members", &main)
}
