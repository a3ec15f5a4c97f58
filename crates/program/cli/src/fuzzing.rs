//! Entry points for the fuzz targets. They render responses as plain text.
//!
//! No command calls these functions, but each one runs the same rendering code as the commands.

use crate::failure::CliError;
use crate::paint::paint;
use crate::render;
use api::Status;
use api::client::ClientError;
use model::stored::EventRecord;

/// Renders `status` for a terminal of `width` columns.
pub fn status(status: &Status, width: Option<u16>) -> String {
    paint(&render::status::status(status, width), false)
}

/// Renders an event as one line.
pub fn event(event: &EventRecord) -> String {
    paint(&render::events::line(event), false)
}

/// Renders a client error.
pub fn failure(error: ClientError) -> String {
    paint(&CliError::from(error).render(), false)
}
