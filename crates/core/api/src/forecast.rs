//! The conclusions that the console and the command line draw from the forecast, so that they cannot contradict each
//! other. No other code decides whether a group would be taken over.

use crate::{GroupState, GroupStatus, LossOutcome, NodeLoss, Protection, ProtectionState, Status};
use std::collections::BTreeMap;

/// The prospect of a group after the loss of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prospect {
    /// The group stays down until an administrator acts or the node returns.
    StaysDown,
    /// A takeover is attempted, on a node that is not ready for the group or on which it has failed.
    MayStayDown,
    /// The group recovers or continues.
    Survives,
}

/// The prospect of the whole cluster after the loss of any one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterProspect<'s> {
    /// No group is running.
    NothingRuns,
    /// A group has no forecast.
    Unknown,
    /// The loss of any voter ends the quorum.
    LosesQuorum,
    /// The nodes whose loss is not survived, each with the affected groups by prospect.
    SinglePointsOfFailure(BTreeMap<&'s str, BTreeMap<Prospect, Vec<&'s str>>>),
    /// The running groups survive, and the others are down already.
    RunningGroupsSurvive,
    /// All groups run, and survive.
    Survives,
}

impl ProtectionState {
    /// The state as an adjective.
    pub fn label(&self) -> &str {
        match self {
            Self::ByDesign => "unprotected by design",
            Self::Inactive => "not running",
            other => other.as_str(),
        }
    }
}

impl Protection {
    /// Each loss with its prospect. The first loss of a group that is not protected is the one that it does not survive.
    pub fn prospects(&self) -> impl Iterator<Item = (&NodeLoss, Prospect)> {
        self.losses.iter().enumerate().map(|(index, loss)| match loss.outcome {
            LossOutcome::Down => (loss, Prospect::StaysDown),
            _ if index == 0 && self.state != ProtectionState::Protected => (loss, Prospect::MayStayDown),
            _ => (loss, Prospect::Survives),
        })
    }
}

impl GroupStatus {
    /// The forecast, if the group is running. The leader computes it later than the state, so it can be out of date.
    pub fn current_forecast(&self) -> Option<&Protection> {
        let is_down = matches!(self.state, GroupState::Failed | GroupState::Offline);
        self.protection.as_ref().filter(|forecast| !is_down && forecast.state != ProtectionState::Inactive)
    }

    /// The loss of an owner that has the worst prospect; `None` without a current forecast.
    pub fn owner_loss(&self) -> Option<(&NodeLoss, Prospect)> {
        let of_owners = self.current_forecast()?.prospects().filter(|(loss, _)| self.is_owned_by(&loss.node));
        of_owners.min_by_key(|(_, prospect)| *prospect)
    }

    /// Whether the loss of the owner leads to no takeover, so that a takeover delay has no meaning.
    pub fn stays_down_if_owner_is_lost(&self) -> bool {
        self.owner_loss().is_some_and(|(_, prospect)| prospect == Prospect::StaysDown)
    }
}

impl Status {
    /// Whether the cluster has several nodes and quorum, but no vote to spare, unless all its groups run without quorum.
    pub fn lacks_spare_vote(&self) -> bool {
        let needs_quorum =
            self.groups.is_empty() || self.groups.iter().any(|group| !group.runs_without_quorum);
        needs_quorum && self.quorum.has && self.quorum.present <= self.quorum.needed && self.nodes.len() > 1
    }

    /// Combines the forecasts of all groups.
    pub fn prospect(&self) -> ClusterProspect<'_> {
        let mut fatal: BTreeMap<&str, BTreeMap<Prospect, Vec<&str>>> = BTreeMap::new();
        let mut running = 0;
        for (group, forecast) in self.groups.iter().filter_map(|it| Some((it, it.current_forecast()?))) {
            running += 1;
            for (loss, prospect) in forecast.prospects().filter(|(_, it)| *it != Prospect::Survives) {
                fatal.entry(&loss.node).or_default().entry(prospect).or_default().push(&group.name);
            }
        }
        match running {
            _ if self.lacks_spare_vote() && self.quorum.votes > 1 => ClusterProspect::LosesQuorum,
            _ if !fatal.is_empty() => ClusterProspect::SinglePointsOfFailure(fatal),
            _ if self.groups.iter().any(|group| group.protection.is_none()) => ClusterProspect::Unknown,
            0 => ClusterProspect::NothingRuns,
            count if count < self.groups.len() => ClusterProspect::RunningGroupsSurvive,
            _ => ClusterProspect::Survives,
        }
    }
}
