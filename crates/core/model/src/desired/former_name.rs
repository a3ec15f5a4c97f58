//! The value of a resource's `renamed_from`.

use crate::names::ParseNameError;
use crate::{GroupName, ResourceName};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The name of a resource in the previous configuration: `RESOURCE`, or `GROUP/RESOURCE` if it was in another group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerName {
    /// The group; `None` for the resource's own group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupName>,
    /// The resource.
    pub resource: ResourceName,
}

impl FromStr for FormerName {
    type Err = ParseNameError;

    fn from_str(text: &str) -> Result<Self, ParseNameError> {
        Ok(match text.split_once('/') {
            Some((group, resource)) => Self { group: Some(group.parse()?), resource: resource.parse()? },
            None => Self { group: None, resource: text.parse()? },
        })
    }
}

impl fmt::Display for FormerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(f, "{group}/{}", self.resource),
            None => self.resource.fmt(f),
        }
    }
}
