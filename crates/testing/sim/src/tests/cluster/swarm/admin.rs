//! The administrator: applies edited configurations and issues commands, through any node.
//!
//! That node's database may be out of date. Every command is therefore conditional on the revision that the
//! administrator has seen, so that the assets that it affects are known without following names.

use super::asset::Kind;
use super::config::Config;
use super::data::Consent;
use super::edits::{Edit, Editor};
use super::features::Choices as _;
use super::statistics::{Situation, Statistics, counted_enum};
use crate::tests::cluster::daemon::incarnation_id;
use crate::tests::cluster::specification::{group_name, id};
use crate::tests::cluster::world::World;
use model::stored::{Backup, Command, GroupChange, NodeIntent, Outcome, PROTOCOL, ProtocolRange};
use model::{NodeName, RequestId};
use resource_api::Verb;

counted_enum! {
    /// An action of the administrator other than an edit.
    Action {
        Move,
        Offline,
        Online,
        Drain,
        Pause,
        Resume,
        GroupMaintenance,
        ClusterMaintenance,
        /// `cluster stop`, or `cluster start` if it is stopped.
        StopCluster,
        ClearFailures,
        AcceptDataLoss,
        Upgrade,
        RestartDaemon,
        /// The daemon shuts down gracefully, and its machine reboots.
        Shutdown,
        Backup,
        EvictAndJoin,
        ForceQuorum,
        RestoreBackup,
    }
}

pub(super) fn host_name(host: usize) -> NodeName {
    format!("n{}", host + 1).parse().unwrap()
}

impl World {
    /// Returns the configuration in the database of a node.
    pub(super) fn config_of(&self, node: usize) -> Option<&Config> {
        self.swarm.configs.get(&*self.daemons[node].state.declaration)
    }

    /// Returns a random node whose daemon responds.
    fn pick_admin_node(&mut self) -> Option<usize> {
        let responds = |node: &usize| self.is_daemon_awake(*node) && self.config_of(*node).is_some();
        let nodes: Vec<usize> = self.current_nodes().filter(responds).collect();
        self.rng.choose(&nodes)
    }

    /// Submits a command. If it succeeds, `counts` is added to the statistics.
    pub(super) fn submit(&mut self, node: usize, command: Command, counts: Statistics) -> RequestId {
        let revision = self.daemons[node].state.revision;
        let (text, command) = match command {
            Command::Configure { .. } => (None, command),
            Command::UpdateNode { .. } => (Some("upgrade the protocol".to_owned()), command),
            _ => {
                (Some(format!("{command:?}")), Command::IfUnchanged { revision, command: Box::new(command) })
            }
        };
        let request = self.submit_admin_command(node, command);
        text.inspect(|text| self.record(node, format!("ADMIN {text}")));
        self.swarm.requests.insert(request, counts);
        request
    }

    pub(crate) fn on_admin_outcome(&mut self, node: usize, request: RequestId, outcome: &Outcome) {
        let Some(counts) = self.swarm.requests.remove(&request) else { return };
        self.record(node, format!("ADMIN {outcome}"));
        match outcome {
            Outcome::Done { .. } => self.swarm.statistics.add(&counts),
            _ => self.swarm.data.consents.retain(|consent| consent.request != request),
        }
    }

    /// Returns the command that applies a configuration, which the production parser reads.
    pub(super) fn configure(&mut self, node: usize, config: Config) -> Command {
        self.record(node, format!("APPLY {}", config.summary()));
        let text = config.to_toml();
        let parsed = declaration::parse(&text).unwrap_or_else(|errors| panic!("{errors:?} in\n{text}"));
        self.swarm.history.push(config.clone());
        self.swarm.configs.insert(text.clone(), config);
        let if_revision = Some(self.daemons[node].state.revision);
        Command::Configure { cluster: parsed.cluster, spec: parsed.spec, text, if_revision }
    }

    /// Returns an edit of the configuration that a node has.
    pub(super) fn generate_edit(&mut self, node: usize, allowed: &[Edit]) -> Option<(Config, Vec<Edit>)> {
        let (before, tracks_identity) =
            (self.config_of(node)?.clone(), self.daemons[node].state.supports_protocol(4));
        let allowed: Vec<Edit> =
            allowed.iter().copied().filter(|edit| tracks_identity || edit.keeps_names()).collect();
        let (features, history) = (&self.swarm.features, &self.swarm.history);
        Editor { rng: &mut self.rng, features, history, focus: &mut self.swarm.focus }.edit(&before, &allowed)
    }

