//! The options that select the cluster state and the time to plan for.

use super::local_time::TimeArg;
use model::NodeName;
use planner::hypothesis::Hypothesis;
use std::path::PathBuf;
use std::str::FromStr;

/// Selects a live cluster (now or at an earlier plan), or a cluster described by files.
#[derive(Debug, clap::Args)]
pub(crate) struct ScenarioOptions {
    /// Plan from this cluster configuration (`-` for standard input) without contacting a node. With --at, use it
    /// instead of the configuration that was active at the time
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Comma-separated list of nodes in join order; with --state, nodes to add to those in the status
    /// [default: the nodes in the status, or else those named in the configuration]
    #[arg(long, value_name = "NODES", value_delimiter = ',', requires = "file", conflicts_with = "at")]
    pub(crate) nodes: Vec<NodeName>,
    /// Read the cluster state from the saved output of `steadfast status --json` (`-` for standard input). Without
    /// this option, nothing is running initially
    #[arg(long, value_name = "FILE", requires = "file", conflicts_with = "at")]
    pub(crate) state: Option<PathBuf>,
    /// Simulate a condition: node:NODE=down (or drained, paused, up), resource:GROUP/NAME=failed,
    /// type:TYPE@NODE=broken, network:NETWORK=down or domain:NAME=down. Repeat the option for simultaneous
    /// conditions. With --file and no --state, they apply to a cluster in which everything is running as configured
    #[arg(long = "if", value_name = "CONDITION")]
    pub(crate) suppose: Vec<Hypothesis>,
    /// Evaluate rules and time windows at this time: 2026-11-22T14:00 (local time), 2026-11-22T14:00:00Z or now
    /// [default: the time of the cluster state, or else now]
    #[arg(long, value_name = "TIME")]
    pub(crate) at_time: Option<TimeArg>,
    /// Use the cluster state at an earlier plan from `steadfast plan --history`, such as n1:17. A number without a
    /// node refers to the connected node
    #[arg(long, value_name = "PLAN")]
    pub(crate) at: Option<PlanNumber>,
}

impl ScenarioOptions {
    /// Returns whether any of the options is set.
    pub(crate) fn is_any_set(&self) -> bool {
        self.file.is_some() || self.at.is_some() || self.at_time.is_some() || !self.suppose.is_empty()
    }
}

/// Identifies an earlier plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlanNumber {
    /// The node that made the plan; `None` for the connected node.
    pub(crate) node: Option<NodeName>,
    /// The plan's sequence number on that node.
    pub(crate) seq: u64,
}

impl FromStr for PlanNumber {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (node, seq) = text.rsplit_once(':').map_or((None, text), |(node, seq)| (Some(node), seq));
        let invalid = || "expected a plan number, such as 17 or n1:17".to_owned();
        let node = node.map(|node| node.parse().map_err(|_| invalid())).transpose()?;
        Ok(Self { node, seq: seq.parse().map_err(|_| invalid())? })
    }
}
