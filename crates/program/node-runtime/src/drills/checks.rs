//! Runs the static checks of the groups that this node may own, and records their faults.

use super::comparison::FileComparison;
use super::probes::Probes;
use super::{Drills, is_being_changed, off_thread, open_books, publish};
use crate::drill_turns::Urgency;
use crate::member::LocalMember;
use crate::peer_endpoints;
use baselines::last_ready::ComponentChecks;
use execution::drill::DRILL_PROTOCOL;
use execution::drill::faults::{Fault, FaultKind, NoteKind};
use execution::drill::ledger::{Ledger, is_possible_owner};
use execution::drill::requirements::{GroupChecks, ResourceChecks};
use execution::observation::ServiceFootprint;
use execution::observation::network::describe_unserved_address;
use model::desired::{ClusterSpec, DrillPolicy};
use model::stored::ClusterState;
use model::{GroupName, Moment, NodeId};
use node_data::clock;
use resource_api::ResourceId;
use resource_api::drill::Requirement;
use resource_api::listener::Listener;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

const CHECK_INTERVAL: Duration = Duration::from_secs(6);

/// How long the ID of a user on a group's owner is remembered.
const OWNER_USER_AGE_MAX: Duration = Duration::from_secs(30);

/// The time for the owner's lookup, which may ask a directory service.
const OWNER_USER_TIMEOUT: Duration = Duration::from_secs(8);

/// The findings about the components of each resource, by `GROUP/RESOURCE`.
type ComponentResults = BTreeMap<String, Arc<ComponentChecks>>;

#[derive(Default)]
pub(super) struct Checks {
    components: watch::Sender<ComponentResults>,
    cache: Mutex<Cache>,
    pub(super) probes: Probes,
}

#[derive(Default)]
struct Cache {
    plan: Option<(Arc<ClusterSpec>, Arc<Plan>)>,
    owner_users: BTreeMap<(NodeId, String), (Moment, Option<u32>)>,
    files: FileComparison,
}

/// The checks that follow from the cluster configuration, under the configured names.
pub(super) struct Plan {
    /// Each with whether its drill is a command.
    pub(super) groups: Vec<(GroupName, GroupChecks, bool)>,
    cluster_mounts: BTreeSet<PathBuf>,
}

/// The checks of one group in one round.
struct Round {
    group: GroupName,
    is_standby: bool,
    faults: Vec<Fault>,
    /// The requirements, each with the fault that it becomes if it is not met.
    requirements: Vec<(Requirement, Fault)>,
    /// The listeners that its drill must open.
    listeners: BTreeSet<Listener>,
    /// The node that has the group's disk mounted.
    disk_owner: Option<NodeId>,
}

/// Receives the findings of the component manager.
pub fn set_component_checks(drills: &Drills, checks: ComponentResults) {
    drills.checks.components.send_replace(checks);
}

/// The faults that are accepted for every group that has them.
pub async fn accepted_faults(drills: &Arc<Drills>) -> BTreeSet<String> {
    open_books(drills).await.ledger.accepted_faults()
}

/// Never returns.
pub(crate) async fn check_periodically(drills: Arc<Drills>) {
    loop {
        clock::next_tick(CHECK_INTERVAL).await;
        if drills.node.state().is_ok_and(|state| !state.spec.groups.is_empty())
            && !is_being_changed(&drills).await
        {
            check_groups(&drills, Urgency::Background).await;
        }
    }
}

/// The checks of the groups that this node may own.
pub(super) async fn current_plan(drills: &Drills, state: &Arc<ClusterState>, me: NodeId) -> Arc<Plan> {
    drills.checks.cache.lock().await.plan(state, me).await
}

