//! The state machine: applies changes to the replicated state.
//!
//! [`apply`] advances the state by one proposal. Every replica calls it with the same proposals in the same order and
//! must reach the same state. It therefore uses no clock (a proposal carries its timestamp), no randomness (a proposal
//! carries its IDs), and no collection whose iteration order can differ between processes.
//!
//! * Changes are atomic: each command performs all its checks before it modifies the state.
//! * An accepted change increments the revision. A command that finds the requested state already in place is accepted
//!   without incrementing it.
//! * Changes that clients request are distinguished from those that nodes make themselves: an `if_revision`
//!   precondition holds until a client has made another change.
//! * A rejected command changes only the cache of recent requests, and returns the reason.
//! * A repeated request returns its original outcome and is not applied again.
//! * Ownerships change only as `invariants` permits. Builds with debug assertions check this after each command.
//!
//! There is one module per family of commands. Authorization is checked by the API, and the validity of values is
//! enforced by their types.

mod admission;
mod attributes;
mod components;
mod config_history;
mod configure;
mod credentials;
mod desired_state;
mod fencing;
mod files;
mod form;
mod invariants;
mod members;
mod migration;
mod needs;
mod os_updates;
mod ownership;
mod recent;
mod replicas;
pub mod reservation_rules;
mod reservations;
mod restart_grace;
mod restore;
mod rollouts;
mod rotation;
mod secrets;
mod tokens;
mod vote_places;
mod withdrawals;

pub use fencing::apply_fencing_change;
pub use files::check_room_for_files;

use admission::MemberKind;
use events::Draft;
use model::NodeId;
use model::Timestamp;
use model::stored::{Actor, ClusterState, Command, FailureRecord, NewOwner, Outcome, Proposal, Rejection};

/// The effect of an accepted command.
struct Accepted {
    /// Whether the state changed.
    changed: bool,
    /// The member that the command created.
    node: Option<NodeId>,
    /// Whether the change counts as an ownership change, which advances `owned_as_of`.
    ownership_changed: bool,
    /// The events to log.
    notices: Vec<Draft>,
}

impl Accepted {
    fn changed(notice: impl Into<Draft>) -> Self {
        Self { changed: true, notices: vec![notice.into()], ..Self::unchanged() }
    }

    fn without_event() -> Self {
        Self { changed: true, ..Self::unchanged() }
    }

    fn unchanged() -> Self {
        Self { changed: false, node: None, ownership_changed: false, notices: Vec::new() }
    }

    fn affects_ownership(self) -> Self {
        Self { ownership_changed: true, ..self }
    }

    fn with_node(self, node: NodeId) -> Self {
        Self { node: Some(node), ..self }
    }
}

type CommandResult = Result<Accepted, Rejection>;

/// The timestamp and the actor of the proposal that is being applied.
struct CommandContext<'a> {
    at: Timestamp,
    actor: &'a Actor,
}

impl CommandContext<'_> {
    fn actor_name(&self) -> String {
        self.actor.to_string()
    }
}

/// Applies a proposal, and returns its outcome and the events to log.
pub fn apply(state: &mut ClusterState, proposal: &Proposal) -> (Outcome, Vec<Draft>) {
    if let Some(outcome) = recent::cached_outcome(state, proposal.request) {
        return (outcome.clone(), Vec::new());
    }
    let version = state.version();
    let before = cfg!(debug_assertions).then(|| invariants::Ownerships::of(state));
    let (outcome, notices) = match apply_command(
        state,
        CommandContext { at: proposal.at, actor: &proposal.actor },
        &proposal.command,
    ) {
        Ok(mut accepted) => {
            members::preserve_protocol_version(state, version);
            if version < 4 && state.supports_protocol(4) {
                continuity::adopt_earlier_records(state);
            }
            if accepted.changed {
                state.revision = state.revision.next();
                if accepted.ownership_changed {
                    state.owned_as_of = state.revision;
                    accepted.notices.extend(migration::follow_ownerships(state));
                }
                if !matches!(proposal.actor, Actor::Node(_)) {
                    state.requested = state.revision;
                }
            }
            (Outcome::Done { revision: state.revision, node: accepted.node }, accepted.notices)
        }
        Err(rejection) => (Outcome::Refused(rejection), Vec::new()),
    };
    debug_assert_eq!(before.map(|before| before.check_change(state)), Some(Ok(())), "{outcome:?}");
    recent::cache_outcome(state, proposal.request, outcome.clone());
    (outcome, notices)
}

