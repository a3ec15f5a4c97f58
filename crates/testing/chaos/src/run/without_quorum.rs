//! Watches the address of the group that runs without quorum.

use std::time::Duration;

use lab::{Network, Referee};

use crate::cluster::Cluster;
use crate::configuration::ARBITRATED_IP;
use crate::error::Error;
use crate::oracle::owners;
use crate::topology::REFEREE_HOST;

/// Two owners that meet have this long to agree.
const CONFLICT_TIME_MAX: Duration = Duration::from_secs(1);

/// The address counts as served if it was answered within this time.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(500);

pub(super) struct ArbitratedAddress {
    referee: Referee,
    /// The referee's time from which two replies are a violation. `None` if the link was partitioned at the last check.
    exclusive_from: Option<Duration>,
}

impl ArbitratedAddress {
    pub(super) fn watch(cluster: &Cluster<'_>) -> Result<Self, Error> {
        let referee = cluster.host(REFEREE_HOST).watch_address(ARBITRATED_IP, Network::First)?;
        Ok(Self { referee, exclusive_from: None })
    }

    pub(super) fn is_served(&self) -> bool {
        !self.referee.since(self.referee.elapsed().saturating_sub(ANSWER_AGE_MAX)).owners().is_empty()
    }

    pub(super) fn check_owners(&mut self, is_link_split: bool) -> Result<(), Error> {
        let Self { referee, exclusive_from } = self;
        if is_link_split {
            *exclusive_from = None;
            return Ok(());
        }
        let now = referee.elapsed();
        let from = exclusive_from.unwrap_or(now + CONFLICT_TIME_MAX);
        *exclusive_from = Some(from.max(now.saturating_sub(CONFLICT_TIME_MAX)));
        Ok(owners::check_address(&referee.since(from).multiple_owners())?)
    }
}
