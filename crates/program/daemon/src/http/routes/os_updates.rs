//! The route that starts a rolling OS update.

use crate::http::caller::Administrator;
use api::{OsUpdateRequest, RolloutRequest, RolloutStarted};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::{Extension, Json};
use component_manager::rollouts::begin;
use model::stored::{OsUpdate, RebootPolicy, RolloutPurpose};

pub async fn start_os_update(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Body(request): Body<OsUpdateRequest>,
) -> ApiResult<RolloutStarted> {
    let OsUpdateRequest { command, reboot, timeout_s, reboot_timeout_s, nodes, soak_s, dry_run } = request;
    let reboot = match reboot {
        api::RebootPolicy::IfRequired => RebootPolicy::IfRequired,
        api::RebootPolicy::Always => RebootPolicy::Always,
        api::RebootPolicy::Never => RebootPolicy::Never,
    };
    let purpose = RolloutPurpose::OsUpdate(OsUpdate { command, reboot, timeout_s, reboot_timeout_s });
    let rollout = RolloutRequest { target: None, nodes, soak_s, dry_run };
    begin(&components, actor, purpose, None, &rollout).await.map(Json).map_err(Into::into)
}
