//! The database roles that a failover or a rejoin needs. Open sessions outlive a change of their role, so such a change
//! would otherwise go unnoticed until the next fault.

use super::config::{self, PASSWORD_FILE};
use super::generated::update_file;
use super::names::{REPLICATION_ROLE, slot_name};
use super::operation::{OperationResult, failed};
use super::server::Server;
use resource_api::replication::ReplicationView;

/// The functions that `pg_rewind` and `ask_primary` call.
const FUNCTIONS: [&str; 7] = [
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_ls_waldir()",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
    "pg_control_system()",
    "pg_control_checkpoint()",
];

/// The comment of the replication role. It changes with the cluster's password, and with the one that the server has.
fn render_comment(password: &str, verifier: &str) -> String {
    let hash = blake3::hash(format!("{password}\0{verifier}").as_bytes());
    format!("Managed by Steadfast ({})", &hash.to_hex()[..8])
}

/// Creates or repairs the role for replication, `pg_rewind`, `ask_primary` and the sizes of tablespaces.
pub(super) async fn ensure_replication_role(
    server: &mut Server,
    view: &ReplicationView,
) -> OperationResult<()> {
    let (role, password) = (REPLICATION_ROLE, view.password.expose_secret().to_owned());
    let sql = format!(
        "SELECT shobj_description(oid, 'pg_authid'), rolpassword, \
             rolcanlogin AND rolreplication AND rolconnlimit < 0 AND coalesce(rolvaliduntil, 'infinity') = 'infinity' \
             AND has_database_privilege(oid, 'postgres', 'CONNECT') AND pg_has_role(oid, 'pg_read_all_stats', 'USAGE') \
             AND (SELECT bool_and(has_function_privilege(oid, name, 'EXECUTE')) FROM unnest(ARRAY['{}']) AS name) \
             FROM pg_authid WHERE rolname = '{role}'",
        FUNCTIONS.join("', '")
    );
    let existing = server.poll_rows(&sql).await?;
    if existing
        .first()
        .is_some_and(|row| row.is_true(2) && row.text_at(0) == render_comment(&password, row.text_at(1)))
    {
        return Ok(());
    }
    let secret = password.clone();
    let hashing =
        scheduling::spawn_blocking(move || postgres_protocol::password::scram_sha_256(secret.as_bytes()));
    let verifier = hashing.await.map_err(|error| failed(error.to_string()))?;
    let sql = format!(
        "{} ROLE {role} LOGIN REPLICATION CONNECTION LIMIT -1 VALID UNTIL 'infinity' PASSWORD '{verifier}'; \
             COMMENT ON ROLE {role} IS '{}'; GRANT CONNECT ON DATABASE postgres TO {role}; \
             GRANT pg_read_all_stats TO {role}; GRANT EXECUTE ON FUNCTION {} TO {role}",
        if existing.is_empty() { "CREATE" } else { "ALTER" },
        render_comment(&password, &verifier),
        FUNCTIONS.join(", ")
    );
    server.query_rows(&sql).await.map(drop)
}

/// Follows a rotation of the cluster's keys. libpq reads the file for each new connection. Returns whether it has changed.
pub(super) fn update_password_file(server: &Server, view: &ReplicationView) -> bool {
    match update_file(&server.host, PASSWORD_FILE, &config::render_password_file(view)) {
        Ok(has_changed) => has_changed,
        // The next step tries again, and a replica that cannot connect is reported.
        Err(failure) => {
            tracing::debug!(id = %server.spec.id, "{}", failure.text);
            false
        }
    }
}

/// Open sessions outlast a change of the password. Those of the replicas continue, but any other one may belong to an
/// evicted node.
pub(super) async fn end_outdated_sessions(
    server: &mut Server,
    view: &ReplicationView,
) -> OperationResult<()> {
    let addresses = view.peers.iter().flat_map(|peer| &peer.addresses);
    let addresses: Vec<String> = addresses.map(ToString::to_string).collect();
    let slots: Vec<String> = view.peers.iter().map(|peer| slot_name(peer.id)).collect();
    let sql = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{REPLICATION_ROLE}' \
             AND client_addr <> ALL ('{{{}}}'::inet[]) AND NOT EXISTS \
             (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_name = ANY ('{{{}}}'))",
        addresses.join(","),
        slots.join(",")
    );
    server.query_rows(&sql).await.map(drop)
}

/// Lets a node that must be rewound or cloned use the connections that are reserved for superusers, while the others
/// are taken. Only a superuser can before version 16.
pub(super) async fn lend_reserved_connections(
    server: &mut Server,
    is_rejoining: bool,
) -> OperationResult<()> {
    let sql = format!(
        "SELECT rolsuper, {is_rejoining} AND (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend') >= 0.9 * \
             (SELECT sum(setting::int * CASE name WHEN 'max_connections' THEN 1 ELSE -1 END) FROM pg_settings \
             WHERE name IN ('max_connections', 'reserved_connections', 'superuser_reserved_connections')) \
             FROM pg_roles WHERE rolname = '{REPLICATION_ROLE}'"
    );
    let state = server.poll_row(&sql).await?;
    let is_needed = state.is_true(1);
    if is_needed != state.is_true(0) {
        let attribute = if is_needed { "SUPERUSER" } else { "NOSUPERUSER" };
        server.query_rows(&format!("ALTER ROLE {REPLICATION_ROLE} {attribute}")).await?;
    }
    Ok(())
}

/// Restores the login of the cluster's own role, and reports the loss of its privileges.
pub(super) async fn ensure_own_role(server: &mut Server) -> OperationResult<()> {
    let role =
        server.poll_row("SELECT rolsuper, rolcanlogin FROM pg_roles WHERE rolname = session_user").await?;
    let user = server.spec.user.clone();
    if !role.is_true(0) {
        return Err(failed(format!(
            "the role {user} is not a superuser, so a failover would fail; as a superuser, run `ALTER ROLE {user} SUPERUSER`"
        )));
    }
    if !role.is_true(1) {
        tracing::warn!(id = %server.spec.id, user, "undoing NOLOGIN for the role that a failover needs");
        server.query_rows("ALTER ROLE SESSION_USER LOGIN").await?;
    }
    Ok(())
}