/// Checks all groups now. In the background, the files are compared with the owner's only if that is due.
pub(super) async fn check_groups(drills: &Arc<Drills>, urgency: Urgency) {
    let Ok(state) = drills.node.state() else { return };
    let Some(me) = drills.node.id().filter(|_| state.supports_protocol(DRILL_PROTOCOL)) else { return };
    let mut cache = drills.checks.cache.lock().await;
    let (plan, mut files) = (cache.plan(&state, me).await, std::mem::take(&mut cache.files));
    let (books, here, of_state) = (open_books(drills).await, drills.clone(), state.clone());
    let (footprints, probed) = (drills.running.footprints.snapshot(), drills.checks.probes.list_faults());
    let mut rounds;
    (rounds, cache.files) = off_thread(move || {
        let components = here.checks.components.borrow().clone();
        let round = |(group, checks, has_command): &(GroupName, GroupChecks, bool)| {
            let is_standby = books.ledger.is_standby(of_state.runtime_names.runtime_group(group));
            let owner =
                of_state.groups.get(group).and_then(|record| record.ownerships.keys().next().copied());
            let mut round = Round::new(group, is_standby, owner.filter(|_| checks.has_disk));
            for resource in &checks.resources {
                let found = components.get(&format!("{group}/{}", resource.name));
                round.add(checks, resource, found.map(Arc::as_ref), *has_command);
                round.add_listeners(resource, footprints.get(&runtime_id(&of_state, group, resource)));
            }
            round.note_unserved_address(checks);
            round
        };
        let mut rounds: Vec<Round> = plan.groups.iter().map(round).collect();
        // A file system may block, and the drills must go on meanwhile.
        drop(books);
        inspect(&mut rounds, &plan.cluster_mounts);
        let standbys =
            rounds.iter().filter(|round| round.is_standby).map(|round| round.group.clone()).collect();
        files.refresh(urgency, (&of_state, me), &plan, &footprints, standbys);
        for round in &mut rounds {
            round.faults.extend(files.list_faults(&round.group).cloned());
            round
                .faults
                .extend(probed.get(&round.group).into_iter().flatten().filter(|_| round.is_standby).cloned());
        }
        (rounds, files)
    })
    .await;
    cache.check_users(&drills.node, &mut rounds).await;
    let (mut books, mut has_changed) = (open_books(drills).await, false);
    for round in rounds {
        has_changed |= record_round(&drills.node, &state, &mut books.ledger, round);
    }
    if has_changed {
        publish(drills, books).await;
    }
}

/// Logs the new alarms, and returns whether the node's report may have changed.
fn record_round(node: &LocalMember, state: &ClusterState, ledger: &mut Ledger, round: Round) -> bool {
    let Round { group, is_standby, faults, listeners, .. } = round;
    let (now, name) = (clock::moment(), state.runtime_names.runtime_group(&group).clone());
    let (previous, previous_notes) = (ledger.fault(&name), ledger.notes(&name));
    let has_changed = previous.is_some() || !previous_notes.is_empty() || !faults.is_empty();
    ledger.record_faults(now, &name, faults, is_standby);
    if let Some(reason) = ledger.fault(&name).filter(|_| previous.is_none()) {
        node.log.raise(events::StandbyCheckFailed { group: group.clone(), reason });
    }
    for (kind, text) in ledger.notes(&name).into_iter().filter(|(kind, _)| !previous_notes.contains_key(kind))
    {
        let group = group.clone();
        match kind {
            NoteKind::LastingDifference => node.log.raise(events::StandbyDiffers { group, reason: text }),
            NoteKind::Expiry => {
                node.log.raise(events::PublishedCertificateExpiring { group, certificate: text });
            }
            NoteKind::OwnerBlocked => node.log.raise(events::OwnerBlocked { group, reason: text }),
            NoteKind::Difference | NoteKind::Unknown => {}
        }
    }
    ledger.set_owner_listeners(now, &name, listeners) || has_changed
}

pub(super) fn runtime_id(state: &ClusterState, group: &GroupName, resource: &ResourceChecks) -> ResourceId {
    let names = &state.runtime_names;
    ResourceId {
        group: names.runtime_group(group).clone(),
        resource: names.runtime_resource(group, &resource.name).clone(),
    }
}

fn inspect(rounds: &mut [Round], cluster_mounts: &BTreeSet<PathBuf>) {
    let (mut inspection, mut results) = (None, BTreeMap::new());
    for round in rounds {
        for (requirement, fault) in &round.requirements {
            let result = results.entry(requirement.clone()).or_insert_with(|| {
                inspection
                    .get_or_insert_with(|| drill::Inspection::new(cluster_mounts))
                    .find_fault(requirement)
            });
            // Several listeners of a service may have the same port.
            let new = result.clone().filter(|text| round.faults.iter().all(|known| known.text != *text));
            round.faults.extend(new.map(|text| Fault { text, ..fault.clone() }));
        }
    }
}

impl Round {
    fn new(group: &GroupName, is_standby: bool, disk_owner: Option<NodeId>) -> Self {
        Self {
            group: group.clone(),
            is_standby,
            faults: Vec::new(),
            requirements: Vec::new(),
            listeners: BTreeSet::new(),
            disk_owner,
        }
    }

    /// The ports that the service has on its owner must be free here. A drill cannot disprove that.
    fn add_listeners(&mut self, resource: &ResourceChecks, footprint: Option<&Arc<ServiceFootprint>>) {
        let Some(footprint) = footprint.filter(|_| self.is_standby && !resource.is_container) else { return };
        let fault = Fault {
            resource: resource.name.clone(),
            kind: FaultKind::Requirement,
            text: String::new(),
            step: None,
        };
        self.requirements
            .extend(footprint.listeners.iter().map(|it| (Requirement::Port(*it), fault.clone())));
        self.listeners.extend(footprint.listeners.iter().filter(|_| resource.step.is_some()));
    }

