//! Looks up the user that a resource's program runs as.

pub(in crate::types) use process::{Account, local_account as local};
use resource_api::{Failure, Outcome};

/// Looks up a user by name. A missing user is an error in the resource's parameters.
pub(in crate::types) async fn lookup_account(name: &str) -> Result<Account, Outcome> {
    process::lookup_account(name)
        .await
        .map_err(|error| Outcome::failed(Failure::Arguments, error.to_string()))
}
