//! `steadfast status --watch`: refreshes the status continuously.

use super::Format;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::out::Out;
use crate::render::status::status;
use api::Status;
use api::client::{Client, ClientError};
use std::time::Duration;

/// The interval between status requests. A change is visible within a second, and a node easily serves a
/// thousand watchers at this rate.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Moves a terminal's cursor home and clears everything below (ECMA-48, CUP and ED).
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

/// Shows the status whenever it changes, until interrupted. A failure of the first request is an error; later
/// connection errors are displayed and retried.
pub(crate) async fn run(client: &Client, format: Format, out: &mut Out) -> Result<Exit, CliError> {
    let mut last_output = None;
    loop {
        match client.status().await {
            Ok(status) => {
                let key = Some(change_key(&status));
                if out.is_terminal() || last_output != key {
                    show(&status, format, out)?;
                    last_output = key;
                }
            }
            Err(error) if last_output.is_none() => return Err(error.into()),
            Err(error @ (ClientError::Problem(_) | ClientError::InvalidResponse { .. })) => {
                return Err(error.into());
            }
            Err(error) => {
                let key = Some(error.to_string());
                if last_output != key {
                    out.report_error(&error.into());
                    last_output = key;
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn show(status_now: &Status, format: Format, out: &mut Out) -> Result<(), CliError> {
    if format.json {
        return out.json_line(status_now);
    }
    let text = status(status_now, out.width());
    let text = if out.is_terminal() { format!("{CLEAR_SCREEN}{text}") } else { format!("{text}\n") };
    out.data(&text)
}

/// Serializes the status without the fields that change with time alone, for change detection.
fn change_key(status: &Status) -> String {
    let mut status = status.clone();
    status.as_of.clear();
    status.database.free_bytes = None;
    // The text counts seconds ("last seen 12 s ago"), and the other fields carry the same information.
    status.membership.text.clear();
    for node in &mut status.nodes {
        node.last_seen_ms = None;
        node.lease_remaining_ms = None;
    }
    serde_json::to_string(&status).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::samples;
    use api::NodeState;

    #[test]
    fn time_dependent_fields_do_not_count_as_change() {
        let before = samples::three_nodes();
        let mut after = before.clone();
        after.as_of = "2026-11-22T18:30:01.000Z".to_owned();
        after.nodes[1].last_seen_ms = Some(1);
        after.membership.text.push('!');
        assert_eq!(change_key(&before), change_key(&after));
        after.nodes[1].state = NodeState::Down;
        assert_ne!(change_key(&before), change_key(&after));
    }
}
