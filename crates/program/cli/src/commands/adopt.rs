//! `steadfast adopt`: inspects running services, and prints a group for them.

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use adoption::{AdoptionError, VirtualIp, VolumeRequest};
use model::GroupName;

/// Print a group for services that run on this machine
///
/// Inspects the running systemd services, and prints a commented group with a virtual IP, the services, a health check
/// for each, their configuration files and the choices for their state. Review it, add it to the cluster configuration,
/// and run `steadfast apply`. The command needs root but no cluster, and changes nothing.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Running services, in the order in which they start
    #[arg(value_name = "UNIT", required = true)]
    units: Vec<String>,
    /// Virtual IP with its prefix length, such as 10.0.0.100/24
    #[arg(long, value_name = "ADDRESS")]
    address: VirtualIp,
    /// Group name [default: the name of the last unit]
    #[arg(long, value_name = "GROUP")]
    name: Option<GroupName>,
    /// Put the state on a replicated volume of this size, such as 10GiB
    #[arg(long, value_name = "SIZE")]
    volume: Option<model::desired::ByteSize>,
}

pub(crate) async fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if !context.is_local() {
        let error = CliError::usage("`adopt` inspects only the machine on which it runs");
        return Err(error.next("run it on the node with the service, without --server"));
    }
    let mut volume = args.volume.map(|size| VolumeRequest { size, source: None });
    // Without a daemon, `apply` asks for the source if it needs one.
    if let Some(volume) = &mut volume
        && let Ok(status) = context.client()?.status().await
    {
        volume.source = status.node.parse().ok();
    }
    let group = adoption::propose_group(&args.units, args.address, args.name.as_ref(), volume.as_ref())
        .map_err(|AdoptionError { what, why, next }| CliError::new(what).because(why).next(next))?;
    context.out.data(&group)?;
    Ok(Exit::Done)
}
