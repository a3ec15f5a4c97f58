//! "Adopt a running service": the form for `steadfast adopt`, and the group that it proposes.

use super::fields::Field;
use super::form::{input, submission_errors, text_editor};
use crate::frame::{Frame, Section, card};
use api::Problem;
use declaration::edit::Shape;
use maud::{Html, html};

/// The URL of the form.
pub const PATH: &str = "/console/configuration/adopt";

const TITLE: &str = "Adopt a running service";

/// The values of the form.
#[derive(Debug, Clone, Default, serde::Deserialize)]
#[serde(default)]
pub struct AdoptionForm {
    /// The units, separated by commas or spaces.
    pub units: String,
    /// The virtual IP with its prefix length.
    pub address: String,
    /// The name of the group; empty for that of the last unit.
    pub name: String,
}

/// Renders the form. `problem` is the error of the previous submission.
pub fn form_page(frame: &Frame, node: &str, sent: &AdoptionForm, problem: Option<&Problem>) -> Html {
    let field = |key: &str, shape, value: &String, help: &str| Field {
        key: key.to_owned(),
        shape,
        value: value.clone(),
        help: help.to_owned(),
        choices: Vec::new(),
        is_required: key != "name",
    };
    let fields = [
        field("units", Shape::Names, &sent.units, "The systemd services, in the order in which they start."),
        field(
            "address",
            Shape::Text,
            &sent.address,
            "The virtual IP with its prefix length, such as `10.0.0.100/24`.",
        ),
        field(
            "name",
            Shape::Text,
            &sent.name,
            "The name of the new group. Default: the name of the last unit.",
        ),
    ];
    let main = html! {
        h1 { (TITLE) }
        p .lead {
            "Inspects services that run on " (node) ", and proposes a group for them. For a service on another node, \
             open the console of that node."
        }
        (submission_errors(problem))
        form method="post" {
            div .card { @for (index, field) in fields.iter().enumerate() { (input(index, field)) } }
            div .confirm {
                button .primary type="submit" { "Inspect…" }
                a href="/console/configuration" { "Cancel" }
            }
        }
    };
    frame.static_page(Some(Section::Configuration), TITLE, &main)
}

/// Renders the proposed `group`, and the editor with the configuration `text` and that group.
pub fn proposal_page(frame: &Frame, text: &str, group: &str, revision: u64) -> Html {
    let proposal = html! {
        p { "Nothing has changed yet. The group is at the end of the text below. Read its comments, and edit it there." }
        pre { (group.trim_start()) }
    };
    text_editor(frame, &format!("{text}{group}"), revision, &card("Proposed group", &proposal))
}
