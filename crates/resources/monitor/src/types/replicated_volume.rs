//! `replicated-volume`: a file system on a DRBD resource that the cluster sets up. `docs/design/volumes.md` has the
//! protocol.
//!
//! * [`mount`] is the resource in the service's group, and [`cover`] protects the directories below its mounts.
//! * [`replica`] is the resource in the derived group: its start, promotion, demotion and stop.
//! * [`upkeep`] runs beside it, and sets up, connects, repairs, grows and verifies the replica.
//! * [`observation`] reads the state on which both decide, and [`report`] describes it to the daemon.
//! * [`device`] has the commands for DRBD, [`link`] the endpoints of its connection, and [`link_pause`] its backoff.

mod cover;
mod device;
mod link;
mod link_history;
mod link_pause;
mod mount;
mod observation;
mod probe_write;
mod replica;
mod report;
mod upkeep;

pub(super) use mount::ReplicatedVolume;
pub(super) use replica::VolumeReplica;

use model::desired::VolumeSettings;
use resource_api::{Failure, Instance, Outcome};
use std::io;

fn parse_settings(instance: &Instance) -> Result<VolumeSettings, Outcome> {
    VolumeSettings::parse(&instance.parameters)
        .map_err(|it| super::params::invalid_parameter(&it.parameter, &it.message))
}

fn to_outcome(result: io::Result<Outcome>) -> Outcome {
    result.unwrap_or_else(|error| Outcome::failed(Failure::Generic, error.to_string()))
}
