//! Decides whether a running service escapes its gate.

use super::{Origin, ServiceKind};
use model::stored::GateHole;
use std::time::Duration;

/// How long a new run must go without a packet socket before that of an earlier run is forgotten.
const PACKET_SOCKET_DELAY: Duration = Duration::from_secs(10);

/// The result of one scan of a service's cgroup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CgroupContent {
    NoProcess,
    /// Processes whose traffic passes the gate.
    GatedProcesses,
    PacketSocket,
}

/// The evidence about one run of a service.
#[derive(Debug, Clone, Copy)]
pub struct HoleWatch {
    kind: ServiceKind,
    origin: Origin,
    /// A program that has opened one may do so again at any time.
    has_had_packet_socket: bool,
}

impl HoleWatch {
    pub fn new(kind: ServiceKind, origin: Origin) -> Self {
        Self { kind, origin, has_had_packet_socket: false }
    }

    /// The hole after a scan at this `age` of the run. `known` is the hole before it, possibly from an earlier run.
    pub fn judge_scan(
        &mut self,
        age: Duration,
        content: CgroupContent,
        known: Option<GateHole>,
    ) -> Option<GateHole> {
        self.has_had_packet_socket |= content == CgroupContent::PacketSocket;
        let is_unsettled = self.origin == Origin::Inherited || age < PACKET_SOCKET_DELAY;
        if self.has_had_packet_socket || known == Some(GateHole::PacketSocket) && is_unsettled {
            return Some(GateHole::PacketSocket);
        }
        // Many agents have no process at all.
        let is_database = self.kind == ServiceKind::DatabaseAgent;
        match self.origin {
            _ if !self.kind.is_agent() || content != CgroupContent::NoProcess => None,
            Origin::Adopted => Some(GateHole::Adopted),
            Origin::Inherited => known.or(is_database.then_some(GateHole::Adopted)),
            Origin::Started(_) => is_database.then_some(GateHole::ServerOutside),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CgroupContent::{GatedProcesses, NoProcess, PacketSocket};
    use super::*;

    const STARTED: Origin = Origin::Started(1);

    #[test]
    fn packet_socket_is_remembered_until_a_new_run_has_gone_without_one() {
        let (hole, late) = (Some(GateHole::PacketSocket), PACKET_SOCKET_DELAY);
        let mut first = HoleWatch::new(ServiceKind::Unit, STARTED);
        assert_eq!(first.judge_scan(Duration::ZERO, PacketSocket, None), hole);
        assert_eq!(first.judge_scan(late, GatedProcesses, hole), hole);
        let mut inherited = HoleWatch::new(ServiceKind::Unit, Origin::Inherited);
        assert_eq!(inherited.judge_scan(late, GatedProcesses, hole), hole);
        let mut second = HoleWatch::new(ServiceKind::Unit, Origin::Started(2));
        assert_eq!(second.judge_scan(Duration::ZERO, GatedProcesses, hole), hole);
        assert_eq!(second.judge_scan(late, GatedProcesses, hole), None);
    }

    #[test]
    fn agent_without_processes_has_a_hole_if_it_was_adopted_or_runs_a_database() {
        let adopted = Some(GateHole::Adopted);
        for (kind, origin, content, known, expected) in [
            (ServiceKind::Agent, Origin::Adopted, NoProcess, None, adopted),
            (ServiceKind::Agent, Origin::Inherited, NoProcess, adopted, adopted),
            (ServiceKind::Agent, Origin::Inherited, NoProcess, None, None),
            (ServiceKind::DatabaseAgent, Origin::Inherited, NoProcess, None, adopted),
            (ServiceKind::Agent, STARTED, NoProcess, adopted, None),
            (ServiceKind::DatabaseAgent, STARTED, NoProcess, adopted, Some(GateHole::ServerOutside)),
            (ServiceKind::DatabaseAgent, STARTED, GatedProcesses, adopted, None),
            (ServiceKind::Unit, Origin::Adopted, NoProcess, None, None),
        ] {
            let found = HoleWatch::new(kind, origin).judge_scan(Duration::ZERO, content, known);
            assert_eq!(found, expected, "{kind:?} {origin:?} {content:?}");
        }
    }
}
