//! The results of live migrations, for the commands that wait for groups to move.

use crate::context::Context;
use crate::failure::CliError;
use api::client::Client;
use api::{Changed, EventQuery, GroupStatus, MigrationState};
use std::time::Duration;

/// Whether a migration of the group is in progress or is being aborted.
pub(super) fn is_migrating(group: &GroupStatus) -> bool {
    group.migration.as_ref().is_some_and(|migration| migration.state != MigrationState::Failed)
}

/// Fails if any of these groups stays on its node because its migration failed.
pub(super) fn ensure_none_failed<'g>(
    groups: impl Iterator<Item = &'g GroupStatus>,
    changed: &Changed,
) -> Result<(), CliError> {
    let mut error: Option<CliError> = None;
    for group in groups {
        let Some(migration) = group.migration.as_ref().filter(|known| known.state == MigrationState::Failed)
        else {
            continue;
        };
        let first = || {
            let resource = group.resources.first().map_or("", |resource| resource.name.as_str());
            CliError::new(format!("{}, but a live migration failed", changed.text))
                .next(format!("steadfast logs {}/{resource}", group.name))
        };
        error = Some(error.unwrap_or_else(first).because(format!(
            "{} is still {} on {}; its migration to {} failed: {}",
            group.name,
            group.state,
            group.owner.as_deref().unwrap_or("its node"),
            migration.target,
            migration.reason.as_deref().unwrap_or_default()
        )));
    }
    error.map_or(Ok(()), Err)
}

/// Warns of the migrations that were aborted since the request, `elapsed` ago. Their groups were restarted.
pub(super) async fn warn_of_aborts(
    context: &mut Context<'_>,
    client: &Client,
    changed: &Changed,
    elapsed: Duration,
) {
    let since = Some(format!("{}s", elapsed.as_secs() + 1));
    let query = EventQuery { since, id: Some(events::MigrationAborted::ENTRY.id), ..EventQuery::default() };
    for event in client.events(&query).await.unwrap_or_default().events {
        if event.revision.is_some_and(|revision| revision.0 > changed.revision) {
            context.out.message(&format!("warning: {}", event.text));
        }
    }
}
