//! Runs the `[[group.hook]]` commands when this node gains or loses a group.
//!
//! This task only observes the runner, so no start, stop or takeover can wait for a command. The commands of one group
//! run one after another. If the state changes several times meanwhile, only the commands for the latest state follow.
//! The last state of each group is kept until the next boot, so that a restarted daemon does not repeat its commands.

use super::{HookError, build_job_as, run_to_success};
use crate::member::LocalMember;
use crate::running::{LocalResources, with_runner};
use crate::shutdown_progress::ShutdownProgress;
use model::GroupName;
use model::desired::{GroupHook, GroupSpec, HookState};
use monitor_supervisor::Monitors;
use resource_api::Note;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The interval at which the cluster configuration is checked for new hooks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which running hooks are checked for completion.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The longest time for which a shutdown waits for hooks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// The signals between the task that runs the hooks and the rest of the daemon.
pub(crate) struct GroupHooks {
    node: Arc<LocalMember>,
    monitors: Arc<Monitors>,
    shutdown: Arc<ShutdownProgress>,
    running: Arc<LocalResources>,
    changed: Notify,
    /// The hooks for the current states have finished, and the daemon is shutting down.
    is_finished: AtomicBool,
}

impl GroupHooks {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        monitors: &Arc<Monitors>,
        shutdown: &Arc<ShutdownProgress>,
        running: &Arc<LocalResources>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            monitors: monitors.clone(),
            shutdown: shutdown.clone(),
            running: running.clone(),
            changed: Notify::default(),
            is_finished: AtomicBool::default(),
        })
    }

    /// Makes the task evaluate the states again.
    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }
}

/// Starts the `standby` hooks of those `removed` groups that have stopped, and forgets these groups.
fn start_hooks_of_removed_groups(
    group_hooks: &GroupHooks,
    removed: &mut BTreeMap<GroupName, GroupSpec>,
    commands: &mut BTreeMap<GroupName, JoinHandle<()>>,
) {
    let has_ended = |name: &GroupName, _: &mut GroupSpec| {
        !commands.contains_key(name)
            && with_runner(&group_hooks.running, |runner| runner.is_stopped(name)) == Some(true)
    };
    for (name, group) in removed.extract_if(.., has_ended).collect::<Vec<_>>() {
        let hooks = run_hooks(group_hooks.node.clone(), group, HookState::Standby);
        commands.insert(name, scheduling::spawn(hooks));
    }
}

/// Runs the hooks. Never returns.
pub(crate) async fn run(group_hooks: Arc<GroupHooks>) {
    let node = &group_hooks.node;
    let mut changes = group_hooks.running.changes.subscribe();
    let mut entered = read_states(node);
    let mut commands: BTreeMap<GroupName, JoinHandle<()>> = BTreeMap::new();
    // The groups that are active here, for their hooks after a removal from the configuration.
    let mut active: BTreeMap<GroupName, GroupSpec> = BTreeMap::new();
    loop {
        let is_leaving = group_hooks.shutdown.is_leaving.load(Ordering::Relaxed);
        let Ok(state) = node.last_known_runtime_state() else {
            node_data::clock::next_tick(POLL_INTERVAL).await;
            continue;
        };
        let groups: Vec<_> =
            state.spec.groups.iter().filter(|group| !group.policy.hooks.is_empty()).collect();
        let before = entered.clone();
        commands.retain(|_, task| !task.is_finished());
        entered.retain(|name, _| groups.iter().any(|group| group.name == *name));
        for group in &groups {
            if !commands.contains_key(&group.name)
                && let Some(current) = current_state(&group_hooks, group, is_leaving)
                && entered.insert(group.name.clone(), current) != Some(current)
            {
                let task = run_hooks(node.clone(), (*group).clone(), current);
                commands.insert(group.name.clone(), scheduling::spawn(task));
            }
        }
        active.retain(|name, _| state.spec.group(name).is_none());
        start_hooks_of_removed_groups(&group_hooks, &mut active, &mut commands);
        let is_active = |group: &&&GroupSpec| entered.get(&group.name) == Some(&HookState::Active);
        active.extend(groups.iter().filter(is_active).map(|group| (group.name.clone(), (*group).clone())));
        if entered != before {
            write_states(node, &entered);
        }
        group_hooks.is_finished.store(is_leaving && commands.is_empty(), Ordering::Relaxed);
        let interval = if commands.is_empty() { POLL_INTERVAL } else { BUSY_POLL_INTERVAL };
        tokio::select! {
            _ = changes.changed(), if !groups.is_empty() => {}
            () = group_hooks.changed.notified() => {}
            () = node_data::clock::next_tick(interval) => {}
        }
    }
}

