//! The pages of the web console, as pure functions from a node's view of the cluster to HTML.
//!
//! * [`frame`]: the layout shared by all pages.
//! * [`Snapshot`]: the state of the cluster at one point in time, which most pages show.
//! * [`overview`], [`group`], [`node`], [`events`], [`components`], [`rollout`], [`what_if`], [`access`],
//!   [`configuration`], [`history`]: one page each. [`metrics`]: the same state for Prometheus.
//! * [`logs`]: the output of a group's resources.
//! * [`verb`]: the preview of a change, and its outcome. [`sign_in`]: the sign-in page.
//!
//! All text passes through `maud`, which escapes it. Every page works without JavaScript; the script adds live updates.

pub mod access;
pub mod components;
pub mod configuration;
pub mod events;
mod formatting;
pub mod frame;
pub mod group;
mod headline;
pub mod history;
pub mod logs;
pub mod marks;
mod matrix;
pub mod metrics;
pub mod node;
pub mod notices;
pub mod overview;
pub mod recovery;
pub mod rollout;
pub mod sign_in;
mod snapshot;
pub mod verb;
pub mod what_if;

pub use maud::Html;
pub use snapshot::Snapshot;

/// The style sheet.
pub const STYLE: &str = include_str!("../assets/console.css");

pub const SCRIPT: &str = include_str!("../assets/console.js");

/// The favicon.
pub const ICON: &str = include_str!("../assets/icon.svg");

#[cfg(test)]
mod tests;