    pub(super) fn submit_edit(&mut self, node: usize, config: Config, edits: &[Edit]) -> RequestId {
        let mut counts = Statistics::default();
        edits.iter().for_each(|edit| counts.count(*edit));
        let monitors = self.swarm.nodes.iter().flat_map(|node| node.monitors.values());
        let mut operations =
            monitors.flat_map(|it| it.resources.values()).filter_map(|it| it.operation.as_ref());
        if operations.any(|operation| matches!(operation.call.verb, Verb::Online | Verb::Offline)) {
            counts.count(Situation::EditDuringStartOrStop);
        }
        if self.current_nodes().any(|node| !self.daemons[node].up) {
            counts.count(Situation::EditWithNodeDown);
        }
        let before = self.config_of(node).unwrap_or(&config);
        let only_in = |one: &Config, other: &Config| {
            one.assets().find(|it| it.kind == Kind::Replicated && other.group_of(*it).is_none())
        };
        if let Some((removed, added)) = only_in(before, &config).zip(only_in(&config, before)) {
            self.swarm.data.replaced.extend([removed, added]);
        }
        let command = self.configure(node, config);
        self.submit(node, command, counts)
    }

    pub(super) fn submit_random_edit(&mut self) -> Option<RequestId> {
        let node = self.pick_admin_node()?;
        let (config, edits) = self.generate_edit(node, &self.swarm.features.edits.clone())?;
        Some(self.submit_edit(node, config, &edits))
    }

    pub(super) fn take_random_action(&mut self) -> Option<()> {
        let (node, action) = (self.pick_admin_node()?, self.rng.choose(&self.swarm.features.actions)?);
        match action {
            Action::EvictAndJoin | Action::ForceQuorum | Action::RestoreBackup => {
                return self.begin_procedure(node, action);
            }
            Action::RestartDaemon | Action::Shutdown => {
                self.begin_shutdown(node, action == Action::Shutdown)?;
            }
            Action::Backup => self.take_backup(node),
            _ => {
                let (config, host) =
                    (self.config_of(node)?.clone(), self.rng.index(self.swarm.features.hosts));
                let may_promote = |kind| action != Action::AcceptDataLoss || kind == Kind::Replicated;
                let assets: Vec<_> = config.assets().filter(|asset| may_promote(asset.kind)).collect();
                let group = config.group_of(self.rng.choose(&assets)?)?;
                return self.submit_action(node, action, group.name, host);
            }
        }
        self.swarm.statistics.count(action);
        Some(())
    }

    pub(super) fn take_backup(&mut self, node: usize) {
        self.record(node, "ADMIN backup".to_owned());
        self.swarm.backup = Backup::of_state(&self.daemons[node].state, self.clock(node).wall, String::new());
    }

    /// Submits the command of an action, which concerns this group, this host or both.
    fn submit_action(&mut self, node: usize, action: Action, name: &str, host: usize) -> Option<()> {
        let (state, group) = (self.daemons[node].state.clone(), group_name(name));
        let set_group = |change| Command::SetGroup { group: group.clone(), change };
        let set_intent = |intent| Command::SetNodeIntent { node: host_name(host), intent };
        let command = match action {
            Action::Move => set_group(GroupChange::Move(Some(host_name(host)))),
            Action::Offline => set_group(GroupChange::Offline),
            Action::Online => set_group(GroupChange::Online),
            Action::GroupMaintenance => {
                set_group(GroupChange::Maintenance(!state.groups.get(&group)?.maintenance))
            }
            Action::Drain => set_intent(NodeIntent::Draining),
            Action::Pause => set_intent(NodeIntent::Paused),
            Action::Resume => set_intent(NodeIntent::Active),
            Action::ClusterMaintenance => Command::SetMaintenance { on: !state.maintenance },
            Action::StopCluster => Command::SetStopped { stopped: !state.stopped },
            Action::ClearFailures => Command::ClearFailures { group, resource: None, node: None },
            Action::AcceptDataLoss => Command::AllowPromotion { group, node: host_name(host) },
            _ => self.upgrade_command(node)?,
        };
        let mut counts = Statistics::default();
        counts.count(action);
        let request = self.submit(node, command, counts);
        let accepted_kind = match action {
            Action::Move => Kind::Database,
            Action::AcceptDataLoss => Kind::Replicated,
            _ => return Some(()),
        };
        let asset = self.config_of(node)?.group(name)?.assets().find(|asset| asset.kind == accepted_kind);
        self.swarm.data.consents.extend(asset.map(|asset| Consent { request, host, asset }));
        Some(())
    }

    /// Returns the command of `cluster upgrade`, unless the cluster uses the latest protocol.
    pub(super) fn upgrade_command(&self, node: usize) -> Option<Command> {
        let daemon = &self.daemons[node];
        let own = daemon.state.nodes.get(&id(node)).filter(|_| daemon.state.version() < PROTOCOL.max)?;
        Some(Command::UpdateNode {
            node: id(node),
            endpoints: own.endpoints.clone(),
            protocol: ProtocolRange { min: PROTOCOL.max, ..PROTOCOL },
            software: own.software.clone(),
            incarnation: incarnation_id(daemon.incarnation),
        })
    }
}
