//! Builds the events for resource failures, with the operation, the cause and the captured output.

use events::Draft;
use model::TypeName;
use resource_api::error_quote::with_error_quote;
use resource_api::message::{DuplicateAddress, NoticedBy};
use resource_api::{CallVerdict, Failure, Outcome, ResourceId, Verb};

/// Events and notifications shorten longer output, so the error is then also quoted before it.
const SHORT_OUTPUT_BYTES_MAX: usize = 200;

/// The length of an event's field.
const PROBLEM_CHARS_MAX: usize = 500;

/// Describes how a state change was detected, and how many earlier changes were suppressed.
pub(super) fn describe_detection(by: NoticedBy, left_out: u64) -> String {
    let how = match by {
        NoticedBy::Event => "detected immediately",
        NoticedBy::LooksAlive => "detected by the looks-alive check",
        NoticedBy::IsAlive => "detected by the is-alive check",
    };
    match left_out {
        0 => how.to_owned(),
        1 => format!("{how}; flapping, 1 earlier state change suppressed"),
        more => format!("{how}; flapping, {more} earlier state changes suppressed"),
    }
}

/// The name of the operation, if a failure of this verb counts as a failure of the resource. `None` for queries,
/// whose outcome the caller interprets.
pub(super) fn operation_name(verb: Verb) -> Option<&'static str> {
    let queries = [Verb::Probe, Verb::LooksAlive, Verb::IsAlive, Verb::Validate, Verb::Control];
    // A resource keeps running after a failed `migrate_to`, and the migration has its own events.
    (!queries.contains(&verb) && verb != Verb::MigrateTo).then(|| verb.as_str())
}

/// The event for an outcome, or `None` if the outcome is not a failure of the resource.
pub(super) fn failure_event(
    id: &ResourceId,
    kind: &TypeName,
    occasion: &str,
    outcome: &Outcome,
) -> Option<Draft> {
    let (resource, kind) = (id.to_string(), kind.clone());
    let output = Some(outcome.output.trim().to_owned()).filter(|output| !output.is_empty());
    let problem = match outcome.output.len() > SHORT_OUTPUT_BYTES_MAX {
        true => with_error_quote(&outcome.to_string(), &outcome.output, PROBLEM_CHARS_MAX),
        false => outcome.to_string(),
    };
    Some(match outcome.verdict {
        CallVerdict::Done | CallVerdict::Running { .. } => return None,
        // `NotLoadable` has its own event. The other two do not mean that anything failed.
        CallVerdict::Failed {
            failure: Failure::NotLoadable | Failure::Cancelled | Failure::Unimplemented,
        } => {
            return None;
        }
        CallVerdict::Failed { failure: Failure::Conflict } if kind.facts().detects_address_conflicts => {
            events::AddressInUse { resource, kind, problem }.into()
        }
        CallVerdict::Failed { failure: Failure::Corrupt } => {
            events::DataDamaged { resource, kind, problem, output }.into()
        }
        CallVerdict::NotRunning | CallVerdict::Failed { .. } => {
            let occasion = occasion.to_owned();
            events::ResourceFailed { resource, kind, occasion, problem, output }.into()
        }
    })
}

/// The event for an IP address that another host also uses.
pub(super) fn duplicate_address_event(found: &DuplicateAddress) -> Draft {
    let DuplicateAddress { id, address, interface, host } = found;
    events::DuplicateAddress {
        address: address.to_string(),
        group: id.group.clone(),
        resource: id.resource.clone(),
        interface: interface.clone(),
        host: host.clone(),
    }
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event_for(kind: &str, outcome: &Outcome) -> Option<(u32, String)> {
        let id = ResourceId { group: "web".parse().unwrap(), resource: "ip".parse().unwrap() };
        let event = failure_event(&id, &kind.parse().unwrap(), "online", outcome)?;
        Some((event.entry.id, event.text()))
    }

    #[test]
    fn failure_event_has_output_and_specific_id() {
        let failed = |failure| Outcome::failed(failure, "why").with_output("the agent said no\n");
        let (id, text) = event_for("ocf:heartbeat:nginx", &failed(Failure::Generic)).unwrap();
        assert_eq!(id, 1069);
        assert!(text.contains("web/ip") && text.contains("(online): why"), "{text}");
        assert!(text.contains("the agent said no"), "{text}");
        assert_eq!(event_for("ip-address", &failed(Failure::Conflict)).unwrap().0, 1049);
        assert_eq!(event_for("physical-disk", &failed(Failure::Conflict)).unwrap().0, 1069);
        assert_eq!(event_for("physical-disk", &failed(Failure::Corrupt)).unwrap().0, 1066);
        assert_eq!(event_for("dummy", &Outcome::not_running()).unwrap().0, 1069);
    }

    #[test]
    fn output_is_separated_from_the_error_and_is_not_repeated() {
        for (problem, output, expected) in [
            ("code 1: FATAL: broken", "FATAL: broken\n", "code 1: FATAL: broken"),
            ("code 1: no disk", "ocf-exit-reason:no disk\n", "code 1: no disk"),
            ("code 1: b", "a\nb\n", "code 1: b; output: a\\nb"),
            ("code 7", "7\n", "code 7; output: 7"),
        ] {
            let outcome = Outcome::failed(Failure::Generic, problem).with_output(output);
            let (_, text) = event_for("dummy", &outcome).unwrap();
            assert_eq!(text, format!("Resource web/ip of type dummy failed (online): {expected}"));
        }
    }

    #[test]
    fn non_failure_raises_no_event() {
        assert_eq!(event_for("dummy", &Outcome::done()), None);
        for failure in [Failure::NotLoadable, Failure::Cancelled, Failure::Unimplemented] {
            assert_eq!(event_for("dummy", &Outcome::failed(failure, "")), None, "{failure}");
        }
        assert_eq!((operation_name(Verb::Probe), operation_name(Verb::Online)), (None, Some("online")));
    }

    #[test]
    fn event_size_is_bounded() {
        let (_, text) =
            event_for("dummy", &Outcome::not_running().with_output(&"x".repeat(1 << 20))).unwrap();
        assert!(text.len() < 64 << 10, "{}", text.len());
    }
}
