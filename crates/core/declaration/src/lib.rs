//! Parses, validates and compares the cluster configuration.
//!
//! [`parse()`] converts the text of a `cluster.toml` into the desired state of the `model` crate, or returns
//! all problems that it finds, each with its line, column, source line, the expected input and the closest
//! valid name. [`check_against`] checks a valid file against the target cluster, and [`check_agents`] checks
//! its resources against the metadata of their types. [`diff()`] reports what would change, [`types()`]
//! lists the built-in resource types and their parameters, and [`default_configuration`] is the file that a
//! new cluster exports. [`parse_node_config`] parses the node configuration.
//!
//! This crate reads no files (callers pass in the text), applies nothing, and never serializes the desired
//! state back to TOML: `export` prints the applied text byte for byte, to preserve the administrator's
//! comments.
//!
//! The input arrives over the network, so it is limited by [`TEXT_BYTES_MAX`], [`GROUPS_MAX`],
//! [`RESOURCES_MAX`] and a nesting check (the TOML parser itself rejects more
//! than 80 levels).
//!
//! See [`keys`] for the table of keys, `read` for the parsing of each section, `check` for the constraints
//! between sections, and `diff` for the comparison.

mod against;
mod agent_names;
mod agents;
mod check;
mod diagnostic;
mod diff;
pub mod edit;
mod findings;
mod imported;
mod invisible;
pub mod keys;
mod locate;
pub mod merge;
mod nearest;
mod nesting;
mod node_config;
mod parse;
mod place;
mod read;
mod renames;
mod spans;
mod starting;
mod syntax;
mod types;
mod unchecked;
mod value;
mod volumes;

#[cfg(test)]
use test_support::golden;

pub use against::{check_against, check_protocol, check_secrets};
pub use agents::{TypeDescriptions, check_agents, check_agents_offline};
pub use check::files::describe_system_path;
pub use check::load_balancer_probes::check_probe_ports;
pub use check::member_addresses::{check_member_addresses, virtual_ips};
pub use diagnostic::{Diagnostic, Severity, render};
pub use diff::{Change, ChangeKind, Diff, Item, KeyChange, diff, interruptions};
pub use imported::{PLACEHOLDER, check_initial_attributes, check_placeholders};
pub use locate::{ResourceFinding, locate_check_warnings, locate_findings};
pub use node_config::{NodeConfig, NodeEnvironment, NodeOptions, WatchdogChoice, parse_node_config};
pub use parse::{
    FAILURES_MAX, GROUPS_MAX, LIBRARIES_MAX, NODES_MAX, Parsed, RESOURCES_MAX, TESTED_NODES_MAX,
    TEXT_BYTES_MAX, TYPES_MAX, parse,
};
pub use renames::check_renames;
pub use starting::default_configuration;
pub use types::{Kind, Parameter, ResourceType, resource_type, types};
pub use unchecked::check_unchecked_services;
