//! Articles describe known failures: symptoms, cause, resolution, and the rules that detect them.
//!
//! The first article covers the failure that motivated Steadfast: an installer replaced components with older versions
//! on both nodes of a cluster (Microsoft article Q218922, 1999). An article is a file in `articles/` with text for
//! administrators and rules over [`Facts`]. The caller queries a cluster and converts the responses into facts.
//! [`diagnose`] returns the matching articles, with the evidence and the commands for that cluster.
//!
//! This crate sends no requests, runs no commands and reads no clock. The same facts always give the same result.
//!
//! See `articles/0001-older-components.toml` for an example, [`Kind`] for the facts that rules can refer to, `rule`
//! for the rule syntax, and CONTRIBUTING.md for how to add an article.

mod article;
mod diagnosis;
mod facts;
mod library;
mod rule;
mod text;

pub use article::{Article, InvalidArticleError, Step};
pub use diagnosis::{Action, Command, Diagnosis, diagnose};
pub use facts::{Fact, Facts, Kind};
pub use library::{all, find, for_event};
pub use rule::{Condition, Evidence, Rule, Undone};
pub use text::explain;
