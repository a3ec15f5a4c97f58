//! The route by which an administrator promotes a stale instance, or the copy of an outside primary.

use super::groups::replicated_group;
use crate::http::ApiState;
use crate::http::caller::Administrator;
use api::{
    Changed, PlanInputs, Problem, ProblemKind, PromoteRequest, ReplicaRole, ReplicaState, ReplicaStatus,
    SourceStatus,
};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::stored::{Command, Rejection};
use model::{GroupName, NodeName};
use node_runtime::problems::rejected;
use planner::request::Request;

pub async fn promote(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
    Body(request): Body<PromoteRequest>,
) -> ApiResult<Changed> {
    let node = &api.node;
    let (group, on) = (replicated_group(node, &name)?, &request.on);
    // Without quorum no instance is running, which would hide the cause.
    let quorum = node.quorum_after_restart().await;
    if !quorum.is_reachable() {
        return Err(node.no_quorum(&quorum, false).into());
    }
    if node.state()?.node_named(on).is_none() {
        return Err(rejected(&Rejection::UnknownNode { name: on.to_string() }).into());
    }
    let statuses = node_runtime::status::groups::cluster_groups(&api.overview).await?.groups;
    let replicas = statuses
        .into_iter()
        .find(|status| status.name == group.as_str())
        .and_then(|status| status.replication);
    let replicas = replicas.unwrap_or_default();
    let is_tracked =
        node.state()?.spec.group(&group).is_some_and(|spec| spec.replicated_resource().is_some());
    let target = find_promotable(&group, on, is_tracked.then_some(&replicas))
        .map_err(|refusal| if quorum.has { refusal } else { node.no_quorum(&quorum, false) })?;
    let inputs = super::plan::leader_inputs(&api).await?;
    let revision = inputs.revision;
    check_placement(inputs, &group, &request)?;
    let loss = describe_loss(target, &replicas);
    if request.dry_run {
        return Ok(Json(Changed { revision, text: loss }));
    }
    if !request.accept_data_loss && target.source != Some(SourceStatus::Stopped) {
        let text = format!("group {group} was not promoted on {on}: {loss}");
        let option = if target.source == Some(SourceStatus::Running) { "" } else { " --accept-data-loss" };
        let next = format!("steadfast group promote {group} --on {on}{option}");
        return Err(Problem::new(ProblemKind::Conflict, text).next(next).into());
    }
    let text = format!("group {group} will be promoted on {on}");
    let command = Command::AllowPromotion { group, node: request.on };
    Ok(Json(Changed { revision: node.write(actor, command).await?.revision.0, text }))
}

fn refusal(group: &GroupName, on: &NodeName, reason: &str) -> Problem {
    Problem::new(ProblemKind::Conflict, format!("group {group} cannot be promoted on {on}: {reason}"))
}

/// Returns the instance on `on` if its state allows a promotion. `replicas` is `None` for an untracked group.
fn find_promotable<'r>(
    group: &GroupName,
    on: &NodeName,
    replicas: Option<&'r Vec<ReplicaStatus>>,
) -> Result<&'r ReplicaStatus, Problem> {
    let move_command = format!("steadfast group move {group} --to {on}");
    let show_command = format!("steadfast group show {group}");
    let refuse = |reason: &str, next: String| Err(refusal(group, on, reason).next(next));
    let Some(replicas) = replicas.filter(|all| all.iter().all(|replica| replica.in_sync.is_some())) else {
        return refuse("the cluster does not track the replicas of this group", move_command);
    };
    match replicas.iter().find(|replica| replica.role == ReplicaRole::Primary) {
        Some(primary) if primary.node == on.as_str() => {
            return refuse("it is the primary already", show_command);
        }
        Some(primary) if replicas.iter().any(|own| own.node == on.as_str() && own.in_sync == Some(false)) => {
            let reason = format!(
                "{0} is the primary; a move works once {on} is in sync. To give up the data of {0} instead, first \
                 stop its daemon",
                primary.node
            );
            return refuse(&reason, show_command);
        }
        Some(primary) => {
            return refuse(
                &format!("{} is the primary, and a move loses no data", primary.node),
                move_command,
            );
        }
        None => {}
    }
    let running =
        replicas.iter().find(|replica| replica.node == on.as_str() && replica.role != ReplicaRole::Down);
    let Some(target) = running else {
        return refuse("no instance is running on that node", format!("steadfast explain {group}"));
    };
    match target.state {
        ReplicaState::Recovering
        | ReplicaState::Cloning
        | ReplicaState::Rewinding
        | ReplicaState::Blocked => {
            let problem = target.problem.as_ref().map_or_else(String::new, |problem| format!(": {problem}"));
            refuse(&format!("its instance is {}{problem}", target.state), show_command)
        }
        _ => Ok(target),
    }
}

