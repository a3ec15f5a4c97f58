//! The entry point for the fuzz target of the OCF metadata parser.
//!
//! The monitor itself does not call this module.

use resource_api::TypeDescription;

/// The metadata is invalid. The message is the one that a request to describe the type would return.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MetadataError(pub String);

/// Parses the metadata of the named agent.
pub fn metadata(name: &str, text: &str) -> Result<TypeDescription, MetadataError> {
    crate::types::ocf::parse_description(name, text).map_err(MetadataError)
}
