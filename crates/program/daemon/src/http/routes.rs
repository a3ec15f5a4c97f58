//! The routes, one file per subject.

pub mod admin;
pub mod apply;
pub mod assessment;
pub mod attributes;
pub mod baseline;
pub mod bundles;
pub mod cluster_stop;
pub mod components;
pub mod config_versions;
pub mod config_wait;
pub mod console;
pub mod credentials;
pub mod drills;
pub mod events;
mod execution;
pub mod fencing;
pub mod groups;
pub mod history;
pub mod logs;
pub mod nodes;
pub mod notifications;
pub mod os_updates;
mod peers;
pub mod plan;
pub mod preview;
pub mod promotion;
pub mod recovery;
pub mod report;
pub mod resources;
pub mod restarts;
pub mod rollouts;
pub mod secrets;
pub mod sessions;
pub mod status;
pub mod third_vote;
pub mod types;

use super::peer_endpoints;
use api::paths;
use api_server::Serve;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{delete, get, post};
use node_runtime::Node;
use std::sync::Arc;

/// The size limit of an administrative request. The largest is a cluster configuration, encoded in JSON.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The size limit of a console form.
const FORM_BYTES_MAX: usize = 16 << 10;

/// The size limit of an unauthenticated request: a join request with its certificate signing request.
const JOIN_REQUEST_BYTES_MAX: usize = 64 << 10;

/// The size limit of a peer message: the Raft engine's limit plus a margin. The body is read after authentication.
const PEER_MESSAGE_BYTES_MAX: usize = store::engine::MAX_MESSAGE_BYTES + (1 << 20);

/// Builds all routes, each with its body size limit.
pub(super) fn all_routes(node: &Arc<Node>) -> Router<Arc<Node>> {
    let api = administration_routes()
        .merge(assessment_routes())
        .merge(config_routes())
        .merge(operations_routes())
        .layer(axum::middleware::from_fn(super::if_revision::serve_with_condition));
    Router::new()
        .merge(api.layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX)))
        .merge(console::routes(node).layer(DefaultBodyLimit::max(FORM_BYTES_MAX)))
        .merge(peer_routes().layer(DefaultBodyLimit::max(PEER_MESSAGE_BYTES_MAX)))
        .merge(
            Router::new()
                .serve(peer_endpoints::JOIN_REQUEST, peers::join_request)
                .layer(DefaultBodyLimit::max(JOIN_REQUEST_BYTES_MAX)),
        )
}

