//! Drills: starts a group's services in a disposable, isolated copy of this node (docs/design/drills.md).
//!
//! ```text
//!   daemon ([`Sandbox`])
//!     `- supervisor       in the node's namespaces: network, limits, file trace, result
//!          `- copy        PID 1 of the copy: mounts, then systemd if a unit needs it
//!               `- steps  starts and checks the resources, through a resource monitor of its own
//! ```
//!
//! All three are this executable, and communicate in lines of JSON on standard input and output. [`Scan`] tells whether
//! a result still holds, and [`Overlap`] keeps a resource monitor from taking a drill for the real service.
//!
//! [`Inspection`] makes the static checks of a standby.
//!
//! This crate decides neither when to drill nor what a failure means. `execution::drill` does.

mod copy;
mod error;
mod footprint;
mod image_layers;
mod messages;
mod mount_table;
mod overlap;
mod requirements;
mod sandbox;
mod selinux;
mod steps;
mod supervisor;

#[cfg(test)]
use test_support::golden;

pub use error::DrillError;
pub use footprint::{Scan, find_added_port_in_use};
pub use image_layers::stamp_layers;
pub use overlap::Overlap;
pub use requirements::Inspection;
pub use sandbox::Sandbox;
pub use selinux::describe_unconfined_drill;

use messages::Role;
use std::process::ExitCode;

/// Runs one of a drill's processes if the command line asks for it.
pub fn run_if_requested() -> Option<ExitCode> {
    let argument = std::env::args_os().nth(1)?;
    let result = match Role::ALL.into_iter().find(|role| argument == role.argument())? {
        Role::Supervisor => messages::send(&mut std::io::stdout(), &supervisor::run()),
        Role::Copy => copy::run().or_else(messages::send_error),
        Role::Steps => steps::run().or_else(messages::send_error),
    };
    Some(if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
