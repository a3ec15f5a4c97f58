//! The state machine: applies changes to the replicated state.
//!
//! [`apply`] takes the state and a proposal, and leaves the next state. Every replica calls it with
//! the same proposals in the same order and must come to the same state, so there is no clock (a
//! proposal carries its time), no randomness (it carries its ids) and nothing whose order could
//! differ between processes.
//!
//! * A change happens whole or not at all: each command first checks everything, then changes.
//! * An accepted change adds one to the revision. One that finds everything as it asks for is
//!   accepted and adds nothing.
//! * What somebody asked for is told apart from what nodes write of themselves: `if_revision` holds
//!   as long as nobody has asked for anything since.
//! * A refused one changes nothing but the memory of recent requests, and says why.
//! * A request that was decided before is answered as before and not done again.
//!
//! One file per family of commands. Not here: who may ask (the API checks that), and what the
//! commands' values may look like (their types hold that).

mod admission;
mod attributes;
mod components;
mod configure;
mod credentials;
mod fencing;
mod form;
mod members;
mod needs;
mod ownership;
mod recent;
mod restart_grace;
mod rollouts;
mod tokens;
mod vote_places;
mod wanted_state;

pub use fencing::apply_fencing_change;

use admission::Part;
use events::Draft;
use model::NodeId;
use model::Timestamp;
use model::stored::{Actor, ClusterState, Command, FailureRecord, NewOwner, Outcome, Proposal, Rejection};

/// The effect of an accepted command.
struct Accepted {
    /// Whether it changed anything.
    changed: bool,
    /// The node it made.
    node: Option<NodeId>,
    /// Whether anything is owned otherwise than before.
    owned: bool,
    /// What to tell of it.
    notices: Vec<Draft>,
}

impl Accepted {
    fn changed(notice: impl Into<Draft>) -> Self {
        Self { changed: true, notices: vec![notice.into()], ..Self::as_it_is() }
    }

    fn quietly() -> Self {
        Self { changed: true, ..Self::as_it_is() }
    }

    fn as_it_is() -> Self {
        Self { changed: false, node: None, owned: false, notices: Vec::new() }
    }

    fn owned(self) -> Self {
        Self { owned: true, ..self }
    }

    fn with_node(self, node: NodeId) -> Self {
        Self { node: Some(node), ..self }
    }
}

type Verdict = Result<Accepted, Rejection>;

/// The circumstances of a command.
struct Asked<'a> {
    at: Timestamp,
    actor: &'a Actor,
}

impl Asked<'_> {
    fn by(&self) -> String {
        self.actor.to_string()
    }
}

/// Applies a proposal: what became of it, and what to tell.
pub fn apply(state: &mut ClusterState, proposal: &Proposal) -> (Outcome, Vec<Draft>) {
    if let Some(outcome) = recent::outcome_of(state, proposal.request) {
        return (outcome.clone(), Vec::new());
    }
    let version = state.version();
    let (outcome, notices) =
        match decide(state, Asked { at: proposal.at, actor: &proposal.actor }, &proposal.command) {
            Ok(accepted) => {
                members::keep_version(state, version);
                if accepted.changed {
                    state.revision = state.revision.next();
                    if accepted.owned {
                        state.owned_as_of = state.revision;
                    }
                    if !matches!(proposal.actor, Actor::Node(_)) {
                        state.requested = state.revision;
                    }
                }
                (Outcome::Done { revision: state.revision, node: accepted.node }, accepted.notices)
            }
            Err(rejection) => (Outcome::Refused(rejection), Vec::new()),
        };
    recent::remember(state, proposal.request, outcome.clone());
    (outcome, notices)
}

