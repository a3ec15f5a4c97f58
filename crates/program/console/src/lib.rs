//! The pages of the web console: pure functions from what a node knows to HTML.
//!
//! * [`frame`]: what all pages have in common.
//! * [`Snapshot`]: one moment of the cluster, which most pages show.
//! * [`overview`], [`group`], [`node`], [`events`], [`components`], [`rollout`], [`what_if`], [`access`],
//!   [`configuration`]: one page each. [`metrics`]: the same for Prometheus.
//! * [`verb`]: the preview of a change, and its outcome. [`sign_in`]: the page for those who are not signed in.
//!
//! Every text goes through `maud`, which escapes it. All pages work without a script; with it, a page follows the cluster.

pub mod access;
pub mod components;
pub mod configuration;
pub mod events;
pub mod frame;
pub mod group;
mod headline;
pub mod marks;
mod matrix;
pub mod metrics;
pub mod node;
pub mod notices;
pub mod overview;
pub mod rollout;
pub mod sign_in;
mod snapshot;
pub mod verb;
pub mod what_if;
mod words;

pub use maud::Markup;
pub use snapshot::Snapshot;

/// The style sheet.
pub const STYLE: &str = include_str!("../assets/console.css");

/// The script.
pub const SCRIPT: &str = include_str!("../assets/console.js");

/// The picture on a browser's tab.
pub const ICON: &str = include_str!("../assets/icon.svg");

#[cfg(test)]
mod tests;
