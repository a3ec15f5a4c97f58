//! `steadfast maintenance`: turns maintenance mode on or off.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use clap::ValueEnum;
use model::GroupName;

/// Turn maintenance mode on or off for the cluster or a group
///
/// In maintenance mode, resources are still monitored, but nothing is started, stopped, moved or failed over.
/// Maintenance mode stays on until it is turned off.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Whether to turn maintenance mode on or off
    #[arg(value_enum, value_name = "on|off")]
    switch: Switch,
    /// Apply to this group only [default: the whole cluster]
    #[arg(value_name = "GROUP")]
    group: Option<GroupName>,
    #[command(flatten)]
    format: Format,
}

/// The requested state of maintenance mode.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Switch {
    /// Enter maintenance mode
    On,
    /// Leave maintenance mode and resume normal operation
    Off,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (client, request) =
        (context.client()?, api::MaintenanceRequest { on: matches!(args.switch, Switch::On) });
    let done = match &args.group {
        Some(group) => client.set_group_maintenance(group, &request).await?,
        None => client.set_cluster_maintenance(&request).await?,
    };
    args.format.print_change(&done, context.out)?;
    Ok(Exit::Done)
}