fn decide(state: &mut ClusterState, asked: Asked, command: &Command) -> Verdict {
    if let Command::Form { cluster, node } = command {
        return form::form(state, &asked, cluster, node);
    }
    let cluster = state.cluster.as_ref().ok_or(Rejection::NotFormed)?.name.clone();
    match command {
        Command::IfUnchanged { revision, command } => match state.unchanged_since(*revision) {
            true => decide(state, asked, command),
            false => Err(Rejection::RevisionMoved { expected: *revision, current: state.revision }),
        },
        Command::EndSessions {} => Ok(credentials::end_sessions(state, &asked)),
        // Decided above.
        Command::Form { .. } => Err(Rejection::AlreadyFormed),
        Command::Configure { cluster: given, spec, text, if_revision } => {
            let wanted = configure::NewConfiguration { given, spec, text, if_revision };
            configure::configure(state, &asked, &cluster, &wanted)
        }
        Command::CreateToken { token, secret_hash, node, expires, witness } => {
            let (node, expires, witness) = (node.as_ref(), *expires, *witness);
            let token = tokens::NewToken { id: *token, secret_hash, node, expires, witness };
            tokens::create(state, &asked, &token)
        }
        Command::Admit { token, secret_hash, node } => {
            admission::admit(state, &asked, *token, secret_hash, node, Part::Node)
        }
        Command::AdmitWitness { token, secret_hash, witness } => {
            admission::admit(state, &asked, *token, secret_hash, witness, Part::Witness)
        }
        Command::SetVotePlace { place } => vote_places::set(state, &asked, place),
        Command::NumberVotePlace { node, number } => vote_places::number(state, *node, *number),
        Command::Confirm { node } => admission::confirm(state, &asked, *node),
        Command::UpdateNode { node, endpoints, protocol, software, incarnation } => {
            let now =
                members::Present { endpoints, protocol: *protocol, software, incarnation: *incarnation };
            members::update(state, &asked, *node, &now)
        }
        Command::UpdateFencing { node, change } => fencing::update(state, *node, change),
        Command::ReportTypes { node, types } => members::report_types(state, *node, types),
        Command::Evict { node } => members::evict(state, &asked, node),
        Command::Own { group, node, if_generation, failover } => {
            let (group, if_generation, failover) = (group.clone(), *if_generation, *failover);
            ownership::own_all(state, &asked, &[NewOwner { group, node: *node, if_generation, failover }])
        }
        Command::OwnAll { owners } => ownership::own_all(state, &asked, owners),
        Command::Release { node, copies } => ownership::release(state, asked.at, *node, copies),
        Command::Revoke { node, copies } => ownership::revoke(state, asked.at, *node, copies),
        Command::ConfirmConfiguration { node, copies, as_of } => needs::confirm(state, *node, copies, *as_of),
        Command::BeginRestartGrace { node, incarnation, copies } => {
            Ok(restart_grace::begin(state, asked.at, *node, *incarnation, copies))
        }
        Command::EndRestartGrace { node, groups } => Ok(restart_grace::end(state, *node, groups)),
        Command::SetPrimary { group, node, generation, primary } => {
            ownership::set_primary(state, group, *node, *generation, *primary)
        }
        Command::ConfirmDown { node, incarnation } => {
            ownership::confirm_down(state, &asked, node, *incarnation)
        }
        Command::RecordFailure { group, resource, node, at_start, reason } => {
            let (resource, reason) = (resource.clone(), reason.clone());
            let failure = FailureRecord { resource, node: *node, at: asked.at, at_start: *at_start, reason };
            Ok(wanted_state::record_failure(state, group, failure))
        }
        Command::SetAttribute { node, name, value } => attributes::set(state, *node, name, value.as_ref()),
        Command::ClearFailures { group, resource, node } => {
            wanted_state::clear_failures(state, &asked, group, resource.as_ref(), *node)
        }
        Command::SetGroup { group, change } => wanted_state::set_group(state, &asked, group, change),
        Command::SetNodeIntent { node, intent } => wanted_state::set_intent(state, &asked, node, *intent),
        Command::SetMaintenance { on } => Ok(wanted_state::set_maintenance(state, &asked, *on)),
        Command::ReportMeans { node, means } => members::report_means(state, *node, means),
        Command::SettleProfile { profile } => Ok(configure::settle(state, *profile)),
        Command::CreateCredential { name, kind, role, expires } => {
            credentials::create(state, &asked, name, kind, *role, *expires)
        }
        Command::RevokeCredential { name } => credentials::revoke(state, &asked, name),
        Command::InstallBaseline { baseline } => components::install(state, &asked, baseline),
        Command::AddSigner { name, public_key, private_key, expires } => {
            let private_key = private_key.as_ref();
            let signer = components::Signer { name, public_key, private_key, expires: *expires };
            components::add_signer(state, &asked, &signer)
        }
        Command::RemoveSigner { name } => components::remove_signer(state, &asked, name),
        Command::ReportReadiness { node, readiness } => components::report_readiness(state, *node, readiness),
        Command::StartRollout { purpose, target, order, soak_s } => {
            let wanted = rollouts::NewRollout { purpose, target: target.as_ref(), order, soak_s: *soak_s };
            rollouts::start(state, &asked, &wanted)
        }
        Command::AdvanceRollout { rollout, change } => rollouts::advance(state, &asked, *rollout, change),
        Command::ControlRollout { control } => rollouts::control(state, &asked, control.clone()),
        Command::RecordUse { subject, files } => components::record_use(state, subject, files),
        // Data nodes unseal what they receive, and a witness applies nothing.
        Command::Sealed { .. } => Ok(Accepted::as_it_is()),
    }
}
