//! Generates the OpenAPI document from the routes, and checks it against the committed file that nodes serve.

mod completion;
mod tests;

use super::routes::{
    admin, apply, assessment, attributes, baseline, bundles, components, credentials, events, groups, nodes,
    notifications, plan, preview, promotion, resources, restarts, rollouts, sessions, status, third_vote,
    types,
};
use utoipa::OpenApi;
use utoipa::openapi::path::{ParameterBuilder, ParameterIn};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Steadfast",
        description = "The Steadfast node API. Any node serves requests for the whole cluster.",
        version = "1",
        license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0")
    ),
    // utoipa collects the schemas of bodies, but not those of parameters.
    components(schemas(api::ResourceVerb)),
    paths(
        status::status,
        status::openapi,
        admin::init,
        admin::join,
        admin::upgrade,
        admin::force_quorum,
        super::routes::recovery::download_backup,
        super::routes::recovery::restore_backup,
        super::routes::recovery::discover_members,
        third_vote::show,
        third_vote::set,
        third_vote::clear,
        admin::console_link,
        admin::create_token,
        admin::list_tokens,
        apply::apply,
        apply::export,
        super::routes::config_versions::list_versions,
        super::routes::config_versions::show_version,
        super::routes::config_versions::diff_versions,
        super::routes::config_versions::roll_back,
        super::routes::config_wait::wait_for_change,
        nodes::list,
        nodes::show,
        nodes::evict,
        nodes::drain,
        nodes::pause,
        nodes::resume,
        nodes::confirm_down,
        super::routes::fencing::fence_node,
        groups::list,
        groups::online,
        groups::offline,
        groups::relocate,
        promotion::promote,
        groups::maintenance,
        groups::maintenance_of_all,
        super::routes::cluster_stop::stop_cluster,
        super::routes::cluster_stop::start_cluster,
        resources::act,
        events::list,
        events::stream,
        super::routes::history::outage_history,
        plan::plan,
        plan::inputs,
        plan::list,
        types::list,
        types::show,
        components::list,
        components::used,
        baseline::show,
        baseline::history,
        baseline::diff,
        baseline::draft,
        baseline::install,
        baseline::signers,
        baseline::add_signer,
        baseline::remove_signer,
        bundles::offer,
        bundles::install,
        rollouts::show,
        rollouts::start,
        rollouts::control,
        super::routes::os_updates::start_os_update,
        credentials::create,
        credentials::list,
        credentials::revoke,
        super::routes::secrets::list_secrets,
        super::routes::secrets::set_secret,
        super::routes::secrets::remove_secret,
        sessions::list_sessions,
        sessions::end_sessions,
        preview::preview,
        assessment::verdicts,
        assessment::check,
        assessment::diagnose,
        super::routes::drills::drill_group,
        super::routes::logs::show_logs,
        super::routes::report::create_report,
        assessment::changes,
        status::metrics,
        restarts::programs,
        restarts::restart,
        attributes::list_attributes,
        attributes::set_attribute,
        notifications::test_notification,
    )
)]
struct Api;

/// Builds the document from the route annotations, and adds `if_revision` to every modifying operation.
fn build_document() -> utoipa::openapi::OpenApi {
    let condition = ParameterBuilder::new()
        .name("if_revision")
        .parameter_in(ParameterIn::Query)
        .description(Some("Fails the request with status 409 if a change was requested after this revision."))
        .schema(Some(<u64 as utoipa::PartialSchema>::schema()))
        .build();
    let mut document = Api::openapi();
    for operation in
        document.paths.paths.values_mut().flat_map(|path| [&mut path.post, &mut path.delete]).flatten()
    {
        operation.parameters.get_or_insert_default().push(condition.clone().into());
    }
    completion::complete_document(&mut document);
    document
}

/// `UPDATE_GOLDEN=1` regenerates the committed document.
#[test]
fn committed_document_matches_routes() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/api/openapi.json");
    let generated = build_document().to_pretty_json().unwrap() + "\n";
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(path).unwrap_or_default();
    assert!(committed == generated, "crates/core/api/openapi.json is out of date: run with UPDATE_GOLDEN=1");
}
