//! Queries of a replica to its primary, through the distribution's programs.

use super::connection::TRANSACTION_TIMEOUT_VERSION_MIN;
use super::host::run_tool;
use super::operation::{OperationResult, failed};
use super::server::Server;
use super::{config, tls};
use replica_supervision::SourceFacts;
use resource_api::replication::ReplicationView;
use std::time::Duration;

/// The timeout of a query to the primary.
const REMOTE_QUERY_TIMEOUT: Duration = Duration::from_secs(8);
/// The application name of the tools. It must differ from that of every standby.
const TOOL_NAME: &str = "steadfast_copy";

pub(super) fn tool_connection(server: &Server, view: &ReplicationView) -> OperationResult<String> {
    config::create_files_dir(&server.host, view)?;
    // The timeouts of the primary's configuration, databases and roles are meant for applications.
    let mut options = "-c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0".to_owned();
    // The primary would compile the query with which `pg_rewind` lists its files, which takes longer than running it.
    options.push_str(" -c jit=off");
    // The version of an outside primary is unknown, and may be older than the newest one on this node.
    if server.host.major >= TRANSACTION_TIMEOUT_VERSION_MIN && server.outside_source(view).is_none() {
        options.push_str(" -c transaction_timeout=0");
    }
    if let Some(source) = server.outside_source(view) {
        source.write_password(&server.host)?;
        let connection = source.connection_string(&server.host, server.node_name());
        return Ok(format!("{connection} options='{options}'"));
    }
    let primary = view.source().ok_or_else(|| failed("there is no primary"))?;
    let connection = config::connection_string(&server.host, primary, server.spec.port, TOOL_NAME);
    Ok(format!("{connection} options='{options}'{}", tls::tls_options(server, primary)))
}

/// Returns the only row of a query to the primary, with `|` between its columns.
pub(super) async fn query_primary(
    server: &Server,
    view: &ReplicationView,
    sql: &str,
) -> OperationResult<String> {
    let job = server
        .host
        .tool_job("psql")
        .arg("-XAtw")
        .arg("-d")
        .arg(tool_connection(server, view)?)
        .arg("-c")
        .arg(sql);
    let place = view.source().map_or(String::new(), |source| format!(" on {}", source.name));
    let unreachable = |error: resource_api::Outcome| {
        failed(format!("the query to the primary{place} failed: {}", error.text))
    };
    let output = run_tool(&job, REMOTE_QUERY_TIMEOUT).await.map_err(unreachable)?;
    Ok(output.lines().last().unwrap_or_default().to_owned())
}

/// Fails unless the primary that a clone would copy answers.
pub(super) async fn check_clone_source(server: &Server, view: &ReplicationView) -> OperationResult<()> {
    match server.outside_source(view) {
        Some(source) => source.connect_to_primary(server).await,
        None => ask_primary(server, view, 0).await.map(drop),
    }
}

/// Queries the primary, and verifies that it is the primary of the group's database.
pub(super) async fn ask_primary(
    server: &Server,
    view: &ReplicationView,
    offset: u64,
) -> OperationResult<SourceFacts> {
    let sql = format!(
        "SELECT (pg_control_system()).system_identifier, (pg_control_checkpoint()).timeline_id, \
             (SELECT min(right(name, 16) COLLATE \"C\") FROM pg_ls_waldir() WHERE length(name) = 24) \
             <= right(pg_walfile_name('0/1'::pg_lsn + {offset}), 16)"
    );
    let (name, row) =
        (view.source().map_or("", |source| &source.name), query_primary(server, view, &sql).await?);
    // Before version 16, `pg_rewind` reads the timeline from the latest checkpoint.
    let columns: Vec<&str> = row.split('|').collect();
    let (record, timeline) = (&view.record, view.record.lineage.as_ref().map(|lineage| lineage.timeline));
    match columns[..] {
        [id, checkpoint, has_wal] if record.identity.as_ref().is_some_and(|known| known.id == id) => {
            Ok(SourceFacts { has_checkpoint: checkpoint.parse().ok() == timeline, has_log: has_wal == "t" })
        }
        _ => Err(failed(format!("another database answers on port {} of {name}", server.spec.port))),
    }
}
