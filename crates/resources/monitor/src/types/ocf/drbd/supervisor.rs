//! Polls a DRBD resource, reports its state, and changes the replica record for promotions and fence requests.

use super::assessment::{Assessment, data_identity, with_obstacle};
use super::demotion::{DemotionGuard, find_obstacle};
use super::settings::Settings;
use super::socket::{self, DeviceLink, FENCE_REQUEST, FENCE_TIMEOUT, FENCED};
use super::status::{Disk, Status};
use super::utilities::Utilities;
use crate::kind::MonitorContext;
use crate::types::record_channel::RecordChannel;
use model::NodeId;
use model::stored::{ReplicaChange, ReplicationReport, ReplicationState};
use nonpoison::Mutex;
use resource_api::outcome::Role;
use resource_api::replication::ReplicationView;
use resource_api::{Outcome, ResourceId, Verb};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The longest time between two polls. DRBD's events and the agent's calls cause further ones.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between two polls, because events come in bursts.
const POLL_SPACING: Duration = Duration::from_millis(100);
/// The interval at which the settings are read, and an unchanged report is repeated.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The delay before a request that a caller waits for is repeated.
const COMMIT_RETRY_DELAY: Duration = Duration::from_millis(300);

/// The state that the poll loop, the calls of the agent and the handlers of one resource share.
pub(super) struct Supervisor {
    id: ResourceId,
    context: Arc<MonitorContext>,
    utilities: Utilities,
    /// The latest settings, or the reason why they are unknown.
    settings: Mutex<Arc<Result<Settings, String>>>,
    /// Cleared when a poll finds the resource down, so that nodes without an instance do not poll.
    may_be_up: AtomicBool,
    /// The agent has changed or probed the resource, so the daemon may have no report of it.
    needs_refresh: AtomicBool,
    /// The epoch of a promotion has begun, and DRBD is being promoted.
    is_promoting: AtomicBool,
    demotion: DemotionGuard,
    /// The links of the devices, while the resource is primary.
    links: Mutex<Vec<DeviceLink>>,
    poll_now: Notify,
    /// Notified by each poll that finds the resource up.
    found_up: Notify,
}

/// Clears a flag when a call ends or is cancelled.
struct ClearOnDrop<'a>(&'a AtomicBool);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

/// The reason for which the in-sync set is committed even if it is unchanged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Fence,
    Promoted,
}

impl Supervisor {
    pub(super) fn new(id: ResourceId, context: Arc<MonitorContext>, utilities: Utilities) -> Self {
        Self {
            id,
            context,
            utilities,
            settings: Mutex::new(Arc::new(Err("they have not been read yet".to_owned()))),
            may_be_up: AtomicBool::new(true),
            needs_refresh: AtomicBool::new(true),
            is_promoting: AtomicBool::new(false),
            demotion: DemotionGuard::default(),
            links: Mutex::default(),
            poll_now: Notify::new(),
            found_up: Notify::new(),
        }
    }

    /// Records that a call of the agent has ended.
    pub(super) fn note_call(&self, verb: Verb) {
        self.may_be_up.store(true, Ordering::SeqCst);
        if matches!(verb, Verb::Online | Verb::Probe) {
            self.needs_refresh.store(true, Ordering::SeqCst);
        }
        self.poll_now.notify_one();
    }

    /// Runs until the task is aborted.
    pub(super) async fn run(self: Arc<Self>) {
        tokio::join!(self.poll_forever(), self.follow_events(), self.serve_handlers());
    }

