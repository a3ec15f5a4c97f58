//! The form of all decisions: a function of the facts of a step, which returns early if it needs its driver.
//!
//! After an answer, the same function is called again. It must therefore change state only in ways that it can repeat.

use crate::action::Action;
use crate::query::{Facts, Query, SourceFacts};
use resource_api::{Failure, Outcome};

/// The reason why a decision returns early.
#[derive(Debug)]
pub(crate) enum Need {
    Observe(Query),
    Act(Box<Action>),
    /// The instance reports this problem, and tries again.
    Report(Box<Outcome>),
    /// The resource has failed.
    Fail(Box<Outcome>),
}

pub(crate) type Decision<T = ()> = Result<T, Need>;

/// Returns a fact, after asking for it if necessary.
pub(crate) fn require_fact<T>(fact: &Option<T>, query: Query) -> Decision<&T> {
    fact.as_ref().ok_or(Need::Observe(query))
}

/// The primary that a clone would copy must answer. It may be outside the cluster.
pub(crate) fn require_clone_source(facts: &Facts) -> Decision {
    require_fact(&facts.clone_source, Query::CloneSource)?.clone().map_err(|error| Need::Report(error.into()))
}

/// The cluster's primary must answer.
pub(crate) fn require_source(facts: &Facts, offset: u64) -> Decision<SourceFacts> {
    require_fact(&facts.source, Query::Source { offset })?.clone().map_err(|error| Need::Report(error.into()))
}

pub(crate) fn take_action<T>(action: Action) -> Decision<T> {
    Err(Need::Act(action.into()))
}

pub(crate) fn report_problem<T>(text: impl Into<String>) -> Decision<T> {
    Err(Need::Report(Outcome::failed(Failure::Generic, text).into()))
}

pub(crate) fn fail_resource<T>(text: impl Into<String>) -> Decision<T> {
    Err(Need::Fail(Outcome::failed(Failure::Generic, text).into()))
}
