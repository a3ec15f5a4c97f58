//! Decides whether the rejected heartbeats of a member are worth a warning.
//!
//! A member that has missed a rotation of the keys and its peers reject each other's heartbeats until it has caught up
//! with the database. That member cannot know the reason, so only the duration distinguishes this from a fault.

use model::Moment;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The time for a member to catch up. A pause of this length also ends a series of rejections.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);

/// The first and the latest rejection of the current series, by the endpoint of the member.
#[derive(Default)]
pub(super) struct MemberRejections(BTreeMap<SocketAddr, (Moment, Moment)>);

impl MemberRejections {
    /// Records a rejection, and returns whether the member may still be catching up.
    pub(super) fn record_and_excuse(&mut self, member: SocketAddr, now: Moment) -> bool {
        self.0.retain(|_, (_, latest)| now.since(*latest) < CATCH_UP_TIMEOUT);
        let (first, latest) = self.0.entry(member).or_insert((now, now));
        *latest = now;
        now.since(*first) < CATCH_UP_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_series_of_rejections_is_reported() {
        let (mut rejections, member) = (MemberRejections::default(), "10.0.0.1:7400".parse().unwrap());
        let excused = [0, 10, 20, 30, 100, 110, 120]
            .map(|seconds| rejections.record_and_excuse(member, Moment(Duration::from_secs(seconds))));
        assert_eq!(excused, [true, true, false, false, true, true, false]);
    }
}