fn administration_routes() -> Router<Arc<Node>> {
    Router::new()
        .route(paths::SESSIONS, get(sessions::list_sessions).delete(sessions::end_sessions))
        .route(paths::INIT, post(admin::init))
        .route(paths::JOIN, post(admin::join))
        .route(paths::QUORUM_FORCE, post(admin::force_quorum))
        .route(paths::TIEBREAKER, get(third_vote::show).post(third_vote::set).delete(third_vote::clear))
        .route(paths::CONSOLE, post(admin::console_link))
        .route(paths::TOKENS, post(admin::create_token).get(admin::list_tokens))
        .route(paths::APPLY, post(apply::apply))
        .route(paths::EXPORT, get(apply::export))
        .route(paths::NODES, get(nodes::list))
        .route("/v1/nodes/{name}", get(nodes::show))
        .route("/v1/nodes/{name}/evict", post(nodes::evict))
        .route("/v1/nodes/{name}/drain", post(nodes::drain))
        .route("/v1/nodes/{name}/pause", post(nodes::pause))
        .route("/v1/nodes/{name}/resume", post(nodes::resume))
        .route("/v1/nodes/{name}/confirm-down", post(nodes::confirm_down))
        .route(paths::GROUPS, get(groups::list))
        .route("/v1/groups/{name}/online", post(groups::online))
        .route("/v1/groups/{name}/offline", post(groups::offline))
        .route("/v1/groups/{name}/move", post(groups::relocate))
        .route("/v1/groups/{name}/promote", post(promotion::promote))
        .route("/v1/groups/{name}/maintenance", post(groups::maintenance))
        .route(paths::MAINTENANCE, post(groups::maintenance_of_all))
        .route("/v1/resources/{group}/{resource}/{verb}", post(resources::act))
        .route(paths::EVENTS, get(events::list))
        .route(paths::EVENTS_STREAM, get(events::stream))
        .route(paths::PLAN, get(plan::plan))
        .route(paths::PLAN_INPUTS, get(plan::inputs))
        .route(paths::PLANS, get(plan::list))
        .route(paths::TYPES, get(types::list))
        .route("/v1/types/{name}", get(types::show))
        .route(paths::COMPONENTS, get(components::list))
        .route(paths::COMPONENTS_USED, post(components::used))
        .route(paths::BASELINE, get(baseline::show).post(baseline::install))
        .route(paths::BASELINE_HISTORY, get(baseline::history))
        .route(paths::BASELINE_DIFF, get(baseline::diff))
        .route(paths::BASELINE_DRAFT, post(baseline::draft))
        .route(paths::SIGNERS, get(baseline::signers).post(baseline::add_signer))
        .route("/v1/baseline/signers/{name}", delete(baseline::remove_signer))
        .route(paths::ROLLOUT, get(rollouts::show).post(rollouts::start))
        .route("/v1/rollout/{verb}", post(rollouts::control))
        .route(paths::OS_UPDATE, post(os_updates::start_os_update))
        .route(paths::BUNDLES, post(bundles::offer))
        .route(paths::BUNDLES_INSTALL, post(bundles::install))
        .route(paths::CREDENTIALS, post(credentials::create).get(credentials::list))
        .route("/v1/credentials/{name}", delete(credentials::revoke))
}

fn config_routes() -> Router<Arc<Node>> {
    Router::new()
        .route(paths::CONFIG_VERSIONS, get(config_versions::list_versions))
        .route("/v1/config/versions/{version}", get(config_versions::show_version))
        .route(paths::CONFIG_DIFF, get(config_versions::diff_versions))
        .route(paths::CONFIG_ROLLBACK, post(config_versions::roll_back))
        .route(paths::CONFIG_WAIT, post(config_wait::wait_for_change))
}

fn operations_routes() -> Router<Arc<Node>> {
    Router::new()
        .route(paths::UPGRADE, get(restarts::programs).post(admin::upgrade))
        .route("/v1/nodes/{name}/restart", post(restarts::restart))
        .route(paths::DRILLS, post(drills::drill_group))
        .route(paths::CLUSTER_STOP, post(cluster_stop::stop_cluster))
        .route(paths::CLUSTER_START, post(cluster_stop::start_cluster))
        .route("/v1/nodes/{name}/fence", post(fencing::fence_node))
        .route(paths::BACKUP, get(recovery::download_backup))
        .route(paths::RESTORE, post(recovery::restore_backup))
        .route(paths::DISCOVER, post(recovery::discover_members))
        .route(paths::ATTRIBUTES, get(attributes::list_attributes).post(attributes::set_attribute))
        .route(paths::SECRETS, get(secrets::list_secrets).post(secrets::set_secret))
        .route("/v1/secrets/{name}", delete(secrets::remove_secret))
        .route("/v1/notify/{name}/test", post(notifications::test_notification))
}

fn assessment_routes() -> Router<Arc<Node>> {
    Router::new()
        .route(paths::PREVIEW, get(preview::preview))
        .route(paths::HISTORY, get(history::outage_history))
        .route(paths::VERDICTS, get(assessment::verdicts))
        .route(paths::CHECK, get(assessment::check))
        .route(paths::DOCTOR, get(assessment::diagnose))
        .route("/v1/logs/{group}", get(logs::show_logs))
        .route(paths::REPORT, get(report::create_report))
        .route(paths::CHANGES, get(assessment::changes))
        .route(paths::METRICS, get(status::metrics))
        .route(paths::STATUS, get(status::status))
        .route(paths::OPENAPI, get(status::openapi))
}

