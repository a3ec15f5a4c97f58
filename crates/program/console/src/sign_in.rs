//! The sign-in page.

use crate::frame::{Frame, card, notice};
use crate::marks::Mark;
use maud::{Html, html};

/// Renders the sign-in page. If the URL fragment contains a sign-in code, the script submits it automatically.
pub fn page(frame: &Frame, problem: Option<&str>) -> Html {
    if frame.cluster.is_none() {
        return first_steps_page(frame);
    }
    let main = html! {
        h1 { "Sign in" }
        @if let Some(problem) = problem { (notice(Mark::Bad, problem, "", &html! {})) }
        section .card {
            p { "On a node, as root, run:" }
            pre { "steadfast console" }
            p { "Then open the link that it prints. The link works once and expires after two minutes." }
        }
        section .card {
            form #sign-in method="post" action="/console/sign-in" {
                label for="secret" { "Or enter an API token, or the code after the # in that link" }
                input #secret type="password" name="secret" autocomplete="off" required;
                button .primary type="submit" { "Sign in" }
            }
        }
    };
    frame.static_page(None, "Sign in", &main)
}

/// Renders setup instructions. Without a cluster there are no sessions and no data to protect.
fn first_steps_page(frame: &Frame) -> Html {
    let main = html! {
        h1 { "This node is not part of a cluster yet." }
        (card("First steps", &html! {
            p { "Form a cluster on this node:" }
            pre { "steadfast init --name CLUSTER" }
            p { "Or join an existing cluster, with a token from " code { "steadfast token create" } " on a member:" }
            pre { "steadfast join ADDRESS --token -" }
            p { "Then " code { "steadfast console" } " prints a link that signs you in." }
        }))
    };
    frame.static_page(None, "First steps", &main)
}
