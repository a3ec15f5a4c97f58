//! The command line of the benchmarks.

use clap::{Parser, ValueEnum};
use std::fmt;
use std::path::PathBuf;

/// Measures the figures that Steadfast promises, and prints each beside its floor or target.
#[derive(Debug, Parser)]
#[command(name = "bench")]
pub(crate) struct Args {
    /// What to measure; without, everything but `timers`, which takes about fifteen minutes,
    /// and ten more where Pacemaker is installed
    #[arg(value_name = "FIGURE")]
    figures: Vec<FigureGroup>,
    /// Print one JSON document instead of a table
    #[arg(long)]
    pub(crate) json: bool,
    /// The binary to measure; without, the workspace's own is built and used
    #[arg(long, value_name = "FILE")]
    pub(crate) binary: Option<PathBuf>,
    /// Where the daemons keep their data; without, the build folder. What a disk is fast at depends
    /// on the disk: a folder in memory makes every fsync free
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// How often each of the figures is taken that clients notice
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) rounds: u8,
    /// For how many seconds `busy` and `timers` watch each cluster
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    pub(crate) watch: u64,
    /// Only make one plan, for so many nodes and groups, and tell the memory that it took
    #[arg(long, value_name = "NODES,GROUPS", hide = true)]
    pub(crate) memory_of_a_plan: Option<String>,
}

/// A group of figures that are measured together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum FigureGroup {
    /// The floor of this machine, and one writer's acknowledged writes
    Commit,
    /// Sixteen writers against one
    Writers,
    /// From the end of the leader to the next acknowledged write
    LeaderLoss,
    /// A thousand groups from one file, until all are online
    ManyGroups,
    /// The web console in Chromium: first page, live updates, 100 open pages, 700 groups on 8 nodes
    Console,
    /// Imports of Pacemaker's scheduler cases, from the folder that STEADFAST_PACEMAKER_CASES names
    Import,
    /// Three nodes beside programs that leave no processor, and no disk, for others
    Busy,
    /// Clusters of 3, 9, 18 and 60 nodes on this machine that have nothing to do
    Sizes,
    /// How short the timers of the profile `fast` may be before false alarms begin; only if it is named
    Timers,
    /// Memory and processor time of daemons that have nothing to do
    Idle,
    /// From nothing to the first answer, and to a quorum
    Start,
    /// `steadfast status` as a process
    Status,
    /// What a resource monitor costs, and how soon it notices
    Resources,
    /// Plans for thousands of resources, beside `crm_simulate` where that is installed
    Planner,
    /// A lost node, to its address answering from another
    NodeLost,
    /// A lost node, to a web server answering from another
    Services,
    /// A lost node with a watchdog, to what writes to shared storage running on another
    SharedStorage,
    /// What a confirmed fence adds to the time of its agent
    Fence,
    /// Whether an address ever has two owners
    TwoOwners,
    /// From nothing to all groups online
    AllOnline,
    /// The outage of a planned move
    Move,
    /// From a failure to a restart
    Restart,
    /// The outage while a daemon is restarted
    DaemonBack,
    /// Failovers when machines stand still for a second
    Stall,
    /// What a repair of all nodes does to a group that runs
    Repair,
    /// How soon a change of a component is known to all nodes, and what looking after them costs
    Components,
    /// Whether a million files written elsewhere make a false alarm
    Noise,
    /// What a program stands on: found out, looked at and read
    Closure,
    /// Reading all of /usr, beside AIDE where it is installed
    Verify,
    /// What the guard adds to a run of apt or dpkg
    Guard,
    /// When Pacemaker notices that a library on a standby got older, where it is installed
    PacemakerComponents,
    /// The outage of a switch from Pacemaker and from keepalived, and of the way back, where both are installed
    Switch,
}

impl FigureGroup {
    /// What stands above its figures.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Commit => "An acknowledged write, 3 nodes",
            Self::Writers => "Group commit",
            Self::LeaderLoss => "Loss of the leader",
            Self::ManyGroups => "Many groups at once",
            Self::Console => "The web console",
            Self::Import => "Imports from Pacemaker",
            Self::Busy => "A busy machine",
            Self::Sizes => "Clusters of several sizes",
            Self::Timers => "Shorter timers than those of the profile `fast`",
            Self::Idle => "An idle daemon",
            Self::Start => "Cold start of 3 nodes",
            Self::Status => "The command line",
            Self::Resources => "A resource monitor",
            Self::Planner => "The planner, nodes x resources",
            Self::Switch => "Switching from another cluster, and back",
            Self::Guard => "The guard of package managers",
            Self::NodeLost => "A lost node",
            Self::Services => "A lost web server",
            Self::SharedStorage => "A lost node, and shared storage",
            Self::Fence => "A lost node that is switched off",
            Self::TwoOwners => "Two owners",
            Self::AllOnline => "Everything off and on again",
            Self::Move => "A planned move",
            Self::Restart => "A failed resource",
            Self::DaemonBack => "A daemon killed, and back within the lease",
            Self::Repair => "A repair of all nodes",
            Self::Stall => "Machines that stand still for a second",
            Self::Components => "Components",
            Self::Noise => "Components, and a million files elsewhere",
            Self::Closure => "What a program stands on",
            Self::Verify => "Reading all of /usr",
            Self::PacemakerComponents => "Pacemaker, and a library that got older on a standby",
        }
    }
}

impl FigureGroup {
    /// Whether it is measured on the binary; else it is measured on what is in this program.
    pub(crate) fn needs_the_binary(self) -> bool {
        !matches!(self, Self::Planner | Self::PacemakerComponents | Self::Closure | Self::Verify)
    }

    /// Whether it is measured on whole hosts.
    pub(crate) fn needs_hosts(self) -> bool {
        self.is_noticed_by_clients() || matches!(self, Self::PacemakerComponents | Self::Guard | Self::Switch)
    }

    /// Whether it is what clients notice, asked for from a host beside the members.
    pub(crate) fn is_noticed_by_clients(self) -> bool {
        use FigureGroup::{
            AllOnline, DaemonBack, Fence, Move, NodeLost, Repair, Restart, Services, SharedStorage, Stall,
            TwoOwners,
        };
        matches!(
            self,
            NodeLost
                | Services
                | SharedStorage
                | Fence
                | TwoOwners
                | AllOnline
                | Move
                | Restart
                | DaemonBack
                | Stall
                | Repair
        )
    }
}

impl fmt::Display for FigureGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.to_possible_value();
        f.write_str(name.as_ref().map_or("figure", |name| name.get_name()))
    }
}

impl Args {
    /// What to measure, in an order that leaves quiet measurements alone.
    pub(crate) fn wanted(&self) -> Vec<FigureGroup> {
        let all = FigureGroup::value_variants();
        let is_usual = |one: &FigureGroup| self.figures.is_empty() && *one != FigureGroup::Timers;
        all.iter().copied().filter(|one| is_usual(one) || self.figures.contains(one)).collect()
    }
}
