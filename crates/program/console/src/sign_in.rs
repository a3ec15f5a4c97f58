//! The page for those who are not signed in.

use crate::frame::{Frame, card, notice};
use crate::marks::Mark;
use maud::{Markup, html};

/// The page. The script sends a code that stands behind the `#` of the address by itself.
#[must_use]
pub fn page(frame: &Frame, problem: Option<&str>) -> Markup {
    if frame.cluster.is_none() {
        return first_steps(frame);
    }
    let main = html! {
        h1 { "Sign in" }
        @if let Some(problem) = problem { (notice(Mark::Bad, problem, "", &html! {})) }
        section .card {
            p { "On a node, as root, run:" }
            pre { "steadfast console" }
            p { "and open the address that it prints. It is good once, for two minutes." }
        }
        section .card {
            form #sign-in method="post" action="/console/sign-in" {
                label for="secret" { "Or give an API token, or the code behind the # of that address" }
                input #secret type="password" name="secret" autocomplete="off" required;
                button .primary type="submit" { "Sign in" }
            }
        }
    };
    frame.still_page(None, "Sign in", &main)
}

/// Without a cluster there are no sessions, and nothing to keep secret.
fn first_steps(frame: &Frame) -> Markup {
    let main = html! {
        h1 { "This node belongs to no cluster yet." }
        (card("The first steps", &html! {
            p { "Form a cluster on this node:" }
            pre { "steadfast init --name CLUSTER" }
            p { "Or let it join one, with a token that " code { "steadfast token create" } " prints on a member:" }
            pre { "steadfast join ADDRESS --token -" }
            p { "Then " code { "steadfast console" } " prints a link that signs you in." }
        }))
    };
    frame.still_page(None, "First steps", &main)
}
