//! Rolling OS updates: the parameters of the rollout, and a node's local record of its update command.
//! All of it exists since protocol 3.

use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The parameters of a rolling OS update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsUpdate {
    /// The program and its arguments. No shell interprets them.
    pub command: Vec<String>,
    /// The condition under which a node is rebooted after the command.
    pub reboot: RebootPolicy,
    /// The time in seconds after which the command is terminated.
    pub timeout_s: u64,
    /// The time in seconds that a node has to reboot and rejoin the cluster.
    pub reboot_timeout_s: u64,
}

/// The condition under which a node is rebooted after its update command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RebootPolicy {
    /// The operating system reports that a reboot is required.
    IfRequired,
    /// Every node is rebooted.
    Always,
    /// No node is rebooted.
    Never,
}

/// A node's local record of the latest run of the update command. It is on disk before the command starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsUpdateAttempt {
    /// The [`super::RolloutTurn::since`] of the stage that started the command. Only a resume raises it.
    pub stage_since: Timestamp,
    /// The start time of the command, by the node's clock.
    pub started: Timestamp,
    /// The boot during which the command was started.
    pub boot_id: String,
    /// The [`super::RolloutTurn::since`] of the stage that requested a reboot, if one did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reboot_requested: Option<Timestamp>,
}

impl OsUpdate {
    /// The command as every role may read it: without the passwords in its arguments.
    pub fn masked_command(&self) -> String {
        Self { command: crate::SecretMask::mask_arguments(&self.command), ..*self }.to_string()
    }
}

/// Formats the command as it would be typed into a shell.
impl fmt::Display for OsUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, word) in self.command.iter().enumerate() {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,+@".contains(c);
            let separator = if index == 0 { "" } else { " " };
            match !word.is_empty() && word.chars().all(is_plain) {
                true => write!(f, "{separator}{word}")?,
                false => write!(f, "{separator}'{}'", word.replace('\'', r"'\''"))?,
            }
        }
        Ok(())
    }
}
