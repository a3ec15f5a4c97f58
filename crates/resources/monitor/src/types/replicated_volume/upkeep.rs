//! The loop that sets up a replica, carries out the steps of `replication::volume`, and reports.

mod chores;

use super::link::{Endpoints, derive_secret, find_partner};
use super::link_history::LinkHistory;
use super::link_pause::{Backlog, LinkPause};
use super::observation::Observation;
use super::probe_write::ProbeWrite;
use super::replica::LocalReplica;
use super::report::Reporter;
use crate::kind::MonitorContext;
use crate::types::attributes::Attributes;
use crate::types::drbd::assessment::with_obstacle;
use crate::types::drbd::demotion::find_obstacle;
use crate::types::drbd::settings::Host;
use crate::types::drbd::status::{Connection, Disk};
use crate::types::record_channel::RecordChannel;
use chores::Chores;
use model::stored::{ReplicationReport, ReplicationState};
use replication::volume::{Membership, Step};
use resource_api::replication::{CLONE_REQUEST_SUBJECT, ReplicationView};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use volume_storage::RuntimeFile;
use volume_storage::backing::Storage;

/// The interval at which the kernel's settings are checked.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(60);
/// The time between two attempts to attach storage that has failed.
const ATTACH_RETRY_DELAY: Duration = Duration::from_secs(10);
/// A primary gives up if its writes stay suspended for this long, as they do if the handler cannot run. It must be less
/// than two timeouts of the mount's health check, because a service with suspended writes cannot be stopped.
const SUSPENSION_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Upkeep {
    replica: Arc<LocalReplica>,
    context: Arc<MonitorContext>,
    channel: RecordChannel,
    run: Run,
}

/// The state of one run of the replica, from its start to its stop.
#[derive(Default)]
struct Run {
    /// The latest attempt to attach the storage, and why the replica is down if it is.
    attachment: Option<(Instant, String)>,
    settings_read_at: Option<Instant>,
    link: LinkHistory,
    pause: LinkPause,
    suspended_since: Option<Instant>,
    /// An administrator has asked for a new copy, which waits until the replica has left the in-sync set.
    is_reclone_requested: bool,
    chores: Chores,
}

impl Upkeep {
    pub(super) fn new(replica: Arc<LocalReplica>, context: Arc<MonitorContext>) -> Self {
        Self { channel: replica.record.open_channel(), replica, context, run: Run::default() }
    }

    /// Runs until the task is aborted.
    pub(super) async fn run(mut self) {
        let record = self.replica.record.clone();
        let poll_forever = async {
            loop {
                let view = self.channel.current_view();
                if let Err(error) = self.poll().await {
                    let (state, problem) = (ReplicationState::Blocked, Some(error.to_string()));
                    self.send_report(ReplicationReport { state, problem, ..ReplicationReport::default() });
                }
                record.wait_for_change(&mut self.channel, view.as_ref()).await;
            }
        };
        tokio::join!(poll_forever, record.serve());
    }

    /// The daemon discards the report when the resource restarts, which this loop may not notice.
    fn send_report(&mut self, report: ReplicationReport) {
        self.channel.forget_report();
        self.channel.send_report(report);
    }

    async fn poll(&mut self) -> io::Result<()> {
        let replica = self.replica.clone();
        let volume = &replica.device.volume;
        if !replica.is_started()? && (volume.read_minor()?.is_none() || volume.is_in_use()?) {
            self.run = Run::default();
            return Ok(());
        }
        let _lock = volume.lock().await?;
        let Some(view) = self.channel.current_view().filter(|_| replica.failure.borrow().is_none()) else {
            return Ok(());
        };
        let found = Observation::read(&replica.device).await?;
        if !replica.is_started()? {
            self.run = Run::default();
            return if volume.is_in_use()? { Ok(()) } else { self.remove_remains(found.is_some()).await };
        }
        if let Some(reason) = find_failure(found.as_ref(), replica.is_promoted()?) {
            replica.failure.send_replace(Some(reason.to_owned()));
            return Err(io::Error::other(reason));
        }
        let is_requested =
            Attributes::new(self.context.clone(), replica.id.group.clone()).take_flag(CLONE_REQUEST_SUBJECT);
        self.run.is_reclone_requested |= is_requested;
        self.run.is_reclone_requested &= view.designated.is_some_and(|node| node != view.me);
        match found {
            Some(found) if found.attached.is_some() => self.tend(&view, &found).await,
            _ if view.is_frozen => {
                Err(io::Error::other("the replica is down, and the group is in maintenance mode"))
            }
            remains => {
                self.remove_remains(remains.is_some()).await?;
                self.attach_if_due(&view).await
            }
        }
    }

