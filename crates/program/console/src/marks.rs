//! Status icons. Each state has its own shape, in addition to its colour and label.

use maud::{Html, html};
use planner::verdicts::PlacementRole;

/// A state, as a shape and a colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// A filled circle: running or present.
    Good,
    /// An arrow in a circle: next in line, or in progress.
    Next,
    /// An empty circle: ready.
    Ready,
    /// A triangle: needs attention.
    Warning,
    /// A cross in a square: down or failed.
    Bad,
    /// A dash: not applicable.
    Neutral,
}

impl From<PlacementRole> for Mark {
    fn from(part: PlacementRole) -> Self {
        match part {
            PlacementRole::Has => Self::Good,
            PlacementRole::TakesOver => Self::Next,
            PlacementRole::Ready => Self::Ready,
            PlacementRole::NotReady => Self::Warning,
            PlacementRole::Barred => Self::Neutral,
        }
    }
}

impl Mark {
    /// The CSS class that sets the colour.
    pub fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Next => "next",
            Self::Ready => "ready",
            Self::Warning => "warning",
            Self::Bad => "bad",
            Self::Neutral => "nothing",
        }
    }

    /// Renders the icon. It is hidden from screen readers, because a label accompanies it.
    pub fn icon(self) -> Html {
        html! { svg class={ "mark " (self.class()) } aria-hidden="true" { use href={ "#" (self.class()) } {} } }
    }

    /// Renders the icon with a label.
    pub(crate) fn with_label(self, label: &str) -> Html {
        html! { span class={ "state " (self.class()) } { (self.icon()) (label) } }
    }

    /// Renders the SVG definitions of all icons, which each page includes once.
    pub(crate) fn symbols() -> Html {
        let all = [Self::Good, Self::Next, Self::Ready, Self::Warning, Self::Bad, Self::Neutral];
        html! { svg .unseen aria-hidden="true" { @for mark in all { (mark.symbol()) } } }
    }

    fn symbol(self) -> Html {
        html! {
            symbol id=(self.class()) viewBox="0 0 16 16" {
                @match self {
                    Self::Good => { circle cx="8" cy="8" r="5" {} }
                    Self::Next => {
                        circle .line cx="8" cy="8" r="5" {}
                        path .line d="M7 5.5 9.5 8 7 10.5" {}
                    }
                    Self::Ready => { circle .line cx="8" cy="8" r="5" {} }
                    Self::Warning => {
                        path d="M8 1.5 15 14H1z" {}
                        path .cut d="M8 6v4M8 11.6v.6" {}
                    }
                    Self::Bad => {
                        rect x="2.5" y="2.5" width="11" height="11" rx="2" {}
                        path .cut d="m5.8 5.8 4.4 4.4m0-4.4-4.4 4.4" {}
                    }
                    Self::Neutral => { path .line d="M4.5 8h7" {} }
                }
            }
        }
    }
}
