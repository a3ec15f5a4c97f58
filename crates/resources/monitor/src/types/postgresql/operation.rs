//! The result of an operation on the server or its files.

use resource_api::{Failure, Outcome};

/// The error's text is a clause.
pub(super) type OperationResult<T> = Result<T, Outcome>;

pub(super) fn failed(text: impl Into<String>) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}