fn apply_command(state: &mut ClusterState, ctx: CommandContext, command: &Command) -> CommandResult {
    match command {
        Command::Form { cluster, node } => form::form(state, &ctx, cluster, node),
        Command::Restore { cluster, node, backup } => {
            restore::form_from_backup(state, &ctx, cluster, node, backup)
        }
        _ => apply_to_cluster(state, ctx, command),
    }
}

/// Applies a command that needs a formed cluster.
fn apply_to_cluster(state: &mut ClusterState, ctx: CommandContext, command: &Command) -> CommandResult {
    let cluster = state.cluster.as_ref().ok_or(Rejection::NotFormed)?.name.clone();
    match command {
        Command::IfUnchanged { revision, command } => match state.unchanged_since(*revision) {
            true => apply_command(state, ctx, command),
            false => Err(Rejection::RevisionMoved { expected: *revision, current: state.revision }),
        },
        // Not reached: `apply_command` handles both.
        Command::Form { .. } | Command::Restore { .. } => Err(Rejection::AlreadyFormed),
        Command::ConfirmOldNodeDown { node } => Ok(restore::confirm_old_node(state, &ctx, *node)),
        Command::Configure { cluster: given, spec, text, if_revision } => {
            let new = configure::NewConfiguration { cluster: given, spec, text, if_revision };
            configure::configure(state, &ctx, &cluster, &new)
        }
        Command::CreateToken { token, secret_hash, node, expires, witness } => {
            let (node, expires, witness) = (node.as_ref(), *expires, *witness);
            let token = tokens::NewToken { id: *token, secret_hash, node, expires, witness };
            tokens::create(state, &ctx, &token)
        }
        Command::Admit { token, secret_hash, node } => {
            admission::admit(state, &ctx, *token, secret_hash, node, MemberKind::Node)
        }
        Command::AdmitWitness { token, secret_hash, witness } => {
            admission::admit(state, &ctx, *token, secret_hash, witness, MemberKind::Witness)
        }
        Command::SetVotePlace { place } => vote_places::set(state, &ctx, place),
        Command::NumberVotePlace { node, number } => vote_places::raise_number(state, *node, *number),
        Command::Confirm { node } => admission::confirm(state, &ctx, *node),
        Command::UpdateNode { node, endpoints, protocol, software, incarnation } => {
            let now =
                members::MemberReport { endpoints, protocol: *protocol, software, incarnation: *incarnation };
            members::update(state, &ctx, *node, &now)
        }
        Command::UpdateFencing { node, change } => fencing::update(state, *node, change),
        Command::ReportTypes { node, types } => members::report_types(state, *node, types),
        Command::Evict { node } => members::evict(state, &ctx, node),
        Command::Own { group, node, if_generation, failover } => {
            let (group, if_generation, failover) = (group.clone(), *if_generation, *failover);
            ownership::assign_all(state, &ctx, &[NewOwner { group, node: *node, if_generation, failover }])
        }
        Command::OwnAll { owners } => ownership::assign_all(state, &ctx, owners),
        Command::Release { node, ownerships } => ownership::release(state, ctx.at, *node, ownerships),
        Command::Revoke { node, ownerships } => ownership::revoke(state, ctx.at, *node, ownerships),
        Command::BeginRestartGrace { node, incarnation, ownerships } => {
            Ok(restart_grace::begin(state, ctx.at, *node, *incarnation, ownerships))
        }
        Command::EndRestartGrace { node, groups } => Ok(restart_grace::end(state, *node, groups)),
        Command::BeginMigration { .. }
        | Command::AdvanceMigration { .. }
        | Command::SetPrimary { .. }
        | Command::ChangeReplicas { .. }
        | Command::AllowPromotion { .. }
        | Command::RestartInstances { .. }
        | Command::DistrustReplicas {}
        | Command::ChangeReservation { .. }
        | Command::ConfirmConfiguration { .. }
        | Command::ConfirmDown { .. }
        | Command::ConfirmWithdrawals { .. }
        | Command::ConfirmStopped { .. } => apply_to_writers(state, &ctx, command),
        Command::RecordFailure { .. } | Command::ClearFailures { .. } | Command::ClearFailedStarts { .. } => {
            apply_to_failures(state, &ctx, command)
        }
        Command::SetAttribute { node, name, value } => attributes::set(state, *node, name, value.as_ref()),
        Command::SetGroup { group, change } => desired_state::set_group(state, &ctx, group, change),
        Command::SetNodeIntent { node, intent } => desired_state::set_intent(state, &ctx, node, *intent),
        Command::SetMaintenance { on } => Ok(desired_state::set_maintenance(state, &ctx, *on)),
        Command::SetStopped { stopped } => Ok(desired_state::set_stopped(state, &ctx, *stopped)),
        Command::ReportCapabilities { node, capabilities } => {
            members::report_capabilities(state, *node, capabilities)
        }
        Command::SettleProfile { profile } => Ok(configure::settle_profile(state, *profile)),
        Command::CreateCredential { .. }
        | Command::RevokeCredential { .. }
        | Command::SetSecret { .. }
        | Command::EndSessions {}
        | Command::RotateKeys { .. }
        | Command::AdvanceRotation { .. }
        | Command::SetMemberKeys { .. } => apply_to_access(state, &ctx, command),
        Command::PublishFiles { group, contents, if_version } => {
            files::publish(state, &ctx, group, contents, *if_version)
        }
        Command::ReportFiles { group, node, report } => Ok(files::record_report(state, group, *node, report)),
        Command::InstallBaseline { .. }
        | Command::AddSigner { .. }
        | Command::RemoveSigner { .. }
        | Command::ReportReadiness { .. }
        | Command::StartRollout { .. }
        | Command::AdvanceRollout { .. }
        | Command::ControlRollout { .. }
        | Command::RecordUse { .. } => apply_to_components(state, &ctx, command),
        // Not reached: data nodes unseal commands on receipt, and a witness applies no commands.
        Command::Sealed { .. } => Ok(Accepted::unchanged()),
    }
}

