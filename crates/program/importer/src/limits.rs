//! The limits of an input. They are checked before the translation, which needs many times the memory of its input.

use crate::report::ParseError;
use declaration::{GROUPS_MAX, RESOURCES_MAX, TEXT_BYTES_MAX};

/// The size of a file that is not XML. Unlike a CIB it has no status, so it is about as large as its translation.
pub(crate) const PLAIN_TEXT_BYTES_MAX: usize = 2 * TEXT_BYTES_MAX;

/// The number of XML elements, or of the lines of a `keepalived.conf` after its expansion for all hosts.
pub(crate) const PARTS_MAX: usize = 500_000;

/// The size of the translated resources. Templates and unique clones repeat their parameters.
pub(crate) const RESOURCE_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

const _: () = assert!(
    GROUPS_MAX == 10_000 && RESOURCES_MAX == 20_000 && TEXT_BYTES_MAX == 2 << 20,
    "the messages below contain these numbers"
);

pub(crate) fn check_plain_text(text: &str) -> Result<(), ParseError> {
    if text.len() <= PLAIN_TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(ParseError::over_limit(
        1,
        "the file is larger than 4 MiB, and a cluster configuration is limited to 2 MiB",
    ))
}

/// Checks the number of groups, given the line of each.
pub(crate) fn check_groups(mut lines: impl Iterator<Item = u32>) -> Result<(), ParseError> {
    let reason = "the input has more than 10000 groups, which is the maximum of a cluster";
    lines.nth(GROUPS_MAX).map_or(Ok(()), |line| Err(ParseError::over_limit(line, reason)))
}

/// Checks the number of resources, given the line of each.
pub(crate) fn check_resources(mut lines: impl Iterator<Item = u32>) -> Result<(), ParseError> {
    let reason = "the input has more than 20000 resources, which is the maximum of a cluster";
    lines.nth(RESOURCES_MAX).map_or(Ok(()), |line| Err(ParseError::over_limit(line, reason)))
}

pub(crate) fn too_many_parts(line: u32) -> ParseError {
    ParseError::over_limit(line, "the input has more than 500000 elements or lines")
}

pub(crate) fn output_too_large(line: u32) -> ParseError {
    ParseError::over_limit(line, "the cluster configuration would exceed its limit of 2 MiB")
}