    /// Call this after all listeners have been added.
    fn note_unserved_address(&mut self, checks: &GroupChecks) {
        let ports = self.requirements.iter().filter_map(|(requirement, fault)| match requirement {
            Requirement::Port(listener) => Some((*listener, fault)),
            _ => None,
        });
        let (listeners, faults): (Vec<Listener>, Vec<&Fault>) = ports.unzip();
        if let Some((text, fault)) =
            describe_unserved_address(&listeners, &checks.virtual_ips).zip(faults.first())
        {
            self.faults.push(Fault { kind: FaultKind::Note(NoteKind::Unknown), text, ..(*fault).clone() });
        }
    }

    /// A drill `command` that passes disproves only that an older file does harm.
    fn add(
        &mut self,
        group: &GroupChecks,
        resource: &ResourceChecks,
        components: Option<&ComponentChecks>,
        has_command: bool,
    ) {
        let fault = |text: &String, step| Fault {
            resource: resource.name.clone(),
            kind: FaultKind::Requirement,
            text: text.clone(),
            step,
        };
        let mut requirements = resource.requirements.clone();
        if let Some(found) = components {
            let problems = found.problems.iter().filter(|_| !resource.has_own_libraries);
            self.faults.extend(problems.map(|text| fault(text, resource.step)));
            self.faults.extend(
                found.older.iter().map(|text| fault(text, resource.step.or(has_command.then_some(0)))),
            );
            requirements.extend(found.programs.iter().cloned().map(Requirement::Program));
            requirements.extend(found.user.clone().map(Requirement::User));
        }
        for requirement in requirements.into_iter().filter(|it| self.is_standby && group.applies(it)) {
            // The copy hides a port that is in use.
            let step = resource.step.filter(|_| !matches!(requirement, Requirement::Port(_)));
            self.requirements.push((requirement, fault(&String::new(), step)));
        }
    }
}

impl Cache {
    async fn plan(&mut self, state: &Arc<ClusterState>, me: NodeId) -> Arc<Plan> {
        if let Some((_, plan)) = self.plan.as_ref().filter(|(spec, _)| Arc::ptr_eq(spec, &state.spec)) {
            return plan.clone();
        }
        let of_state = state.clone();
        let plan = off_thread(move || {
            let all = &of_state.spec.groups;
            let groups = all.iter().filter(|group| is_possible_owner(&of_state, group, me)).map(|group| {
                let has_command = matches!(group.policy.drill, DrillPolicy::Command(_));
                (group.name.clone(), GroupChecks::of(&of_state.spec, group), has_command)
            });
            let mounts =
                all.iter().flat_map(|group| &group.resources).flat_map(|it| it.mounted_directories());
            Arc::new(Plan { groups: groups.collect(), cluster_mounts: mounts.map(PathBuf::from).collect() })
        });
        let plan = plan.await;
        self.plan = (!plan.groups.is_empty()).then(|| (state.spec.clone(), plan.clone()));
        plan
    }

    async fn check_users(&mut self, node: &LocalMember, rounds: &mut [Round]) {
        let mut own_ids = BTreeMap::new();
        for round in rounds {
            for (requirement, fault) in &round.requirements {
                let Requirement::User(user) = requirement else { continue };
                if !own_ids.contains_key(user) {
                    own_ids.insert(user.clone(), user_id(user).await);
                }
                let (text, step) = match (own_ids[user], round.disk_owner) {
                    (None, _) => (format!("user {user} does not exist"), fault.step),
                    (Some(own), Some(owner)) => match self.owner_user_id(node, owner, user).await {
                        Some(other) if other != own => {
                            let ids =
                                format!("has ID {own}, but {other} on the node that has the group's disk");
                            (format!("user {user} {ids}"), None)
                        }
                        _ => continue,
                    },
                    _ => continue,
                };
                round.faults.push(Fault { text, step, ..fault.clone() });
            }
        }
    }

    /// Keeps the last known ID while the owner does not respond.
    async fn owner_user_id(&mut self, node: &LocalMember, owner: NodeId, user: &str) -> Option<u32> {
        let (expires, id) = self.owner_users.entry((owner, user.to_owned())).or_default();
        if *expires <= clock::moment() && node.is_up(owner) {
            *id = node
                .call(owner, peer_endpoints::USER_ID, &user.to_owned(), OWNER_USER_TIMEOUT)
                .await
                .unwrap_or(*id);
            *expires = clock::moment().plus(OWNER_USER_AGE_MAX);
        }
        *id
    }
}

/// The numeric ID of a user on this node.
pub async fn user_id(name: &str) -> Option<u32> {
    // The first read of the file may block on the disk.
    let owned = name.to_owned();
    let account = match off_thread(move || process::local_account(&owned)).await {
        None => process::lookup_account(name).await.ok(),
        local => local,
    };
    account.map(|account| account.ids.uid)
}