/// Applies a command that records or clears the failures of a group.
fn apply_to_failures(state: &mut ClusterState, ctx: &CommandContext, command: &Command) -> CommandResult {
    match command {
        Command::RecordFailure { group, resource, node, at_start, reason } => {
            let (resource, reason) = (resource.clone(), reason.clone());
            let failure = FailureRecord { resource, node: *node, at: ctx.at, at_start: *at_start, reason };
            Ok(desired_state::record_failure(state, group, failure))
        }
        Command::ClearFailures { group, resource, node } => {
            desired_state::clear_failures(state, ctx, group, resource.as_ref(), *node)
        }
        Command::ClearFailedStarts { group, resource, node, until } => {
            Ok(desired_state::clear_failed_starts(state, group, resource, *node, *until))
        }
        // Not reached: `apply_to_cluster` handles all other commands.
        _ => Ok(Accepted::unchanged()),
    }
}

/// Applies a command that concerns credentials, secrets or keys.
fn apply_to_access(state: &mut ClusterState, ctx: &CommandContext, command: &Command) -> CommandResult {
    match command {
        Command::CreateCredential { name, kind, role, expires } => {
            credentials::create(state, ctx, name, kind, *role, *expires)
        }
        Command::RevokeCredential { name } => credentials::revoke(state, ctx, name),
        Command::SetSecret { name, value } => secrets::set_or_remove(state, ctx, name, value.as_ref()),
        Command::EndSessions {} => Ok(credentials::end_sessions(state, ctx)),
        Command::RotateKeys { keys } => rotation::begin(state, ctx, keys),
        Command::AdvanceRotation { number, stage } => Ok(rotation::advance(state, *number, *stage)),
        Command::SetMemberKeys { node, rotation, certificate, wrapping_key } => {
            let (rotation, wrapping_key) = (*rotation, wrapping_key.as_ref());
            rotation::set_member_keys(
                state,
                *node,
                &rotation::MemberKeys { rotation, certificate, wrapping_key },
            )
        }
        // Not reached: `apply_to_cluster` handles all other commands.
        _ => Ok(Accepted::unchanged()),
    }
}

