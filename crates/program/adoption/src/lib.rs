//! Inspects running systemd services, and writes a commented group for them. `steadfast adopt` and the console use it.
//!
//! * `virtual_ip`: checks the group's address. `inspection`: asks systemd and the kernel. `proposal`: writes the text.

mod inspection;
mod proposal;
mod virtual_ip;

pub use virtual_ip::VirtualIp;

use model::GroupName;

/// Why no group can be proposed.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub struct AdoptionError {
    /// The step that failed.
    pub what: String,
    /// Its cause.
    pub why: String,
    /// The next command.
    pub next: String,
}

impl AdoptionError {
    fn new(what: String, why: impl std::fmt::Display, next: impl Into<String>) -> Self {
        Self { what, why: why.to_string(), next: next.into() }
    }
}

/// The wish for a replicated volume with the state of the services.
#[derive(Debug)]
pub struct VolumeRequest {
    pub size: model::desired::ByteSize,
    /// This node, if its name is known.
    pub source: Option<model::NodeName>,
}

/// Writes the group for these units of this machine, which start in the given order. It begins with an empty line, so that
/// it can be appended to a cluster configuration.
pub fn propose_group(
    units: &[String],
    address: VirtualIp,
    name: Option<&GroupName>,
    volume: Option<&VolumeRequest>,
) -> Result<String, AdoptionError> {
    let mut services: Vec<inspection::Service> = Vec::new();
    for unit in units {
        for service in inspection::inspect_unit(unit)? {
            if services.iter().all(|known| known.unit != service.unit) {
                services.push(service);
            }
        }
    }
    address.check_against_node()?;
    if volume.is_some() && services.iter().all(|service| service.state_dirs.is_empty()) {
        let next = "omit --volume, and add a `replicated-volume` for the data directory yourself";
        return Err(AdoptionError::new("cannot propose a volume".to_owned(), "no state was found", next));
    }
    Ok(proposal::render_group(name, address, &services, volume))
}