/// Checks that the planner would promote the instance. Consent that has no effect now must not be recorded, because it
/// would take effect at some later time.
fn check_placement(
    mut inputs: PlanInputs,
    group: &GroupName,
    request: &PromoteRequest,
) -> Result<(), Problem> {
    Request::Promote(group.clone(), request.on.clone()).apply(&inputs.spec, &mut inputs.view);
    let report = planner::explain(&inputs.spec, &inputs.view, group);
    let primary = report.iter().flat_map(|report| &report.places).find(|place| place.primary);
    let reason = match primary {
        Some(place) if place.node == request.on => return Ok(()),
        Some(place) => format!("the instance on {} is being promoted", place.node),
        None => {
            let placement = report.as_ref().map_or("the group is not placed", |report| &report.reason);
            format!("the planner would not promote it ({placement})")
        }
    };
    Err(refusal(group, &request.on, &reason).next(format!("steadfast explain {group}")))
}

/// Describes the data that a promotion of `target` gives up.
fn describe_loss(target: &ReplicaStatus, replicas: &[ReplicaStatus]) -> String {
    let node = &target.node;
    let members = replicas.iter().filter(|replica| replica.in_sync == Some(true) && replica.node != *node);
    let members: Vec<&str> = members.map(|replica| replica.node.as_str()).collect();
    let loss = match (target.state, &target.position) {
        _ if target.source == Some(SourceStatus::Running) => {
            "the outside primary is running, and its further writes would be lost; shut it down first"
                .to_owned()
        }
        _ if target.source == Some(SourceStatus::Stopped) => {
            format!("the outside primary is stopped, and {node} has all its writes")
        }
        _ if target.source.is_some() => format!(
            "the outside primary may have writes that {node} lacks, and may accept more: {}",
            target.problem.as_deref().unwrap_or("its state is not known yet; try again in a few seconds")
        ),
        (ReplicaState::Empty, _) => {
            format!("{node} has no data, so the group would start with an empty database")
        }
        (ReplicaState::Idle, _) => {
            format!("the database on {node} would replace the one on every other node")
        }
        (_, Some(position)) => {
            format!("all writes after position {position}, where {node} ends, would be lost")
        }
        (_, None) => format!("all writes that {node} has not received would be lost"),
    };
    match members.is_empty() {
        true => loss,
        false => format!("{loss}; to lose nothing, bring back {} instead", members.join(" or ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    /// n1 is the lost primary, and the only member of the in-sync set.
    fn replicas_with(n2: &Value) -> Vec<ReplicaStatus> {
        from_value(json!([{ "node": "n1", "role": "down", "state": "unknown", "in_sync": true }, n2]))
            .unwrap()
    }

    fn n2(role: &str, state: &str) -> Value {
        json!({ "node": "n2", "role": role, "state": state, "in_sync": false })
    }

    fn refusal_text(on: &str, replicas: Option<&Vec<ReplicaStatus>>) -> String {
        let problem = find_promotable(&"db".parse().unwrap(), &on.parse().unwrap(), replicas).unwrap_err();
        serde_json::to_string(&problem).unwrap()
    }

    #[test]
    fn instance_that_cannot_be_promoted_is_refused() {
        let blocked = json!({
            "node": "n2", "role": "replica", "state": "blocked", "in_sync": false, "problem": "the disk is full",
        });
        for (on, instance, expected) in [
            ("n1", n2("replica", "disconnected"), "no instance is running on that node"),
            ("n3", n2("replica", "disconnected"), "no instance is running on that node"),
            ("n2", n2("replica", "cloning"), "its instance is cloning"),
            ("n2", n2("replica", "rewinding"), "its instance is rewinding"),
            ("n2", n2("replica", "recovering"), "its instance is recovering"),
            ("n2", blocked, "its instance is blocked: the disk is full"),
            ("n2", n2("primary", "primary"), "it is the primary already"),
            ("n1", n2("primary", "primary"), "steadfast group move db --to n1"),
            ("n2", json!({ "node": "n2", "role": "replica", "state": "unknown" }), "does not track"),
        ] {
            let text = refusal_text(on, Some(&replicas_with(&instance)));
            assert!(text.contains(expected), "{text}");
        }
        assert!(refusal_text("n2", None).contains("does not track"));
        let mut replicas = replicas_with(&n2("replica", "disconnected"));
        replicas[0].role = ReplicaRole::Primary;
        assert!(refusal_text("n2", Some(&replicas)).contains("a move works once n2 is in sync"));
    }

    #[test]
    fn loss_depends_on_the_data_of_the_instance() {
        let loss = |instance: Value| {
            let replicas = replicas_with(&instance);
            let target =
                find_promotable(&"db".parse().unwrap(), &"n2".parse().unwrap(), Some(&replicas)).unwrap();
            describe_loss(target, &replicas)
        };
        let mut stale = n2("replica", "disconnected");
        assert!(loss(stale.clone()).starts_with("all writes that n2 has not received would be lost"));
        stale["position"] = json!("0/3000060 on timeline 2");
        assert_eq!(
            loss(stale),
            "all writes after position 0/3000060 on timeline 2, where n2 ends, would be lost; to lose nothing, \
             bring back n1 instead"
        );
        assert!(loss(n2("replica", "empty")).contains("an empty database"));
        assert!(loss(n2("replica", "idle")).contains("would replace"));
    }
}
