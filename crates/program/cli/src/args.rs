//! The top-level command tree, and the reporting of usage errors.

use crate::commands::{
    apply, attribute, baseline, bundle, check, cluster, completion, component, credential, demo, doctor,
    events, explain, files, group, guard, import, init, join, maintenance, man, node, notify, plan, preview,
    quorum, repair, resource, rollout, secret, session, status, token, types, volume,
};
use crate::exit::Exit;
use crate::settings::Global;
use clap::{Parser, Subcommand};

/// Failover cluster server for Linux.
///
/// Steadfast keeps each service running on exactly one healthy node and explains every placement decision.
/// Commands connect to the local daemon or, with --server, to any node of a cluster.
#[derive(Debug, Parser)]
#[command(name = "steadfast", version, arg_required_else_help = true, after_help = exit_codes_help())]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the node daemon in the foreground
    ///
    /// Start the daemon before `steadfast init` or `steadfast join`, even if the node does not belong to a cluster
    /// yet. The daemon takes its settings only from the node configuration (--config). SIGTERM shuts it down
    /// gracefully. When started by systemd, it sends a readiness notification.
    Run,
    /// Run a witness, the tiebreaker for two-node clusters, on a third machine
    #[command(subcommand)]
    Witness(WitnessCommand),
    Init(init::Args),
    Join(join::Args),
    /// Create and list join tokens
    #[command(subcommand)]
    Token(token::Command),
    Status(status::Args),
    /// Print a sign-in link for the web console of this node
    ///
    /// The link can be used once and expires after two minutes. The browser shows a certificate warning because the
    /// certificate is issued by the cluster CA; compare the fingerprint before you accept it. If the node's port is
    /// unreachable, forward the local socket with `ssh -L 7480:/run/steadfast/steadfast.sock root@NODE` and open
    /// http://localhost:7480/console/
    Console(crate::commands::Format),
    Apply(apply::Args),
    /// List, compare and roll back the versions of the cluster configuration
    #[command(subcommand)]
    Config(crate::commands::config::Command),
    /// Print the cluster configuration exactly as it was last applied
    Export,
    Import(import::Args),
    Adopt(crate::commands::adopt::Args),
    /// Stop or start all groups, or upgrade or update all nodes
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Configure the tiebreaker, or force quorum after a permanent loss of the majority
    #[command(subcommand)]
    Quorum(quorum::Command),
    Backup(crate::commands::backup::Args),
    Restore(crate::commands::restore::Args),
    /// List, drain, pause, resume, fence and evict nodes
    #[command(subcommand)]
    Node(node::Command),
    /// List, show, move, start and stop groups
    #[command(subcommand)]
    Group(group::Command),
    /// List, show, fail, clear and restart resources
    #[command(subcommand)]
    Resource(resource::Command),
    Maintenance(maintenance::Args),
    Drill(crate::commands::drill::Args),
    /// List, set and remove cluster and node attributes
    #[command(subcommand)]
    Attribute(attribute::Command),
    /// Set, list and remove secrets for the cluster configuration
    #[command(subcommand)]
    Secret(secret::Command),
    /// Publish the configuration files and certificates of a group to all nodes
    #[command(subcommand)]
    Files(files::Command),
    /// Send test notifications
    #[command(subcommand)]
    Notify(notify::Command),
    /// List, show and test resource types
    #[command(subcommand)]
    Type(types::Command),
    /// List the files that resources depend on, and compare them with the baseline
    #[command(subcommand)]
    Component(component::Command),
    /// Capture, raise, roll back and sign the baseline of validated components
    #[command(subcommand)]
    Baseline(baseline::Command),
    /// Build, inspect, verify and install signed bundles of files and packages
    #[command(subcommand)]
    Bundle(bundle::Command),
    Repair(repair::Args),
    /// Start, monitor, pause, resume or abort a rollout
    #[command(subcommand)]
    Rollout(rollout::Command),
    /// Manage the package guard, which blocks downgrades of components on this node
    #[command(subcommand)]
    Guard(guard::Command),
    Plan(plan::Args),
    Preview(preview::Args),
    Check(check::Args),
    History(crate::commands::history::Args),
    Events(events::Args),
    Logs(crate::commands::logs::Args),
    Report(crate::commands::report::Args),
    Explain(explain::Args),
    Doctor(doctor::Args),
    /// Create, list and revoke credentials for remote access
    #[command(subcommand)]
    Credential(credential::Command),
    /// List and end web console sessions
    #[command(subcommand)]
    Session(session::Command),
    /// List, export and delete the replicas of volumes on this machine
    #[command(subcommand)]
    Volume(volume::Command),
    /// Handlers that DRBD calls (see docs/drbd.md)
    #[command(subcommand, hide = true)]
    Drbd(crate::commands::drbd::DrbdHandler),
    Completion(completion::Args),
    Man(man::Args),
    Demo(demo::DemoArgs),
    /// Run the resource monitor (internal; started by the daemon)
    #[command(hide = true)]
    Monitor,
    /// Keep the nftables table open while the daemon is not running (internal; started by the daemon)
    #[command(hide = true)]
    GateKeeper(GateKeeperArgs),
    /// Record the files that a process tree reads (internal; started by `type test --record`)
    #[command(hide = true)]
    Trace(TraceArgs),
}

