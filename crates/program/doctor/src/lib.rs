//! From a node's answers to the known failures that match: the same for `steadfast doctor`, the API and the console.

pub mod facts;
pub mod report;