/// Waits for the hooks of a shutdown. Call it after the groups have stopped.
pub(crate) async fn finish(group_hooks: &GroupHooks) {
    let Ok(state) = group_hooks.node.last_known_state() else { return };
    if state.spec.groups.iter().all(|group| group.policy.hooks.is_empty()) {
        return;
    }
    let signals = &group_hooks;
    signals.is_finished.store(false, Ordering::Relaxed);
    signals.wake();
    let finished = async {
        while !signals.is_finished.load(Ordering::Relaxed) {
            group_hooks.shutdown.is_alive.notify_one();
            tokio::time::sleep(BUSY_POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, finished).await.is_err() {
        tracing::warn!("shutting down although the hooks of a group have not finished");
    }
}

/// The state of this node; `None` while it is changing or unknown.
fn current_state(group_hooks: &Arc<GroupHooks>, group: &GroupSpec, is_leaving: bool) -> Option<HookState> {
    let node = &group_hooks.node;
    if with_runner(&group_hooks.running, |runner| runner.is_active(&group.name))?? {
        return Some(HookState::Active);
    }
    if is_leaving {
        return Some(HookState::Shutdown);
    }
    let own = |note: Note| match note {
        Note::Attribute { node: of, name, value, .. } if of == node.name().as_str() => Some((name, value?)),
        _ => None,
    };
    let attributes = group_hooks.monitors.notes().into_iter().filter_map(own).collect();
    execution::runner::inactive_state(
        &node.last_known_runtime_state().ok()?.spec,
        group,
        node.name(),
        &attributes,
    )
}

async fn run_hooks(node: Arc<LocalMember>, group: GroupSpec, state: HookState) {
    let name = node.runtime_names().configured_group(&group.name).clone();
    for hook in &group.policy.hooks {
        if hook.applies(node.name(), state)
            && let Err(error) = run_hook(&node, &name, hook, state).await
        {
            let (group, state) = (name.clone(), state.as_str().to_owned());
            node.log.raise(events::GroupHookFailed { group, state, problem: error.to_string() });
        }
    }
}

async fn run_hook(
    node: &LocalMember,
    group: &GroupName,
    hook: &GroupHook,
    state: HookState,
) -> Result<(), HookError> {
    let job = build_job_as(&hook.command, hook.user.as_deref())
        .await?
        .env("STEADFAST_GROUP", group.as_str())
        .env("STEADFAST_NODE", node.name().as_str())
        .env("STEADFAST_STATE", state.as_str());
    run_to_success(node, &job, Duration::from_millis(hook.timeout_ms)).await
}

fn states_path(node: &LocalMember) -> PathBuf {
    node.run_dir().join("hook-states.json")
}

/// The states that an earlier daemon has saved. Without a valid file, the hooks for the current states run again.
fn read_states(node: &LocalMember) -> BTreeMap<GroupName, HookState> {
    let content = std::fs::read(states_path(node)).unwrap_or_default();
    serde_json::from_slice(&content).unwrap_or_default()
}

fn write_states(node: &LocalMember, states: &BTreeMap<GroupName, HookState>) {
    let content = serde_json::to_vec(states).map_err(std::io::Error::from);
    if let Err(error) = content.and_then(|content| std::fs::write(states_path(node), content)) {
        tracing::warn!(%error, "could not save the states for the hooks of groups");
    }
}
