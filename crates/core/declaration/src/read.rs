//! Reads the sections of the file and converts each key to its type.
//!
//! Each reader reports all problems within its section and continues with the valid parts. Constraints
//! between sections are left to [`crate::check`], which is why values keep their spans.

mod clones;
mod cluster;
mod databases;
mod defaults;
mod drill;
mod files;
mod group;
mod group_hooks;
mod hooks;
mod hours;
mod initial_attributes;
mod lists;
mod node;
mod parameters;
mod placing;
mod resource;
mod resource_policy;
mod rule;
mod secrets;
mod section;
mod types;
mod values;
mod webhook;

pub(crate) use clones::LocatedClones;
pub(crate) use cluster::{LocatedCluster, cluster, read_stall_policy};
pub(crate) use databases::find_synchronous_replicas;
pub(crate) use defaults::apply_defaults;
pub(crate) use group::{LocatedGroup, groups};
pub(crate) use hooks::{checks, notify, read_list, read_text};
pub(crate) use node::{LocatedNode, nodes};
pub(crate) use parameters::report_key_under_parameters;
pub(crate) use resource::{LocatedAgent, LocatedResource};
pub(crate) use rule::LocatedRule;
pub(crate) use section::Section;
pub(crate) use types::{LocatedType, types};
pub(crate) use webhook::WebhookSecret;
