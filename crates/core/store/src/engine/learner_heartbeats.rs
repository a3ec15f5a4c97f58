//! Omits most Raft heartbeats to the learners of a large cluster (docs/design/large-clusters.md).
//!
//! A learner neither campaigns nor counts toward a quorum, so a repeated heartbeat only tells it that the leader still
//! has one. An omitted heartbeat fails like a lost one.

use super::types::LogId;

/// The number of repetitions that are omitted after each heartbeat.
const OMITTED_MAX: u8 = 3;

/// The term, the previous entry and the committed entry of a heartbeat.
pub(super) type HeartbeatContent = (u64, Option<LogId>, Option<LogId>);

#[derive(Debug, Default)]
pub(super) struct HeartbeatFilter {
    acknowledged: Option<HeartbeatContent>,
    omitted: u8,
}

impl HeartbeatFilter {
    /// Returns whether to omit this heartbeat. After one that is sent, none is omitted until one has succeeded.
    pub(super) fn should_omit(&mut self, content: HeartbeatContent) -> bool {
        self.acknowledged.take_if(|known| *known != content || self.omitted >= OMITTED_MAX);
        self.omitted += u8::from(self.acknowledged.is_some());
        self.acknowledged.is_some()
    }

    pub(super) fn record_success(&mut self, content: HeartbeatContent) {
        *self = Self { acknowledged: Some(content), omitted: 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_three_repetitions_of_an_acknowledged_heartbeat_are_omitted() {
        let (mut filter, content) = (HeartbeatFilter::default(), (1, None, None));
        assert!(!filter.should_omit(content));
        filter.record_success(content);
        assert_eq!([content; 5].map(|it| filter.should_omit(it)), [true, true, true, false, false]);
        filter.record_success(content);
        assert!(!filter.should_omit((2, None, None)));
    }
}