fn drill_peer_routes() -> Router<Arc<Node>> {
    Router::new()
        .serve(peer_endpoints::DRILL, drills::handle_drill)
        .serve(peer_endpoints::DRILL_CONTROL, drills::handle_control)
        .serve(peer_endpoints::USER_ID, drills::handle_user_id)
        .serve(peer_endpoints::DRILL_EDITS, apply::drills::handle_edits)
}

fn peer_routes() -> Router<Arc<Node>> {
    drill_peer_routes()
        .serve(peer_endpoints::RAFT, peers::handle_raft_message)
        .serve(peer_endpoints::LEASE, execution::handle_lease_request)
        .serve(peer_endpoints::REPORT, execution::handle_report)
        .serve(peer_endpoints::LINKS, execution::handle_link_probe)
        .serve(peer_endpoints::GROUPS, execution::list_groups)
        .serve(peer_endpoints::FAILOVER_PROBE, execution::failover_probe)
        .serve(peer_endpoints::VALIDATE_CHANGE, apply::validation::handle_validation)
        .serve(peer_endpoints::CHANGE_PROGRESS, config_wait::handle_progress_query)
        .serve(peer_endpoints::RESOURCE, resources::handle_forwarded)
        .serve(peer_endpoints::NOTE, execution::handle_note)
        .serve(peer_endpoints::NOTES, execution::exchange_notes)
        .serve(peer_endpoints::CONNECTIONS, execution::receive_connections)
        .serve(peer_endpoints::NOTIFY, execution::handle_notification)
        .serve(peer_endpoints::ORDER, execution::handle_order)
        .serve(peer_endpoints::ORDERS, execution::handle_orders)
        .serve(peer_endpoints::PROPOSE, peers::propose)
        .serve(peer_endpoints::PROGRAM, restarts::program_of_this_node)
        .serve(peer_endpoints::RESTART, restarts::restart_this_node)
        .serve(peer_endpoints::SHUTDOWN, cluster_stop::shutdown_status)
        .serve(peer_endpoints::PREPARE_FENCE, fencing::prepare_this_node)
        .serve(peer_endpoints::TEST_NOTIFICATION, notifications::test_from_this_node)
        .serve(peer_endpoints::INCIDENTS, notifications::exchange_incidents)
        .serve(peer_endpoints::DELIVER_NOTIFICATION, notifications::deliver_for_peer)
        .serve(peer_endpoints::HELLO, peers::handle_hello)
        .serve(peer_endpoints::MEMBERS, peers::list_members)
        .serve(peer_endpoints::WITNESS, peers::witness_briefing)
        .serve(peer_endpoints::LOG_SUMMARY, peers::log_summary)
        .serve(peer_endpoints::HEARTBEAT_AGES, peers::report_heartbeat_ages)
        .serve(peer_endpoints::ADDRESS_USES, apply::addresses::list_address_uses)
        .serve(peer_endpoints::FREE_SPACE, peers::free_space)
        .serve(peer_endpoints::TRY_VOTE_PLACE, third_vote::test_location)
        .serve(peer_endpoints::EVENTS, peers::list_events)
        .serve(peer_endpoints::LOGS, logs::logs_of_this_node)
        .serve(peer_endpoints::SUPPORT_REPORT, report::report_of_this_node)
        .serve(peer_endpoints::HISTORY, history::receive_batch)
        .serve(peer_endpoints::PLAN_INPUTS, peers::plan_inputs)
        .serve(peer_endpoints::PLANS, peers::list_plans)
        .serve(peer_endpoints::TYPES, peers::list_types)
        .serve(peer_endpoints::COMPONENTS, peers::component_inventory)
        .serve(peer_endpoints::CONTENT, peers::read_content)
        .serve(peer_endpoints::PACKAGE, peers::package_hash)
        .serve(peer_endpoints::PROVIDE, peers::prefetch_bundle)
        .serve(peer_endpoints::ROLLOUT, peers::rollout_activity)
        .serve(peer_endpoints::TYPE, peers::describe_type)
        .serve(peer_endpoints::LIBRARY_TYPE, peers::describe_library_type)
}
