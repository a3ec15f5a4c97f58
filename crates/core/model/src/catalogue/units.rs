//! The entries of systemd units, by unit type.

use super::facts::{Confinement, DrillSupport, GateScope, Layer, TypeFacts};

/// The systemd unit types that have no processes.
const UNIT_TYPES_WITHOUT_PROCESSES: [&str; 9] =
    ["automount", "mount", "path", "scope", "slice", "socket", "swap", "target", "timer"];

const UNIT: TypeFacts = TypeFacts {
    confinement: Confinement::DependsOnUnit,
    is_service: true,
    ignores_drills: true,
    ..TypeFacts::UNKNOWN
};
const MOUNT: TypeFacts = TypeFacts { layer: Layer::FileSystem, ignores_drills: false, ..UNIT };
const SERVICE: TypeFacts = TypeFacts { gate: GateScope::Unit, drill: DrillSupport::Started, ..UNIT };

/// A name without a known suffix is that of a service.
pub(super) fn facts(unit: &str) -> &'static TypeFacts {
    match unit.rsplit_once('.') {
        Some((_, "mount")) => &MOUNT,
        Some((_, suffix)) if UNIT_TYPES_WITHOUT_PROCESSES.contains(&suffix) => &UNIT,
        _ => &SERVICE,
    }
}