/// The `witness` subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum WitnessCommand {
    /// Run the witness in the foreground
    ///
    /// A witness votes but runs no resources, so that a two-node cluster survives the loss of either node. It needs
    /// no privileges and can serve several clusters. Its configuration, /etc/steadfast/witness.toml or else
    /// steadfast.toml, has the same format as a node configuration. Run `steadfast join` on this machine to add the
    /// witness to a cluster, and `steadfast status` to list the clusters in which it votes. If the machine is also a
    /// node, add `--config /etc/steadfast/witness.toml` to both commands.
    Run,
}

/// The arguments of `trace`.
#[derive(Debug, clap::Args)]
pub(crate) struct TraceArgs {
    /// ID of the process whose children are traced
    pub(crate) process: u32,
}

/// The arguments of `gate-keeper`.
#[derive(Debug, clap::Args)]
pub(crate) struct GateKeeperArgs {
    /// Socket on which the gate keeper hands over the table that it holds
    pub(crate) socket: std::path::PathBuf,
}

fn exit_codes_help() -> String {
    let codes = Exit::MEANINGS.map(|(exit, meaning)| format!("{} {meaning}", exit.code()));
    format!("Exit codes: {}.", codes.join(", "))
}

/// Prints the help, the version or a usage error, and returns the exit code.
pub(crate) fn print_usage(error: &clap::Error) -> Exit {
    // clap selects the stream and detects a terminal. A write error is ignored, because the exit code
    // still reports the outcome.
    let _ = error.print();
    if error.use_stderr() { Exit::Usage } else { Exit::Done }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn command_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    /// Lists the visible commands that have no subcommands and no `--json`.
    fn commands_without_json(command: &clap::Command, path: &str) -> Vec<String> {
        if !command.has_subcommands() {
            let has_json = command.get_arguments().any(|arg| arg.get_long() == Some("json"));
            return if has_json { Vec::new() } else { vec![path.trim().to_owned()] };
        }
        let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        visible.flat_map(|sub| commands_without_json(sub, &format!("{path} {}", sub.get_name()))).collect()
    }

    #[test]
    fn every_changing_command_has_json() {
        let servers = ["run", "witness run", "demo"];
        let read_only = ["adopt", "export", "bundle verify", "guard check", "completion", "man"];
        let mut missing = commands_without_json(&Cli::command(), "");
        missing.retain(|path| !servers.contains(&path.as_str()) && !read_only.contains(&path.as_str()));
        assert!(missing.is_empty(), "flatten `Format` into the arguments of {missing:?}");
    }

    #[test]
    fn mistyped_command_suggests_closest_match() {
        let error = Cli::try_parse_from(["steadfast", "statsu"]).unwrap_err();
        assert!(error.to_string().contains("'status'"), "{error}");
        assert_eq!(error.exit_code(), 2);
    }

    #[test]
    fn baseline_file_cannot_be_combined_with_a_dry_run_that_would_install_it() {
        let error =
            Cli::try_parse_from("steadfast baseline raise --file f --dry-run".split(' ')).unwrap_err();
        assert_eq!(error.kind(), clap::error::ErrorKind::ArgumentConflict);
    }

    #[test]
    fn global_options_are_accepted_before_and_after_command() {
        for line in ["steadfast --socket /s status", "steadfast status --socket /s"] {
            let cli = Cli::try_parse_from(line.split(' ')).unwrap();
            assert_eq!(cli.global.socket.unwrap().to_str(), Some("/s"));
        }
        let both = ["steadfast", "--socket", "/s", "--server", "10.0.0.1", "status"];
        assert!(Cli::try_parse_from(both).is_err());
    }
}
