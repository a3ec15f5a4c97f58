//! The operations of resources: their random durations and failures, and their effects on the assets.

use super::asset::{Asset, Kind};
use super::monitor::Call;
use super::statistics::Situation;
use crate::tests::cluster::world::World;
use resource_api::{CallVerdict, Failure, Outcome, ResourceId, Role, Verb};

/// The reason with which the start of a program fails on a host on which it is broken.
pub(super) const BROKEN_REASON: &str = "the program is broken on this host";

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) call: Call,
    /// The asset that the resource was configured for when the operation began.
    pub(super) asset: Asset,
    pub(super) ends_us: u64,
    /// The predetermined failure, if any.
    pub(super) failure: Option<Outcome>,
}

impl World {
    pub(super) fn begin_operation(
        &mut self,
        node: usize,
        id: &ResourceId,
        asset: Asset,
        call: Call,
    ) -> Operation {
        let timeout_us = u64::try_from(call.timeout.as_micros()).unwrap();
        let is_present = self.kernel(node).find(id, asset).is_some();
        let (takes_us, failure) = match call.verb {
            Verb::Online if !is_present => self.begin_start(node, id, asset, timeout_us),
            Verb::Offline if is_present => {
                self.draw_result(node, timeout_us, (Situation::SlowStop, Situation::FailedStop))
            }
            Verb::Terminate if is_present => {
                let is_unkillable = self.draw(self.swarm.features.failure_per_mille);
                self.kernel(node).find(id, asset).unwrap().is_unkillable |= is_unkillable;
                (self.rng.within(5_000, 50_000), None)
            }
            Verb::Probe if self.draw(self.swarm.features.slow_per_mille) => {
                self.swarm.statistics.count(Situation::SlowProbe);
                let takes_us = self.rng.within(30_000, 800_000);
                self.extend_disturbance(self.now_us + takes_us);
                (takes_us, None)
            }
            Verb::Probe if is_present && self.draw(self.swarm.features.failure_per_mille) => {
                self.swarm.statistics.count(Situation::FailedProbe);
                (self.rng.within(500, 30_000), Some(Outcome::failed(Failure::Generic, "the probe fails")))
            }
            Verb::Promote | Verb::Demote
                if asset.kind == Kind::Promotable && self.draw(self.swarm.features.failure_per_mille) =>
            {
                self.swarm.statistics.count(Situation::FailedRoleChange);
                (self.rng.within(500, 30_000), Some(Outcome::failed(Failure::Generic, "the agent fails")))
            }
            // The supervision loop ends the operation once the cluster database has accepted the promotion.
            Verb::Promote if asset.kind == Kind::Replicated => {
                (timeout_us, Some(Outcome::failed(Failure::Generic, "the promotion was not accepted")))
            }
            _ => (self.rng.within(500, 30_000), None),
        };
        Operation { call, asset, ends_us: self.now_us + takes_us, failure }
    }

    fn begin_start(
        &mut self,
        node: usize,
        id: &ResourceId,
        asset: Asset,
        timeout_us: u64,
    ) -> (u64, Option<Outcome>) {
        let rejection = if self.swarm.broken == Some((self.swarm.nodes[node].host, asset)) {
            Some(BROKEN_REASON)
        } else {
            (asset.kind.has_data() && self.kernel(node).activation(asset).is_some())
                .then_some("the data directory is locked")
        };
        if let Some(reason) = rejection {
            return (self.rng.within(5_000, 50_000), Some(Outcome::failed(Failure::Generic, reason)));
        }
        let (takes_us, failure) =
            self.draw_result(node, timeout_us, (Situation::SlowStart, Situation::FailedStart));
        self.activate(node, id, asset, failure.is_none().then_some(self.now_us + takes_us));
        (takes_us, failure)
    }

    /// Returns `true` with this probability during the fault phase, and `false` otherwise.
    pub(super) fn draw(&mut self, per_mille: u64) -> bool {
        self.now_us < self.healed_us && self.rng.per_mille(per_mille)
    }

    /// Draws the duration and the result of a start or a stop.
    fn draw_result(
        &mut self,
        node: usize,
        timeout_us: u64,
        (slow, failed): (Situation, Situation),
    ) -> (u64, Option<Outcome>) {
        let (takes_us, failure) = if self.draw(self.swarm.features.failure_per_mille) {
            self.swarm.statistics.count(failed);
            match self.rng.per_mille(300) {
                true => (timeout_us, Some(Outcome::failed(Failure::TimedOut, "it hangs"))),
                false => {
                    (self.rng.within(5_000, 400_000), Some(Outcome::failed(Failure::Generic, "it fails")))
                }
            }
        } else if self.draw(self.swarm.features.slow_per_mille) {
            self.swarm.statistics.count(slow);
            let takes_us = self.rng.within(400_000, timeout_us - 500_000);
            self.maybe_overlap(node, takes_us);
            (takes_us, None)
        } else {
            return (self.rng.within(3_000, 200_000), None);
        };
        self.extend_disturbance(self.now_us + takes_us);
        (takes_us, failure)
    }

    pub(super) fn finish_operation(
        &mut self,
        node: usize,
        id: &ResourceId,
        operation: &Operation,
    ) -> Outcome {
        let asset = operation.asset;
        if let Some(failure) = &operation.failure {
            // The worst case: a failed promotion has taken effect, and a failed demotion has not.
            if (operation.call.verb, asset.kind) == (Verb::Promote, Kind::Promotable)
                && self.probe_asset(node, id, asset).is_success()
            {
                self.set_primary(node, asset, true);
            }
            return failure.clone();
        }
        match operation.call.verb {
            Verb::Validate => Outcome::done(),
            Verb::Offline | Verb::Terminate if self.deactivate(node, id, asset) => Outcome::done(),
            Verb::Offline | Verb::Terminate => Outcome::failed(Failure::Generic, "it does not stop"),
            Verb::Promote | Verb::Demote if !asset.kind.is_clone() => {
                Outcome::failed(Failure::Unimplemented, "")
            }
            Verb::Online | Verb::Promote | Verb::Demote
                if !self.probe_asset(node, id, asset).is_success() =>
            {
                Outcome::failed(Failure::Generic, "it is not running")
            }
            Verb::Promote if asset.kind == Kind::Replicated => Outcome::done(),
            verb @ (Verb::Promote | Verb::Demote) => {
                self.set_primary(node, asset, verb == Verb::Promote);
                Outcome::done()
            }
            Verb::Online => Outcome::done(),
            _ => self.probe_asset(node, id, asset),
        }
    }

    pub(super) fn probe_asset(&mut self, node: usize, id: &ResourceId, asset: Asset) -> Outcome {
        let role = match self.kernel(node).find(id, asset) {
            None => return Outcome::not_running(),
            Some(it) if it.ready_us.is_none() => {
                let failure = it.server.failure.clone();
                return failure.unwrap_or_else(|| Outcome::failed(Failure::Generic, "it does not respond"));
            }
            Some(it) if it.is_primary => Role::Primary,
            Some(_) if asset.kind.is_clone() => Role::Replica,
            Some(_) => Role::Started,
        };
        Outcome::new(CallVerdict::Running { role })
    }
}
