//! Compares this node's contact with a group's gateways to that of its rivals.
//!
//! Advertisements may still arrive on another network when the link of an address has failed. A gateway that answers a
//! rival but not this node shows that. A router's reboot does not, because it affects all nodes.

use crate::Neighbour;
use crate::gateways::Gateways;
use model::Moment;
use std::net::IpAddr;
use std::time::Duration;

/// The time for which a gateway's answer counts. It covers one lost routine probe.
const ANSWER_VALIDITY: Duration = Duration::from_millis(2_500);

/// Nodes notice the loss or the return of a router up to one routine probe and one advertisement apart.
const DISAGREEMENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the group according to the advertisements of the rivals.
#[derive(Clone, Copy)]
pub(crate) struct RivalState {
    pub(crate) is_connected: bool,
    pub(crate) is_only_owner: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) enum Uplink {
    #[default]
    NoGateway,
    /// All gateways answer. This is the first.
    Connected(IpAddr),
    /// The gateway does not answer, or its route is gone. No rival is connected either.
    Silent(IpAddr),
    /// As `Silent`, but a rival has been connected since this time.
    Behind(IpAddr, Moment),
}

impl Uplink {
    /// `routed` has the gateways of the group's links according to the routing table.
    pub(crate) fn advance(
        self,
        now: Moment,
        routed: &[Neighbour],
        gateways: &Gateways,
        rivals: RivalState,
    ) -> Self {
        let is_silent =
            |it: &&Neighbour| gateways.answered_at(**it).is_none_or(|at| now.since(at) > ANSWER_VALIDITY);
        let silent = match (routed.iter().find(is_silent), routed.first(), self) {
            (Some(gateway), ..) => gateway.ip,
            (None, Some(first), _) => return Self::Connected(first.ip),
            // A hook of the group may add the route, so a standby need not have it.
            (None, None, Self::Connected(ip) | Self::Silent(ip) | Self::Behind(ip, _))
                if !rivals.is_only_owner =>
            {
                ip
            }
            (None, None, _) => return Self::NoGateway,
        };
        match rivals.is_connected {
            true => Self::Behind(silent, self.behind_since().unwrap_or(now)),
            false => Self::Silent(silent),
        }
    }

    pub(crate) fn is_connected(self) -> bool {
        matches!(self, Self::Connected(_))
    }

    pub(crate) fn behind_since(self) -> Option<Moment> {
        if let Self::Behind(_, since) = self { Some(since) } else { None }
    }

    /// The gateway because of which this node must leave the group to a rival.
    pub(crate) fn find_unreachable_gateway(self, now: Moment) -> Option<IpAddr> {
        let Self::Behind(gateway, since) = self else { return None };
        (now.since(since) >= DISAGREEMENT_TIMEOUT).then_some(gateway)
    }
}
