//! The availability of a monitor's types on this node.

use super::unavailable::UnavailableError;
use model::TypeName;
use resource_api::message::TypeAvailability;
use std::collections::BTreeMap;

/// Whether the types of a monitor can be used.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Availability {
    /// Not determined yet.
    Unknown,
    /// The monitor serves these types; each may have its own problem.
    Available(Vec<TypeAvailability>),
    /// None of its types can be used.
    Unavailable(UnavailableError),
}

/// Why a type cannot be used on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeProblem {
    /// The reason, in a sentence or two.
    pub reason: String,
    /// The ID of the corresponding event, if there is one.
    pub event: Option<u32>,
}

impl Availability {
    /// Whether a type that is registered to this library can be used, and if not, why. `None` until that is known.
    pub(super) fn of_type(&self, kind: &TypeName, library: &str) -> Option<Result<(), TypeProblem>> {
        match self {
            Self::Unknown => None,
            Self::Unavailable(error) => {
                Some(Err(TypeProblem { reason: error.why.clone(), event: error.event_id() }))
            }
            Self::Available(types) => {
                let reason = match types.iter().find(|entry| entry.name == *kind) {
                    Some(TypeAvailability { problem: None, .. }) => return Some(Ok(())),
                    Some(TypeAvailability { problem: Some(problem), .. }) => problem.clone(),
                    None => {
                        let names: Vec<_> = types.iter().map(|entry| entry.name.as_str()).collect();
                        let names = names.join(", ");
                        format!("the plug-in {library} has no type `{kind}`; available types: {names}")
                    }
                };
                Some(Err(TypeProblem { reason, event: None }))
            }
        }
    }
}

/// The availability of types on this node, by name. Omits types whose availability is not known yet.
pub type TypeAvailabilityMap = BTreeMap<TypeName, Result<(), TypeProblem>>;
