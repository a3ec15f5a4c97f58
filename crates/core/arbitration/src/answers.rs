//! The answers to the probes for one virtual IP, and whether they can be trusted.

use crate::peers::Peer;
use crate::{Mac, PROOF_PERIOD, ROUTINE_PROBE_INTERVAL, Timing};
use model::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Bounds the memory that hosts on the link can occupy. The oldest answer is dropped.
const ANSWERS_MAX: usize = 16;

/// The interval at which an owner looks for a second one whose advertisements are blocked.
const CONFLICT_PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// The reason why the answers for an address do not show whether its owner is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Doubt {
    /// The owner serves, and nothing answers.
    NoAnswer,
    /// A host that is not the owner answers.
    OtherHost(Mac),
    /// The answers have the owner's MAC address, but the probes do not reach the owner.
    Proxy,
}

/// The purpose of the probes, which determines their interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A standby verifies that it hears the owner.
    Proof,
    /// An owner misses a peer.
    Conflict,
    /// A standby misses a peer.
    Takeover,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Answers {
    /// The arrival of the latest answer from each MAC address.
    latest: BTreeMap<Mac, Moment>,
    latest_probe: Option<Moment>,
    /// The beginning of the current series of probes for a takeover.
    takeover_probes_since: Option<Moment>,
    /// The owner that has served since this time, which is the beginning of the current proof.
    proof: Option<(NodeId, Moment)>,
    /// The result of the last proof that was completed.
    doubt: Option<Doubt>,
}

impl Answers {
    pub(crate) fn record_answer(&mut self, now: Moment, mac: Mac) {
        self.latest.insert(mac, now);
        if self.latest.len() > ANSWERS_MAX
            && let Some((&oldest, _)) = self.latest.iter().min_by_key(|(_, at)| **at)
        {
            self.latest.remove(&oldest);
        }
    }

    /// Returns whether to send a probe now.
    pub(crate) fn take_due_probe(&mut self, now: Moment, timing: Timing, purpose: Option<Purpose>) -> bool {
        self.takeover_probes_since =
            (purpose == Some(Purpose::Takeover)).then(|| self.takeover_probes_since.unwrap_or(now));
        let pause = match purpose {
            None => return false,
            Some(Purpose::Proof) => ROUTINE_PROBE_INTERVAL,
            Some(Purpose::Conflict) => CONFLICT_PROBE_INTERVAL,
            Some(Purpose::Takeover) => timing.interval / 2,
        };
        let is_due = self.latest_probe.is_none_or(|at| now.since(at) >= pause);
        if is_due {
            self.latest_probe = Some(now);
        }
        is_due
    }

    /// Whether a host that has the address would have answered by now.
    pub(crate) fn is_probed(&self, now: Moment, timing: Timing) -> bool {
        self.takeover_probes_since.is_some_and(|since| now.since(since) >= timing.probe_timeout())
    }

    /// The answers with their arrival times. A proxy would keep answering for a dead owner, so its answers are omitted.
    pub(crate) fn list_credible(&self) -> impl Iterator<Item = (Mac, Moment)> {
        self.latest.iter().filter(|_| self.doubt != Some(Doubt::Proxy)).map(|(mac, at)| (*mac, *at))
    }

    /// The result of the last proof, while another node serves.
    pub(crate) fn current_doubt(&self) -> Option<Doubt> {
        self.proof.and(self.doubt)
    }

    /// Compares the answers with the advertisements of `owner`, which serves the address now.
    pub(crate) fn advance_proof(
        &mut self,
        now: Moment,
        me: NodeId,
        owner: Option<&Peer>,
        virtual_mac: Option<Mac>,
    ) {
        let Some(owner) = owner.map(|peer| &peer.latest) else {
            self.proof = None;
            return;
        };
        self.proof.take_if(|(node, _)| *node != owner.node);
        let (_, since) = *self.proof.get_or_insert((owner.node, now));
        if now.since(since) < PROOF_PERIOD {
            return;
        }
        // A packet of the previous owner may have been in flight when the proof began.
        let recent = || {
            self.latest.iter().filter(|(_, at)| at.since(since) > ROUTINE_PROBE_INTERVAL).map(|(mac, _)| *mac)
        };
        let is_owners = |mac: &Mac| owner.macs.contains(mac) || virtual_mac == Some(*mac);
        self.doubt = match (recent().any(|mac| is_owners(&mac)), recent().find(|mac| !is_owners(mac))) {
            (true, _) if !owner.probed_by.contains(&me) => Some(Doubt::Proxy),
            (_, Some(other)) => Some(Doubt::OtherHost(other)),
            (true, None) => None,
            (false, None) => Some(Doubt::NoAnswer),
        };
        self.proof = Some((owner.node, now));
    }
}
