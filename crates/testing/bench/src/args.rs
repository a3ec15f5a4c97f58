//! Command-line arguments of the benchmarks.

use clap::{Parser, ValueEnum};
use std::fmt;
use std::path::PathBuf;

/// The words that `--only` accepts.
const CASES: [&str; 12] = [
    "default",
    "fast",
    "dedicated",
    "cpu",
    "disk",
    "steadfast",
    "keepalived",
    "keepalived-default",
    "keepalived-tuned",
    "pacemaker",
    "pacemaker-default",
    "pacemaker-tuned",
];

/// Runs the Steadfast benchmarks and prints each result with its target.
#[derive(Debug, Parser)]
#[command(name = "bench")]
pub(crate) struct Args {
    /// Benchmarks to run. Default: all; this takes about 20 minutes,
    /// or 35 if Pacemaker is installed
    #[arg(value_name = "FIGURE")]
    figures: Vec<FigureGroup>,
    /// Print one JSON document instead of a table
    #[arg(long)]
    pub(crate) json: bool,
    /// Binary to measure. Default: build and use the workspace's binary
    #[arg(long, value_name = "FILE")]
    pub(crate) binary: Option<PathBuf>,
    /// Data directory of the daemons. Default: the build directory. Results depend on the disk:
    /// fsync costs nothing on an in-memory file system
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Number of rounds for each failover benchmark
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) rounds: u8,
    /// Time in seconds for which `busy` observes each cluster
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    pub(crate) watch: u64,
    /// Measure only these cases: profiles of `node-lost` and `busy`, loads of `busy`, products or rows of `peers`,
    /// `default`, `fast` or `keepalived` of `pair`, `cpu` of `drill` and `observation`, and `steadfast` of `postgresql`
    #[arg(long, value_name = "CASE", value_delimiter = ',', value_parser = CASES)]
    pub(crate) only: Vec<String>,
    /// Compute one plan for this number of nodes and groups, and print its memory usage
    #[arg(long, value_name = "NODES,GROUPS", hide = true)]
    pub(crate) memory_of_a_plan: Option<String>,
}

/// A benchmark: a group of figures that are measured together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum FigureGroup {
    /// Commit latency of one writer, compared with the lower bound of this machine
    Commit,
    /// Throughput of 16 concurrent writers, compared with one
    Writers,
    /// Time from killing the leader to the next acknowledged write
    LeaderLoss,
    /// Start, idle cost and takeover of up to 10,000 groups
    ManyGroups,
    /// The web console in Chromium: first page, live updates, 100 open pages, 700 groups on 8 nodes
    Console,
    /// Import of Pacemaker's scheduler test cases from the directory in STEADFAST_PACEMAKER_CASES
    Import,
    /// Stability of three nodes under CPU and disk saturation
    Busy,
    /// Formation, idle cost and takeover of clusters of up to 64 nodes on this machine
    Sizes,
    /// Memory and CPU usage of idle daemons
    Idle,
    /// Time from a cold start to the first response and to quorum
    Start,
    /// Run time of `steadfast status`
    Status,
    /// Overhead and failure detection latency of the resource monitor
    Resources,
    /// Planning time for thousands of resources, compared with `crm_simulate` if installed
    Planner,
    /// Failover time of a virtual IP after a node failure
    NodeLost,
    /// Takeover, planned move, idle CPU and memory beside keepalived and Pacemaker, in one table
    Peers,
    /// Outage history: agreement with a client, and response times with 1,000 groups and a full history
    History,
    /// Failover time of a web server after a node failure
    Services,
    /// Drills: the time to detect a broken standby, their cost, and their effect on a takeover
    Drill,
    /// Observation: the time to report 20 broken groups, and the cost for a saturated HAProxy
    Observation,
    /// The time to publish the files of a group on three nodes
    Publish,
    /// Failover time of a container after a node failure; requires Podman
    Container,
    /// Failover time of a group on shared storage after the failure of a node with a watchdog
    SharedStorage,
    /// Time from a power loss until a reserved disk is taken over; requires user-mode Linux and open-iscsi
    Reservation,
    /// Takeover and synced writes of a replicated volume, beside Pacemaker; requires user-mode Linux and drbd-utils
    Volume,
    /// Fencing overhead, excluding the run time of the fence agent
    Fence,
    /// Check that a virtual IP never has two owners
    TwoOwners,
    /// Time from a cold start until all groups are online
    AllOnline,
    /// Outage during a planned move
    Move,
    /// Time from a takeover until 10,000 waiting TCP clients are reset
    Tickle,
    /// Outage of a routed address, compared with an address on one segment; requires BIRD and FRR
    Routed,
    /// Time from a resource failure to its restart
    Restart,
    /// Outage during a daemon restart
    DaemonBack,
    /// Failovers caused by one-second stalls
    Stall,
    /// Interruptions of a running group while 9,999 groups are added
    LargeEdit,
    /// Outage of a running group during a repair of all nodes
    Repair,
    /// Detection latency of component changes, and the CPU cost of monitoring them
    Components,
    /// False alarms while a million unrelated files are written
    Noise,
    /// Time to resolve, stat and hash the dependencies of a program
    Closure,
    /// Cost of hashing all of /usr, compared with AIDE if installed
    Verify,
    /// Overhead of the guard in apt, dpkg, rpm and dnf
    Guard,
    /// Time until Pacemaker detects a downgraded library on a standby; requires Pacemaker
    PacemakerComponents,
    /// Outage during migration from Pacemaker and keepalived, and during rollback; requires both
    Switch,
    /// Faults of two nodes without a tiebreaker, compared with keepalived; requires keepalived
    Pair,
    /// Write outages of a PostgreSQL database, compared with Patroni; requires Patroni and etcd
    Postgresql,
    /// Throughput of a PostgreSQL database, compared with replication without a cluster manager
    PostgresqlThroughput,
}