    /// Removes a resource that was cut off, or whose start was incomplete.
    async fn remove_remains(&self, exists: bool) -> io::Result<()> {
        let device = &self.replica.device;
        if !exists {
            let files = [RuntimeFile::Link, RuntimeFile::Attached, RuntimeFile::Minor];
            return files.into_iter().try_for_each(|file| device.volume.remove_runtime(file));
        }
        match device.take_down().await {
            Err(error) if error.to_string().contains("held open") => {
                let users = find_obstacle(&device.utilities).await.describe();
                Err(io::Error::other(format!("the former primary cannot become a replica while {users}")))
            }
            result => result,
        }
    }

    async fn attach_if_due(&mut self, view: &ReplicationView) -> io::Result<()> {
        let is_outside = Membership::new(&view.record, view.designated, view.me) == Membership::Outside;
        if self.run.is_reclone_requested && is_outside {
            self.erase().await?;
        }
        if let Some((_, reason)) =
            self.run.attachment.as_ref().filter(|(at, _)| at.elapsed() < ATTACH_RETRY_DELAY)
        {
            return Err(io::Error::other(reason.clone()));
        }
        let group = self.context.configured_group(&self.replica.id.group);
        let remedy = format!(
            "; if this lasts, `steadfast group reclone {group} --on {}` deletes this replica, with any writes that only it has, \
             and copies the primary",
            self.context.place.node
        );
        let has_data = self.replica.device.volume.read_state().await?.is_some();
        let result = self.attach(is_outside || view.record.identity.is_none()).await;
        let result =
            result.map_err(|error| format!("{error}{}", if is_outside && has_data { &remedy } else { "" }));
        let reason = result
            .clone()
            .err()
            .unwrap_or_else(|| "the disk of the volume keeps failing; see `dmesg`".to_owned());
        self.run.attachment = Some((Instant::now(), reason));
        self.replica.record.request_poll();
        result.map_err(io::Error::other)
    }

    /// Missing storage is created again only if `is_replaceable`, because it may merely not be mounted yet.
    async fn attach(&self, is_replaceable: bool) -> io::Result<()> {
        let LocalReplica { settings, device, .. } = &*self.replica;
        volume_storage::load_drbd(&settings.backing).await?;
        let claim = || Storage::claim(&device.volume, &settings.backing, settings.size_bytes);
        let mut storage = claim().await?;
        let state = device.volume.read_state().await?;
        let has_state = state.is_some();
        let is_present =
            storage.is_present().await? && !storage.has_shrunk(state.map_or(0, |it| it.size_bytes)).await?;
        if has_state && !is_present {
            if !is_replaceable {
                return Err(io::Error::other(format!(
                    "the data in {} is missing or truncated",
                    storage.data_path().display()
                )));
            }
            storage.delete(&device.volume).await?;
            storage = claim().await?;
        }
        // Existing data is needed even if it cannot grow. The chores report that.
        storage
            .allocate(settings.size_bytes)
            .await
            .or_else(|error| (has_state && is_present).then_some(()).ok_or(error))?;
        device.bring_up(&storage, settings.size_bytes).await
    }

    async fn erase(&mut self) -> io::Result<()> {
        let volume = &self.replica.device.volume;
        tracing::warn!(volume = %volume.name, "deleting the replica, which is then copied again");
        if let Some(storage) = Storage::find(volume).await? {
            storage.delete(volume).await?;
        }
        self.run = Run::default();
        Ok(())
    }

    async fn tend(&mut self, view: &ReplicationView, found: &Observation) -> io::Result<()> {
        let (replica, status) = (self.replica.clone(), &found.status);
        replica.record.note_up();
        self.refresh_settings(found).await;
        replica.record.update_record(&mut self.channel, view, status);
        self.run.link.observe(found);
        replica.record.timed_out_at().into_iter().for_each(|at| self.run.pause.note_timeout(at));
        let write_wait = ProbeWrite::measure_wait(&replica.device.volume.name);
        self.run.pause.note_write(status, write_wait, Instant::now());
        self.run.pause.note_backlog(Backlog::of_primary(status), Instant::now());
        let pause = self.run.pause.length_at(Instant::now()).filter(|_| status.is_primary);
        let is_stuck =
            find_partner(view).is_some_and(|peer| peer.is_up) && self.run.link.has_attempt_timed_out(status);
        let wanted = Endpoints::select(view, &replica.settings).filter(|_| pause.is_none() && !is_stuck);
        let stepped = self.take_step(view, found, wanted).await;
        let trouble = match stepped {
            Ok(None) => self.run.chores.perform(&replica, view, found).await.err(),
            Ok(Some(_)) => None,
            Err(error) => Some(error),
        };
        let group = self.context.configured_group(&replica.id.group);
        let node = &self.context.place.node;
        let reporter =
            Reporter { replica: &replica, group: &group, node, view, found, link: &self.run.link, pause };
        let report = reporter.create_report(trouble).await?;
        let obstacle = replica.demotion.check_obstacle(status.is_primary, &status.minors).await;
        self.send_report(with_obstacle(report, &replica.device.utilities.resource, obstacle));
        Ok(())
    }

