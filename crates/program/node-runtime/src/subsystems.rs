//! Creates the subsystems of a node, and gives each one the handles that it depends on.

use crate::arbitrating::Arbitration;
use crate::config::Config;
use crate::drill_turns::DrillTurns;
use crate::drills::Drills;
use crate::engine::EngineSupervisor;
use crate::enter::Bootstrap;
use crate::fence_devices::FenceDevices;
use crate::files::GroupFiles;
use crate::force::QuorumForcing;
use crate::forecast::Forecaster;
use crate::heartbeat::Heartbeats;
use crate::heartbeat_sender::HeartbeatSender;
use crate::hello::Hellos;
use crate::hooks::checks::NodeChecks;
use crate::hooks::incidents::Notifier;
use crate::hooks::transitions::GroupHooks;
use crate::leader_state::LeaderState;
use crate::leading::PlanExecution;
use crate::leading::fencing::NodeFencing;
use crate::leases::Leases;
use crate::local_files::LocalFiles;
use crate::manual_fence::FenceTests;
use crate::member::LocalMember;
use crate::outages::OutageHistory;
use crate::planning::Planning;
use crate::platform::Platform;
use crate::reachability::ReachabilityWatch;
use crate::reconcile::Reconciler;
use crate::requirements::RequirementWatch;
use crate::running::LocalResources;
use crate::shutdown_progress::ShutdownProgress;
use crate::status::StatusSources;
use crate::tiebreaker::Tiebreaker;
use crate::types::TypeDirectory;
use model::Incarnation;
use monitor_supervisor::{Monitors, Program, RuntimeDirs};
use node_data::{DataDir, EventLog, PlanRecord};
use peer_network::tls::{self, TlsError};
use std::sync::Arc;

/// Declares [`Subsystems`] and its constructor. A `connected` row passes earlier handles to the `new` of its type.
macro_rules! subsystems {
    (
        given { $($given:ident: $given_type:ident,)* }
        inputs { $($input:ident: $input_type:ty,)* }
        connected { $($visibility:vis $name:ident: $handle:ident($($dependency:ident),*),)* }
    ) => {
        /// The handles of all subsystems. Only the startup and the shutdown use this type.
        pub struct Subsystems {
            $(pub $given: Arc<$given_type>,)*
            $($visibility $name: Arc<$handle>,)*
        }

        fn connect_subsystems($($given: Arc<$given_type>,)* $($input: $input_type,)*) -> Subsystems {
            $(let $name = $handle::new($(&$dependency),*);)*
            Subsystems { $($given,)* $($name,)* }
        }
    };
}

subsystems! {
    given {
        node: LocalMember,
        leading: LeaderState,
        monitors: Monitors,
        plan_record: PlanRecord,
        shutdown: ShutdownProgress,
    }
    inputs {
        turns: &Arc<DrillTurns>,
        join_key: &tls::authority::CertificateAndKey,
    }
    connected {
        pub heartbeat_sender: HeartbeatSender(node),
        pub hellos: Hellos(node),
        pub bootstrap: Bootstrap(node, join_key),
        pub fences: FenceDevices(node),
        pub tiebreaker: Tiebreaker(node, fences),
        pub forcing: QuorumForcing(node, bootstrap, tiebreaker),
        pub type_directory: TypeDirectory(node, monitors),
        pub(crate) reconciler: Reconciler(node, leading, hellos),
        pub reachability: ReachabilityWatch(node, leading, hellos),
        pub(crate) local_files: LocalFiles(node),
        pub running: LocalResources(node, leading, monitors, shutdown, turns, fences, local_files),
        pub(crate) arbitration: Arbitration(node, heartbeat_sender, running),
        pub leases: Leases(node, leading, heartbeat_sender, running),
        pub(crate) requirements: RequirementWatch(node, running),
        pub heartbeats: Heartbeats(node, leading, heartbeat_sender, hellos, running, leases, requirements),
        pub supervisor: EngineSupervisor(node, leading, shutdown, hellos, running, leases),
        pub planning: Planning(node, leading, fences, running, leases),
        pub forecaster: Forecaster(node, leading, fences, tiebreaker, planning),
        pub drills: Drills(node, monitors, shutdown, turns, running),
        pub outages: OutageHistory(node, running),
        pub overview: StatusSources(
            node, leading, heartbeat_sender, fences, reachability, running, requirements, planning, forecaster
        ),
        pub files: GroupFiles(node, monitors, local_files, running, drills, overview),
        pub(crate) executor: PlanExecution(node, leading, plan_record, running, leases, planning),
        pub(crate) node_fencing: NodeFencing(node, leading, fences, leases, planning),
        pub fence_tests: FenceTests(node, fences, overview),
        pub(crate) group_hooks: GroupHooks(node, monitors, shutdown, running),
        pub(crate) node_checks: NodeChecks(node, leading, monitors, running, group_hooks),
        pub notifier: Notifier(node, reachability, running, forecaster, overview),
    }
}

impl Subsystems {
    /// Creates the subsystems of a node that is not a member of any cluster yet. `history` lists the incarnations that
    /// have used the data directory, with the current one last.
    pub fn new(
        config: Config,
        dir: DataDir,
        history: Vec<Incarnation>,
        log: EventLog,
        plan_record: PlanRecord,
    ) -> Result<Self, TlsError> {
        let join_key = tls::authority::generate_self_signed(&config.node)?;
        let listener = tls::serve::non_member_config(&join_key.certificate, &join_key.key)?;
        let monitors = Arc::new(create_monitors(&config, &history, log.clone()));
        let (run_dir, leading) = (monitors.run_dir().to_owned(), Arc::<LeaderState>::default());
        let node = LocalMember::new(config, dir, history, log, run_dir, listener, leading.clone());
        let (shutdown, turns) = Default::default();
        Ok(connect_subsystems(node, leading, monitors, Arc::new(plan_record), shutdown, &turns, &join_key))
    }
}

/// Creates the monitors. Their runtime directories use the first incarnation, a permanent ID of the data directory.
fn create_monitors(config: &Config, history: &[Incarnation], log: EventLog) -> Monitors {
    let first = history.first().copied().unwrap_or(Incarnation([0; 8]));
    let name = config.node.as_str();
    let (dirs, program) = match &config.platform {
        Platform::Machine => {
            (RuntimeDirs::of_node(name, &config.socket, &first.to_string()), Program::built_in())
        }
        Platform::InProcess { program, .. } => (
            RuntimeDirs::without_cgroups(name, config.socket.with_extension("run")),
            Program::restricted_monitor(program),
        ),
    };
    Monitors::new(dirs, program, Program::plugin_host(), move |event| {
        log.raise(event);
    })
}
