//! Diagnoses known failures from a node's API responses. Shared by `steadfast doctor`, the API and the console.

pub mod facts;
pub mod report;
