//! Decides when the leader moves a rotation of the keys to its next stage.
//!
//! A member that is two stages behind another one cannot exchange heartbeats with it, so a stage lasts until all members
//! that are up have reached it. A member that is down catches up through the database or the witness's briefing, neither
//! of which needs heartbeats.

use model::stored::RotationStage;
use std::time::Duration;

/// The longest duration of a stage under one leader. An evicted node with the previous heartbeat key can make a member appear
/// to be up, and must not be able to keep that key valid.
pub const STAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The leader's knowledge about a member that is up.
#[derive(Debug, Clone, Copy)]
pub struct MemberProgress {
    /// It has recorded its new certificate, and therefore accepts the new heartbeat key.
    pub has_new_certificate: bool,
    /// A heartbeat with the new key has arrived from it.
    pub sends_with_new_key: bool,
}

/// Returns the stage that follows `stage`, if it is due after `elapsed`.
pub fn next_stage(
    stage: RotationStage,
    members: &[MemberProgress],
    elapsed: Duration,
) -> Option<RotationStage> {
    let (next, is_reached) = match stage {
        RotationStage::Announced => {
            (RotationStage::Switched, members.iter().all(|it| it.has_new_certificate))
        }
        RotationStage::Switched => (RotationStage::Complete, members.iter().all(|it| it.sends_with_new_key)),
        RotationStage::Complete => return None,
    };
    (is_reached || elapsed >= STAGE_TIMEOUT).then_some(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use RotationStage::{Announced, Complete, Switched};

    #[test]
    fn stage_lasts_until_every_member_has_reached_it_or_the_timeout() {
        let member = |has_new_certificate, sends_with_new_key| MemberProgress {
            has_new_certificate,
            sends_with_new_key,
        };
        let (behind, announced, switched) = (member(false, false), member(true, false), member(true, true));
        assert_eq!(next_stage(Announced, &[announced, behind], Duration::ZERO), None);
        assert_eq!(next_stage(Announced, &[announced, announced], Duration::ZERO), Some(Switched));
        assert_eq!(next_stage(Switched, &[switched, announced], Duration::ZERO), None);
        assert_eq!(next_stage(Switched, &[switched, switched], Duration::ZERO), Some(Complete));
        assert_eq!(next_stage(Switched, &[behind], STAGE_TIMEOUT), Some(Complete));
        assert_eq!(next_stage(Complete, &[], STAGE_TIMEOUT), None);
    }
}
