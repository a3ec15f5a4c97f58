//! The entry point for the fuzz target of the OCF metadata parser.
//!
//! The monitor itself does not call this module.

use resource_api::TypeDescription;

/// Parses the metadata of the named agent.
///
/// # Errors
/// The metadata is invalid. The message is the one that a request to describe the type would return.
pub fn metadata(name: &str, text: &str) -> Result<TypeDescription, String> {
    crate::types::ocf::parse_description(name, text)
}