/// Applies a command that concerns baselines, signers or rollouts.
fn apply_to_components(state: &mut ClusterState, ctx: &CommandContext, command: &Command) -> CommandResult {
    match command {
        Command::InstallBaseline { baseline } => components::install(state, ctx, baseline),
        Command::AddSigner { name, public_key, private_key, expires } => {
            let private_key = private_key.as_ref();
            let signer = components::NewSigner { name, public_key, private_key, expires: *expires };
            components::add_signer(state, ctx, &signer)
        }
        Command::RemoveSigner { name } => components::remove_signer(state, ctx, name),
        Command::ReportReadiness { node, readiness } => components::report_readiness(state, *node, readiness),
        Command::StartRollout { purpose, target, order, soak_s } => {
            let new = rollouts::NewRollout { purpose, target: target.as_ref(), order, soak_s: *soak_s };
            rollouts::start(state, ctx, &new)
        }
        Command::AdvanceRollout { rollout, change } => rollouts::advance(state, ctx, *rollout, change),
        Command::ControlRollout { control } => rollouts::control(state, ctx, control.clone()),
        Command::RecordUse { subject, files } => components::record_use(state, subject, files),
        // Not reached: `apply_to_cluster` handles all other commands.
        _ => Ok(Accepted::unchanged()),
    }
}

/// Applies a command that changes which node may write a group's data: migrations, primaries, reservations, and
/// confirmations of what runs on a node.
fn apply_to_writers(state: &mut ClusterState, ctx: &CommandContext, command: &Command) -> CommandResult {
    match command {
        Command::BeginMigration { group, source, target, if_generation } => {
            migration::begin(state, ctx, group, (*source, *target), *if_generation)
        }
        Command::AdvanceMigration { group, node, generation, result } => {
            Ok(migration::advance(state, group, (*node, *generation), result))
        }
        Command::SetPrimary { group, node, generation, primary } => {
            ownership::set_primary(state, group, *node, *generation, *primary)
        }
        Command::ChangeReplicas { group, node, generation, request } => {
            replicas::apply_request(state, group, (*node, *generation), request)
        }
        Command::AllowPromotion { group, node } => replicas::allow_promotion(state, ctx, group, node),
        Command::RestartInstances { group } => replicas::request_restart(state, ctx, group),
        Command::DistrustReplicas {} => {
            let accepted = replicas::distrust_records(state);
            Ok(Accepted { changed: reservations::distrust_records(state) || accepted.changed, ..accepted })
        }
        Command::ChangeReservation { group, resource, node, generation, change } => {
            reservations::apply_change(state, (group, resource), (*node, *generation), change)
        }
        Command::ConfirmConfiguration { node, ownerships, as_of } => {
            needs::confirm(state, *node, ownerships, *as_of)
        }
        Command::ConfirmWithdrawals { node, as_of } => Ok(withdrawals::confirm(state, *node, *as_of)),
        Command::ConfirmDown { node, incarnation } => ownership::confirm_down(state, ctx, node, *incarnation),
        Command::ConfirmStopped { node, ownerships } => {
            Ok(reservations::confirm_stopped(state, *node, ownerships))
        }
        // Not reached: `apply_to_cluster` handles all other commands.
        _ => Ok(Accepted::unchanged()),
    }
}