impl FigureGroup {
    /// Returns the heading that is printed above the results.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Commit => "Commit latency, 3 nodes",
            Self::Writers => "Group commit",
            Self::LeaderLoss => "Leader failure",
            Self::ManyGroups => "Many groups",
            Self::Console => "Web console",
            Self::Import => "Import from Pacemaker",
            Self::Busy => "CPU and disk saturation",
            Self::Sizes => "Cluster sizes",
            Self::Peers => "Steadfast, keepalived and Pacemaker: three hosts and one virtual IP",
            Self::Idle => "Idle daemon",
            Self::Start => "Cold start of 3 nodes",
            Self::Status => "Command-line latency",
            Self::Resources => "Resource monitor",
            Self::Planner => "Planner, nodes x resources",
            Self::Pair => "Two nodes without a tiebreaker",
            Self::Switch => "Migration from another cluster manager, and rollback",
            Self::Postgresql => "PostgreSQL write outages, two nodes and a witness",
            Self::PostgresqlThroughput => "PostgreSQL throughput",
            Self::Guard => "Package manager guard",
            Self::NodeLost => "Virtual IP failover",
            Self::History => "Outage history",
            Self::Services => "Web server failover",
            Self::Drill => "Drills",
            Self::Observation => "Observation",
            Self::Publish => "Publishing files",
            Self::Container => "Container failover",
            Self::Reservation => "Failover with a reserved disk",
            Self::Volume => "A replicated volume",
            Self::SharedStorage => "Failover with shared storage",
            Self::Fence => "Failover with fencing",
            Self::TwoOwners => "Split brain",
            Self::AllOnline => "Recovery from a total power failure",
            Self::Move => "Planned move",
            Self::Tickle => "Reset of waiting clients",
            Self::Routed => "Routed addresses",
            Self::Restart => "Resource restart",
            Self::DaemonBack => "Daemon restart within the lease",
            Self::Repair => "Repair of all nodes",
            Self::Stall => "One-second stalls",
            Self::LargeEdit => "A running group during a large edit",
            Self::Components => "Components",
            Self::Noise => "Components under unrelated file activity",
            Self::Closure => "Dependencies of a program",
            Self::Verify => "Hashing all of /usr",
            Self::PacemakerComponents => "Pacemaker with a downgraded library on a standby",
        }
    }
}

impl FigureGroup {
    /// Whether the benchmark runs the `steadfast` binary.
    pub(crate) fn needs_binary(self) -> bool {
        !matches!(self, Self::Planner | Self::PacemakerComponents | Self::Closure | Self::Verify)
    }

    /// Whether the benchmark needs lab hosts.
    pub(crate) fn needs_hosts(self) -> bool {
        self.is_noticed_by_clients()
            || matches!(
                self,
                Self::History
                    | Self::Busy
                    | Self::LargeEdit
                    | Self::Peers
                    | Self::PacemakerComponents
                    | Self::Tickle
                    | Self::Routed
                    | Self::Guard
                    | Self::Container
                    | Self::Drill
                    | Self::Observation
                    | Self::Publish
                    | Self::Reservation
                    | Self::Switch
                    | Self::Pair
                    | Self::Postgresql
                    | Self::PostgresqlThroughput
            )
    }

    /// Whether the benchmark measures outages from a separate client host.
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
    /// Returns the selected benchmarks, in an order that does not disturb those that need an idle machine.
    pub(crate) fn selected(&self) -> Vec<FigureGroup> {
        let all = FigureGroup::value_variants();
        all.iter().copied().filter(|group| self.figures.is_empty() || self.figures.contains(group)).collect()
    }
}
