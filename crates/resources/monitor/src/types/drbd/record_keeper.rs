//! Changes the replica record of a DRBD resource for promotions, fence requests and resynchronized peers.

use super::assessment::Assessment;
use super::settings::Settings;
use super::socket::{self, FENCE_REQUEST, FENCE_TIMEOUT, FENCED};
use super::status::Status;
use super::utilities::Utilities;
use crate::kind::MonitorContext;
use crate::types::record_channel::RecordChannel;
use model::NodeId;
use model::stored::{DataIdentity, ReplicaChange};
use nonpoison::Mutex;
use resource_api::ResourceId;
use resource_api::replication::ReplicationView;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The longest time between two polls. DRBD's events and the daemon's calls cause further ones.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between two polls, because events come in bursts.
const POLL_SPACING: Duration = Duration::from_millis(100);
/// The delay before a failure to listen for handlers is retried.
const LISTEN_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The delay before a request that has had no effect is repeated.
const COMMIT_RETRY_DELAY: Duration = Duration::from_millis(300);

/// The state that the poll loop, the promotion and the handlers of one resource share.
pub(in crate::types) struct RecordKeeper {
    id: ResourceId,
    context: Arc<MonitorContext>,
    utilities: Utilities,
    /// A file without which no set is committed for a handler. `None` if there is no such condition.
    permit: Option<PathBuf>,
    /// The latest settings, or the reason why they are unknown.
    settings: Mutex<Arc<Result<Settings, String>>>,
    /// The epoch of a promotion has begun, and DRBD is being promoted.
    is_promoting: AtomicBool,
    /// The latest poll has sent a request, which the next one repeats if it has had no effect.
    has_open_request: AtomicBool,
    poll_now: Notify,
    /// Notified by each poll that finds the resource up.
    found_up: Notify,
    timed_out_at: Mutex<Option<Instant>>,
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

impl RecordKeeper {
    pub(in crate::types) fn new(
        id: ResourceId,
        context: Arc<MonitorContext>,
        utilities: Utilities,
        permit: Option<PathBuf>,
    ) -> Self {
        let settings = Mutex::new(Arc::new(Err("they have not been read yet".to_owned())));
        let (is_promoting, has_open_request, poll_now, found_up, timed_out_at) = Default::default();
        Self {
            id,
            context,
            utilities,
            permit,
            settings,
            is_promoting,
            has_open_request,
            poll_now,
            found_up,
            timed_out_at,
        }
    }

    /// Follows DRBD's events and serves its handlers, until the future is dropped.
    pub(in crate::types) async fn serve(self: &Arc<Self>) {
        tokio::join!(self.follow_events(), self.serve_handlers());
    }

    pub(in crate::types) fn request_poll(&self) {
        self.poll_now.notify_one();
    }

    /// Records that a poll has found the resource up.
    pub(in crate::types) fn note_up(&self) {
        self.found_up.notify_one();
    }

    pub(in crate::types) fn set_settings(&self, settings: Result<Settings, String>) {
        *self.settings.lock() = Arc::new(settings);
    }

    /// DRBD calls no handler when a disk fails, so only an event removes its node from the set at once.
    async fn follow_events(&self) {
        loop {
            self.found_up.notified().await;
            if let Err(error) = self.utilities.follow_events(|line| self.note_event(line)).await {
                tracing::warn!(id = %self.id, %error, "cannot follow DRBD's events");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn note_event(&self, line: &str) {
        // The state lasts too briefly for a poll to see it.
        if line.split(' ').any(|word| word == "connection:Timeout") {
            *self.timed_out_at.lock() = Some(Instant::now());
        }
        self.poll_now.notify_one();
    }

    /// The latest time at which DRBD dropped a peer that responded, but did not complete a request.
    pub(in crate::types) fn timed_out_at(&self) -> Option<Instant> {
        *self.timed_out_at.lock()
    }

    pub(in crate::types) fn open_channel(&self) -> RecordChannel {
        RecordChannel::new(&self.id, &self.context)
    }

    pub(in crate::types) fn assess<T>(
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

    /// Returns when the next poll is due. `view` is that of the previous one.
    pub(in crate::types) async fn wait_for_change(
        &self,
        channel: &mut RecordChannel,
        view: Option<&ReplicationView>,
    ) {
        let interval = if self.has_open_request.swap(false, Ordering::SeqCst) {
            COMMIT_RETRY_DELAY
        } else {
            POLL_INTERVAL
        };
        sleep(POLL_SPACING).await;
        let essence = |view: &ReplicationView| {
            (
                view.designated,
                view.record.version,
                view.peers.iter().find(|peer| peer.is_move_target).map(|peer| peer.id),
            )
        };
        let seen = view.map(essence);
        let view_changed = async {
            while channel.current_view().as_ref().map(essence) == seen {
                channel.wait_for_view(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = view_changed => {}
            _ = timeout(interval, self.poll_now.notified()) => {}
        }
    }

    /// Requests the in-sync set that a primary has observed. `status` must have been read after `view`.
    pub(in crate::types) fn update_record(
        &self,
        channel: &mut RecordChannel,
        view: &ReplicationView,
        status: &Status,
    ) {
        if !status.is_primary || view.designated != Some(view.me) || view.record.is_distrusted {
            return;
        }
        let change = match self.assess(view, status, |found| found.select_members()) {
            // The resource was promoted before the cluster tracked its replicas.
            _ if !view.is_primary() => self.promotion(),
            members if members != view.record.in_sync && !members.is_empty() => {
                ReplicaChange::SetMembers { members }
            }
            _ => return,
        };
        channel.send_request(view.record.version, change);
        self.has_open_request.store(true, Ordering::SeqCst);
    }

    fn promotion(&self) -> ReplicaChange {
        ReplicaChange::Promote {
            identity: DataIdentity::of_drbd_resource(&self.utilities.resource),
            position: None,
        }
    }

    /// Runs the command that promotes DRBD, which may call the handler.
    pub(in crate::types) async fn while_promoting<T>(&self, command: impl Future<Output = T>) -> T {
        self.is_promoting.store(true, Ordering::SeqCst);
        let _promoting = ClearOnDrop(&self.is_promoting);
        command.await
    }

    /// Commits the set before anything can use the device, unless the handler has just reduced it to this node.
    pub(in crate::types) async fn commit_after_promotion(&self) -> Result<(), String> {
        match self.open_channel().current_view() {
            Some(view) if view.is_primary() && view.record.in_sync == [view.me].into() => Ok(()),
            _ => self.commit_members(Occasion::Promoted).await,
        }
    }

    /// The cluster database rejects the request of a node that may lack writes, so that the promotion times out.
    pub(in crate::types) async fn begin_epoch(&self) -> Result<(), String> {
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
        if self.permit.as_ref().is_some_and(|file| !optional_fs::may_exist(file)) {
            return Err("the primary is stopping".to_owned());
        }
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
                () = channel.wait_for_view(LISTEN_RETRY_DELAY) => {}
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