    /// The peer is identified by the address that the kernel uses, which can differ from the configured one.
    async fn refresh_settings(&mut self, found: &Observation) {
        let is_due = self.run.settings_read_at.is_none_or(|at| at.elapsed() >= SETTINGS_INTERVAL);
        let Some(endpoints) = found.endpoints.as_ref().filter(|_| is_due && found.status.is_connected())
        else {
            return;
        };
        let mut settings = self.replica.device.utilities.read_settings().await;
        if let Ok(settings) = &mut settings {
            settings.hosts = [endpoints.local, endpoints.remote]
                .map(|at| Host { names: Vec::new(), address: Some(at.ip()) })
                .into();
            self.run.settings_read_at = Some(Instant::now());
        }
        self.replica.record.set_settings(settings);
    }

    /// `wanted` is `None` if the replica should not be connected.
    async fn take_step(
        &mut self,
        view: &ReplicationView,
        found: &Observation,
        wanted: Option<Endpoints>,
    ) -> io::Result<Option<Step>> {
        let replica = self.replica.clone();
        let device = &replica.device;
        let state =
            found.to_replica(Membership::new(&view.record, view.designated, view.me), wanted.as_ref());
        self.run.suspended_since = self
            .run
            .suspended_since
            .or(Some(Instant::now()))
            .filter(|_| found.status.is_suspended && !view.is_frozen);
        let step = match state.next_step() {
            step @ Some(Step::Record(_) | Step::CutOff) => step,
            _ if view.is_frozen => None,
            _ if self.run.suspended_since.is_some_and(|since| since.elapsed() >= SUSPENSION_TIMEOUT)
                && found.status.is_primary =>
            {
                Some(Step::CutOff)
            }
            _ if self.run.is_reclone_requested && !found.status.is_primary => Some(Step::Restart),
            step => step,
        };
        match (step, wanted) {
            (Some(Step::Record(standing)), _) => found.record(device, standing).await?,
            (Some(Step::CutOff), _) => {
                replica.cut_off(found).await?;
                replica.failure.send_replace(Some(
                    "the primary has lost its replica, and may not continue alone".to_owned(),
                ));
            }
            (Some(Step::Restart), _) => device.take_down().await?,
            (Some(Step::Erase), _) => {
                device.take_down().await?;
                self.erase().await?;
            }
            (Some(Step::Disconnect), _) => device.disconnect().await?,
            (Some(Step::Connect), Some(endpoints)) => {
                return self.connect_if_due(view, found, &endpoints).await;
            }
            (Some(Step::Connect) | None, _) => return Ok(None),
        }
        replica.record.request_poll();
        Ok(step)
    }

    /// `None` if the next attempt is not due yet.
    async fn connect_if_due(
        &mut self,
        view: &ReplicationView,
        found: &Observation,
        endpoints: &Endpoints,
    ) -> io::Result<Option<Step>> {
        if endpoints.is_local_port_in_use() {
            return Err(io::Error::other(format!(
                "another program uses the replication port at {}; stop it, or set `port`",
                endpoints.local
            )));
        }
        if !self.run.link.begin_attempt(found) {
            return Ok(None);
        }
        found.mark_stale_unless_primary(&self.replica.device).await?;
        self.run.settings_read_at = None;
        self.replica.device.connect(endpoints, &derive_secret(view)).await?;
        self.replica.record.request_poll();
        Ok(Some(Step::Connect))
    }
}

/// The reason why only a stop of the instance can help.
fn find_failure(found: Option<&Observation>, is_promoted: bool) -> Option<&'static str> {
    match found.filter(|found| found.attached.is_some() && found.status.is_primary) {
        None => is_promoted.then_some("the DRBD resource is no longer primary"),
        Some(_) if !is_promoted => Some("the DRBD resource is primary, but the cluster has not promoted it"),
        Some(found) => (found.status.disk != Disk::UpToDate
            && !found.peer().is_some_and(Connection::is_current))
        .then_some("the disk of the volume has failed, and no current replica is connected; see `dmesg`"),
    }
}
