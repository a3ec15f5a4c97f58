//! The query of a support report, and the names that both the daemon and the command line use in it.

use model::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The file in a report's top-level directory that describes its contents.
pub const REPORT_README: &str = "README.txt";

/// The start of each line in [`REPORT_README`] that names a part that could not be retrieved.
pub const REPORT_MISSING_PREFIX: &str = "Incomplete: ";

/// Selects the contents of a support report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct ReportQuery {
    /// Omits the logs of the resources and of the daemons.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_logs: bool,
}

/// Returns the name of a report without its extension, such as `steadfast-report-20261122T183000Z`.
pub fn report_name(created: Timestamp) -> String {
    let time = created.to_string().replace(['-', ':'], "");
    format!("steadfast-report-{}Z", time.split('.').next().unwrap_or_default())
}

#[cfg(test)]
crate::golden::formats!("report": ReportQuery);
