//! Converts a group's forecast to the types of the API.

use api::{ExpectedTakeover, Protection};
use execution::forecast::{GroupForecast, LossOutcome, NodeLoss, ProtectionState};
use execution::protection::wait_ms;
use model::GroupName;

/// The field `protection`.
pub fn protection_to_api(forecast: &GroupForecast) -> Protection {
    let first = forecast.losses.first();
    let takeover = forecast.losses.iter().find(|loss| loss.outcome == LossOutcome::Takeover);
    // Mention an interruption caused by a node that does not run the group, because administrators do not expect it.
    let interruption = forecast.losses.iter().skip(1).find(|loss| loss.outcome == LossOutcome::Interrupted);
    let reason = match (first, interruption) {
        (None, _) => "the group is not running".to_owned(),
        (Some(loss), _) if loss.outcome == LossOutcome::Continues => {
            "if one of its nodes is lost, the group continues on the others".to_owned()
        }
        (Some(loss), Some(interruption)) if !loss.is_fatal => {
            format!("{}; {}", loss.reason, interruption.reason)
        }
        (Some(loss), _) => loss.reason.clone(),
    };
    Protection {
        state: match forecast.protection {
            ProtectionState::Protected => api::ProtectionState::Protected,
            ProtectionState::Unprotected => api::ProtectionState::Unprotected,
            ProtectionState::ByDesign => api::ProtectionState::ByDesign,
            ProtectionState::Inactive => api::ProtectionState::Inactive,
        },
        successor: takeover.and_then(|loss| loss.successor.as_ref()).map(ToString::to_string),
        after_ms: takeover.and_then(|loss| loss.after_ms),
        reason,
        next: first.and_then(|loss| loss.next_command.clone()),
        remedy: first.and_then(|loss| loss.remedy.clone()),
        losses: forecast.losses.iter().map(node_loss).collect(),
        evidence: Vec::new(),
    }
}

fn node_loss(loss: &NodeLoss) -> api::NodeLoss {
    api::NodeLoss {
        node: loss.node.to_string(),
        outcome: match loss.outcome {
            LossOutcome::Down => api::LossOutcome::Down,
            LossOutcome::Takeover => api::LossOutcome::Takeover,
            LossOutcome::Interrupted => api::LossOutcome::Interrupted,
            LossOutcome::Continues => api::LossOutcome::Continues,
        },
        successor: loss.successor.as_ref().map(ToString::to_string),
        after_ms: loss.after_ms,
        reason: loss.reason.clone(),
    }
}

/// The field `if_lost`, and an entry of `takeovers`: the loss of the owner alone.
pub fn expected_takeover(group: &GroupName, forecast: &GroupForecast) -> Option<ExpectedTakeover> {
    let terms = forecast.terms.as_ref()?;
    let by_terms = ExpectedTakeover {
        group: group.to_string(),
        after_ms: wait_ms(terms.wait),
        reason: terms.reason.clone(),
        next: terms.next_command.clone(),
        shorter_with: terms.remedy.clone(),
        fenced: terms.is_fenced,
    };
    Some(match forecast.losses.iter().find(|loss| loss.node == terms.node) {
        Some(loss) if loss.outcome == LossOutcome::Down && loss.next_command.is_none() => ExpectedTakeover {
            after_ms: None,
            reason: loss.reason.clone(),
            next: None,
            shorter_with: loss.remedy.clone(),
            fenced: false,
            ..by_terms
        },
        Some(loss) => ExpectedTakeover { after_ms: loss.after_ms, ..by_terms },
        None => by_terms,
    })
}