    /// DRBD calls no handler when a disk fails, so only an event removes its node from the set at once.
    async fn follow_events(&self) {
        loop {
            self.found_up.notified().await;
            if let Err(error) = self.utilities.follow_events(|| self.poll_now.notify_one()).await {
                tracing::warn!(id = %self.id, %error, "cannot follow DRBD's events");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn open_channel(&self) -> RecordChannel {
        RecordChannel::new(&self.id, &self.context)
    }

    fn assess<T>(
        &self,
        view: &ReplicationView,
        status: &Status,
        read: impl FnOnce(&Assessment<'_>) -> T,
    ) -> T {
        let settings = self.settings.lock().clone();
        let (resource, node) = (self.utilities.resource.as_str(), self.context.place.node.as_str());
        let has_split_brain = optional_fs::may_exist(socket::split_brain_path(resource));
        read(&Assessment { resource, node, view, status, settings: &settings, has_split_brain })
    }

    async fn poll_forever(&self) {
        let (mut channel, mut refreshed_at) = (self.open_channel(), Instant::now());
        loop {
            let view = channel.current_view();
            if let Some(view) = &view
                && self.may_be_up.swap(false, Ordering::SeqCst)
            {
                let needs_refresh = self.needs_refresh.swap(false, Ordering::SeqCst)
                    || refreshed_at.elapsed() >= REFRESH_INTERVAL;
                if needs_refresh {
                    refreshed_at = Instant::now();
                    channel.forget_report();
                }
                let is_up = self.poll(&mut channel, view, needs_refresh).await;
                self.may_be_up.fetch_or(is_up, Ordering::SeqCst);
                self.needs_refresh.fetch_or(!is_up, Ordering::SeqCst);
            }
            sleep(POLL_SPACING).await;
            let essence = |view: &ReplicationView| {
                (
                    view.designated,
                    view.record.version,
                    view.peers.iter().find(|peer| peer.is_move_target).map(|peer| peer.id),
                )
            };
            let seen = view.as_ref().map(essence);
            let view_changed = async {
                while channel.current_view().as_ref().map(essence) == seen {
                    channel.wait_for_view(POLL_INTERVAL).await;
                }
            };
            tokio::select! {
                () = view_changed => {}
                _ = timeout(POLL_INTERVAL, self.poll_now.notified()) => {}
            }
        }
    }

    /// Returns `false` if the resource is down.
    async fn poll(&self, channel: &mut RecordChannel, view: &ReplicationView, reads_settings: bool) -> bool {
        let resource = self.utilities.resource.as_str();
        let status = match self.utilities.read_status().await {
            Ok(Some(status)) => status,
            Ok(None) => {
                channel.send_report(ReplicationReport::default());
                return false;
            }
            Err(why) => {
                let (state, problem) = (ReplicationState::Blocked, Some(why));
                let report = ReplicationReport { state, problem, ..ReplicationReport::default() };
                channel.send_report(with_obstacle(report, resource, self.demotion.describe_obstacle()));
                return true;
            }
        };
        self.found_up.notify_one();
        if reads_settings {
            let settings = Arc::new(self.utilities.read_settings().await);
            *self.settings.lock() = settings;
        }
        if status.is_connected() {
            // The file does not exist unless there was a split brain.
            let _ = std::fs::remove_file(socket::split_brain_path(resource));
        }
        let (report, members) = self.assess(view, &status, |found| (found.report(), found.select_members()));
        self.link_devices(&status);
        let obstacle = self.demotion.check_obstacle(status.is_primary, &status.minors).await;
        channel.send_report(with_obstacle(report, resource, obstacle));
        if status.is_primary && view.designated == Some(view.me) && !view.record.is_distrusted {
            if !view.is_primary() {
                // The resource was promoted before the cluster tracked its replicas.
                channel.send_request(view.record.version, self.promotion());
            } else if members != view.record.in_sync && !members.is_empty() {
                channel.send_request(view.record.version, ReplicaChange::SetMembers { members });
            } else {
                return true;
            }
            // The next poll repeats the request if it has had no effect.
            channel.wait_for_view(COMMIT_RETRY_DELAY).await;
            self.poll_now.notify_one();
        }
        true
    }

    /// Also restores a link that the supervisor of a renamed group's former name has removed.
    fn link_devices(&self, status: &Status) {
        let minors = if status.is_primary { status.minors.as_slice() } else { &[] };
        let mut links = self.links.lock();
        if !links.iter().filter(|link| link.exists()).map(|link| &link.minor).eq(minors) {
            links.clear();
            links
                .extend(minors.iter().flat_map(|minor| DeviceLink::create(&self.utilities.resource, *minor)));
        }
    }

    /// Fails with the obstacle if the demotion is refused. A primary that the cluster has replaced may not refuse.
    pub(super) async fn prepare_demotion(&self) -> Result<(), String> {
        let mut channel = self.open_channel();
        let Some(view) = channel.current_view().filter(ReplicationView::is_primary) else { return Ok(()) };
        let result = self.demotion.try_demotion(&self.utilities).await;
        if result.is_err() {
            // The leader must know the obstacle by the time the move is cancelled.
            self.poll(&mut channel, &view, false).await;
        }
        result
    }

    /// The role of a resource that is up although `drbdadm` cannot read its configuration. After a typo in any file of
    /// DRBD, the agent reports every resource as failed or stopped, and none could be started again.
    pub(super) async fn find_role_without_configuration(&self) -> Option<Role> {
        let status = self.utilities.read_status().await.ok()??;
        let role = if status.is_primary { Role::Primary } else { Role::Replica };
        self.utilities.read_settings().await.is_err().then_some(role)
    }

    /// Takes the resource down after a failed termination, so that the next one succeeds: DRBD has no process to kill.
    /// Describes the users of the device if they prevent that.
    pub(super) async fn take_down(&self) -> Option<String> {
        if !self.utilities.is_down_refused().await {
            return None;
        }
        Some(format!("DRBD cannot stop because {}", find_obstacle(&self.utilities).await.describe()))
    }

    fn promotion(&self) -> ReplicaChange {
        ReplicaChange::Promote { identity: data_identity(&self.utilities.resource), position: None }
    }

    /// Begins an epoch, runs the agent's `promote`, and commits the set before anything can use the device.
    pub(super) async fn promote(&self, call: impl Future<Output = Outcome>) -> Result<Outcome, String> {
        let Some(view) = self.open_channel().current_view() else { return Ok(call.await) };
        let status = self.utilities.read_status().await?.ok_or("it is down")?;
        let is_forced = status.disk == Disk::Outdated && view.record.consent == Some(view.me);
        if status.disk < Disk::Consistent && !is_forced && !status.is_primary {
            return Err(format!("its disk is {:?}", status.disk));
        }
        self.begin_epoch().await?;
        self.is_promoting.store(true, Ordering::SeqCst);
        let promoting = ClearOnDrop(&self.is_promoting);
        if is_forced {
            self.utilities.force_primary().await?;
        }
        let outcome = call.await;
        drop(promoting);
        if outcome.is_success() {
            self.commit_members(Occasion::Promoted).await?;
        }
        Ok(outcome)
    }

    /// The cluster database rejects the request of a node that may lack writes, so that the promotion times out.
    async fn begin_epoch(&self) -> Result<(), String> {
        let (mut channel, mut token) = (self.open_channel(), None);
        loop {
            let view = channel.current_view().ok_or("the cluster no longer tracks its replicas")?;
            if token == Some(view.record.token) {
                return Ok(());
            }
            token = Some(channel.send_request(view.record.version, self.promotion()));
            channel.wait_for_view(COMMIT_RETRY_DELAY).await;
        }
    }

    /// Returns once a set that was observed during this call has been committed.
    async fn commit_members(&self, occasion: Occasion) -> Result<(), String> {
        let (mut channel, mut token) = (self.open_channel(), None);
        loop {
            let view = channel.current_view().filter(|view| view.designated == Some(view.me));
            let view = view.ok_or("the cluster has not designated this node as the primary")?;
            // With a distrusted record, no replica is promoted without an administrator's consent.
            if token == Some(view.record.token) || view.record.is_distrusted {
                return Ok(());
            }
            let members = self.observe_members(&view, occasion).await?;
            token = Some(channel.send_request(view.record.version, ReplicaChange::SetMembers { members }));
            channel.wait_for_view(COMMIT_RETRY_DELAY).await;
        }
    }

    async fn observe_members(
        &self,
        view: &ReplicationView,
        occasion: Occasion,
    ) -> Result<BTreeSet<NodeId>, String> {
        // Some kernels do not respond to a status request while a promotion waits for the handler.
        if self.is_promoting.load(Ordering::SeqCst) {
            return Ok([view.me].into());
        }
        let status = self.utilities.read_status().await?.filter(|status| status.is_primary);
        let status = status.ok_or("the resource is not primary, and the cluster is not promoting it")?;
        if occasion == Occasion::Fence && status.is_connected() {
            return Err("all peers are connected".to_owned());
        }
        let members = self.assess(view, &status, |found| found.select_members());
        if members.is_empty() { Err("no reachable disk is up to date".to_owned()) } else { Ok(members) }
    }

    /// Listens only while this node is designated, because a renamed group is open under both names for a while.
    async fn serve_handlers(self: &Arc<Self>) {
        let (mut channel, mut listener) = (self.open_channel(), None::<UnixListener>);
        loop {
            if channel.current_view().is_none_or(|view| view.designated != Some(view.me)) {
                listener = None;
            } else if listener.is_none() {
                match socket::listen(&self.utilities.resource) {
                    Ok(bound) => listener = Some(bound),
                    Err(error) => tracing::error!(id = %self.id, %error, "cannot listen for DRBD's handlers"),
                }
            }
            let accept = async {
                match &listener {
                    Some(listener) => listener.accept().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = channel.wait_for_view(REFRESH_INTERVAL) => {}
                accepted = accept => match accepted {
                    Ok((stream, _)) => drop(scheduling::spawn(self.clone().serve_handler(stream))),
                    // The error may be temporary, such as too many open files.
                    Err(_) => sleep(COMMIT_RETRY_DELAY).await,
                },
            }
        }
    }

    async fn serve_handler(self: Arc<Self>, mut stream: UnixStream) {
        if matches!(timeout(FENCE_TIMEOUT, stream.read_u8()).await, Ok(Ok(FENCE_REQUEST))) {
            let result = timeout(FENCE_TIMEOUT, self.commit_members(Occasion::Fence)).await;
            let result = result
                .unwrap_or_else(|_| Err("the cluster database has not committed the change".to_owned()));
            if let Err(why) = &result {
                tracing::warn!(id = %self.id, %why, "could not fence the DRBD peer");
            }
            let response = result.err().unwrap_or_else(|| FENCED.to_owned());
            // The handler may have been killed.
            let _ = stream.write_all(response.as_bytes()).await;
        }
        self.poll_now.notify_one();
    }
}
