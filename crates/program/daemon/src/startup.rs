//! Opens the data directory, and starts the listeners and tasks of a node.

use crate::http::listen::Listener;
use crate::http::{self, ApiState};
use crate::{StartError, component_host};
use component_manager::{components, guard, rollouts};
use model::stored::SoftwareVersion;
use node_data::plan_record::Bounds;
use node_data::{DataDir, EventLog, PlanRecord, identity};
use node_runtime::config::Config;
use node_runtime::lifecycle;
use node_runtime::subsystems::Subsystems;
use node_runtime::tasks::TaskDriver;

/// Locks the data directory, and begins a new incarnation.
pub(crate) fn open_subsystems(config: Config) -> Result<Subsystems, StartError> {
    let dir = DataDir::take(&config.data_dir)?;
    let incarnations = identity::begin_incarnation(&dir)?;
    let open_log =
        if config.platform.owns_machine() { EventLog::open } else { EventLog::open_without_journal };
    let log = open_log(&dir.events(), config.node.clone())
        .map_err(|source| StartError::Events { path: dir.events(), source })?;
    let plan_record = PlanRecord::open(&dir.plans(), config.node.clone(), Bounds::default(), log.clone())?;
    Ok(Subsystems::new(config, dir, incarnations, log, plan_record)?)
}

/// Starts all listeners and tasks on the current runtime.
pub(crate) fn start(all: &Subsystems, is_real_time: std::io::Result<()>) -> Result<(), StartError> {
    let (node, components) = (&all.node, component_host::component_node(all)?);
    node.log.raise(events::DaemonStarted {
        software: SoftwareVersion::current(),
        incarnation: node.incarnation(),
    });
    if let Err(error) = is_real_time {
        node.log.raise(events::RealTimeRefused { reason: error.to_string() });
    }
    lifecycle::load_identity(node);
    let socket = api_server::local::bind(&node.config.socket)
        .map_err(|source| StartError::Socket { path: node.config.socket.clone(), source })?;
    let router = http::router(ApiState::new(all), components.clone());
    scheduling::spawn(api_server::local::run(socket, router.clone()));
    let tasks = TaskDriver::new(node.log.clone());
    let listener = Listener {
        node: node.clone(),
        heartbeats: all.heartbeats.clone(),
        sender: all.heartbeat_sender.clone(),
        router,
        limiter: http::connection_limit::ConnectionLimiter::default(),
    };
    for index in 0..node.config.endpoints.len() {
        tasks.keep_running("API listener", &listener, move |listener| http::listen::run(listener, index));
    }
    lifecycle::start_tasks(&tasks, all);
    start_component_tasks(&tasks, &components);
    if node.config.platform.owns_machine() {
        start_rollout_tasks(&tasks, &components);
    }
    Ok(())
}

fn start_component_tasks(tasks: &TaskDriver, manager: &component_manager::Node) {
    tasks.keep_running("component watch", manager, components::follow_state);
    tasks.keep_running("component checks", manager, components::check_components);
    tasks.keep_running("component reports", manager, components::report_changes);
}

/// Starts the tasks that use the package manager or replace files.
fn start_rollout_tasks(tasks: &TaskDriver, manager: &component_manager::Node) {
    tasks.keep_running("package guard", manager, guard::sync_guard);
    tasks.keep_running("validated files", manager, rollouts::retain_files);
    tasks.keep_running("bundle packages", manager, rollouts::fetch_bundles);
    tasks.keep_running("rollout order", manager, rollouts::lead);
    tasks.keep_running("rollout stages", manager, rollouts::take_turns);
}
