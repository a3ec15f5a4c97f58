//! `volume-replica`: the calls for one replica. It is online while its upkeep runs, and its report says what it can do.

use super::device::Device;
use super::observation::Observation;
use super::upkeep::Upkeep;
use super::{parse_settings, to_outcome};
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use crate::types::drbd::demotion::DemotionGuard;
use crate::types::drbd::record_keeper::RecordKeeper;
use crate::types::drbd::status::Disk;
use crate::types::params;
use model::catalogue::VOLUME_REPLICA;
use model::desired::VolumeSettings;
use replication::volume::Standing;
use resource_api::outcome::Role;
use resource_api::{CallVerdict, Failure, Instance, Outcome, ResourceId, TypeDescription, Verb};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use volume_storage::RuntimeFile;

/// The time for which a forced stop waits for the service's group to unmount the volume.
const UNMOUNT_TIMEOUT: Duration = Duration::from_millis(1500);
const STOP_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(in crate::types) struct VolumeReplica;

impl ResourceType for VolumeReplica {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe(VOLUME_REPLICA.name)
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let (settings, id) = (parse_settings(instance)?, instance.id.clone());
        let device = Device::new(&settings);
        let permit = Some(device.volume.runtime_path(RuntimeFile::Promoted));
        let record =
            Arc::new(RecordKeeper::new(id.clone(), context.clone(), device.utilities.clone(), permit));
        let (demotion, failure) = Default::default();
        let replica = Arc::new(LocalReplica { id, settings, device, record, demotion, failure });
        let upkeep = scheduling::spawn(Upkeep::new(replica.clone(), context.clone()).run());
        Ok(Arc::new(ReplicaResource { replica, upkeep }))
    }
}

struct ReplicaResource {
    replica: Arc<LocalReplica>,
    upkeep: JoinHandle<()>,
}

impl Drop for ReplicaResource {
    fn drop(&mut self) {
        self.upkeep.abort();
    }
}

impl Resource for ReplicaResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move {
            let replica = &self.replica;
            let result = match request.verb {
                Verb::Validate => Ok(Outcome::done()),
                Verb::LooksAlive | Verb::IsAlive => return to_outcome(replica.check()),
                Verb::Probe => replica.check(),
                Verb::Online => replica.start(),
                Verb::Promote => replica.promote().await,
                Verb::Demote => replica.demote().await,
                Verb::Offline => replica.stop(request.deadline).await,
                Verb::Terminate => replica.stop(UNMOUNT_TIMEOUT).await,
                other => return unimplemented(other),
            };
            replica.record.request_poll();
            to_outcome(result)
        })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            // The sender lives as long as `self`.
            drop(self.replica.failure.subscribe().wait_for(Option::is_some).await);
            to_outcome(self.replica.check())
        })
    }
}

/// The state that the calls and the upkeep share.
pub(super) struct LocalReplica {
    pub(super) id: ResourceId,
    pub(super) settings: VolumeSettings,
    pub(super) device: Device,
    pub(super) record: Arc<RecordKeeper>,
    pub(super) demotion: DemotionGuard,
    /// The reason why the instance must be stopped.
    pub(super) failure: watch::Sender<Option<String>>,
}

impl LocalReplica {
    pub(super) fn is_started(&self) -> io::Result<bool> {
        Ok(self.device.volume.read_runtime(RuntimeFile::Started)? == Some(self.id.to_string()))
    }

    pub(super) fn is_promoted(&self) -> io::Result<bool> {
        Ok(self.device.volume.read_runtime(RuntimeFile::Promoted)?.is_some())
    }

    fn check(&self) -> io::Result<Outcome> {
        let role = if self.is_promoted()? { Role::Primary } else { Role::Replica };
        Ok(match self.failure.borrow().clone() {
            Some(reason) => Outcome::failed(Failure::Generic, reason),
            None if self.is_started()? => Outcome::new(CallVerdict::Running { role }),
            None if self.device.volume.is_in_use()? => {
                Outcome::failed(Failure::Generic, "an earlier stop was interrupted")
            }
            None => Outcome::not_running(),
        })
    }

    fn start(&self) -> io::Result<Outcome> {
        self.device.volume.write_runtime(RuntimeFile::Started, &self.id.to_string())?;
        Ok(Outcome::done())
    }

    async fn promote(&self) -> io::Result<Outcome> {
        let (device, _lock) = (&self.device, self.device.volume.lock().await?);
        let refused = |reason: &str| io::Error::other(format!("the replica cannot be promoted: {reason}"));
        let view =
            self.record.open_channel().current_view().ok_or_else(|| refused("it is not configured"))?;
        let found = Observation::read(device).await?.filter(|it| it.attached.is_some());
        let found = found.ok_or_else(|| refused("its storage is not attached"))?;
        let has_consent = view.record.consent == Some(view.me);
        let needs_force = match found.state.standing {
            _ if found.status.is_primary || found.is_promotable() => false,
            Standing::Creating => true,
            Standing::Blank if has_consent || view.record.identity.is_none() => {
                found.record(device, Standing::Creating).await.map(|()| true)?
            }
            _ if has_consent && found.status.disk >= Disk::Outdated => found.status.disk == Disk::Outdated,
            _ => return Err(refused("its disk has failed, or is not current")),
        };
        // From here on, the cluster rejects the requests of the former primary's handler.
        self.record.begin_epoch().await.map_err(|reason| refused(&reason))?;
        let peer = found.peer().filter(|peer| peer.is_connected && !peer.is_primary);
        if peer.is_none() || has_consent || view.peers.iter().all(|peer| !peer.is_up) {
            device.disconnect().await?;
        }
        device.volume.write_runtime(RuntimeFile::Promoted, "")?;
        self.record
            .while_promoting(device.run_command("primary", if needs_force { &["--force"] } else { &[] }))
            .await?;
        self.record.commit_after_promotion().await.map_err(|reason| refused(&reason))?;
        Ok(Outcome::done())
    }

    /// A primary that the cluster has replaced may not refuse.
    async fn demote(&self) -> io::Result<Outcome> {
        let (device, _lock) = (&self.device, self.device.volume.lock().await?);
        if let Some(found) = Observation::read(device).await?.filter(|found| found.status.is_primary) {
            let may_refuse = self.record.open_channel().current_view().is_some_and(|view| view.is_primary());
            if may_refuse
                && self.failure.borrow().is_none()
                && let Err(text) = self.demotion.try_demotion(&device.utilities).await
            {
                if device.is_mounted()? {
                    self.demotion.limit_obstacle();
                }
                return Ok(Outcome { text, ..Outcome::new(CallVerdict::Running { role: Role::Primary }) });
            }
            if device.run_command("secondary", &[]).await.is_err() {
                self.cut_off(&found).await?;
            }
        }
        device.volume.remove_runtime(RuntimeFile::Promoted)?;
        Ok(Outcome::done())
    }

    /// The caller holds the lock.
    pub(super) async fn cut_off(&self, found: &Observation) -> io::Result<()> {
        // The handler would remove the peer from the in-sync set, although that is about to take over.
        self.device.volume.remove_runtime(RuntimeFile::Promoted)?;
        found.record_disk_failure(&self.device).await?;
        self.device.cut_off().await
    }

    /// At the expiry of the lease, or when both groups are removed, the service's group is still stopping. It has
    /// `patience` to unmount the volume, unless DRBD has suspended its writes.
    async fn stop(&self, patience: Duration) -> io::Result<Outcome> {
        let (device, began) = (&self.device, Instant::now());
        device.volume.remove_runtime(RuntimeFile::Started)?;
        let _lock = device.volume.lock().await?;
        device.volume.remove_runtime(RuntimeFile::Promoted)?;
        while let Some(found) = Observation::read(device).await? {
            let is_removed = self.record.open_channel().current_view().is_none();
            // The primary of a removed volume could no longer fence this node, and would lose its unsynced writes.
            let is_awaited = is_removed
                && found.peer().is_some_and(|peer| peer.is_primary)
                && began.elapsed() < patience / 2;
            let is_open = found.status.is_primary && device.run_command("secondary", &[]).await.is_err();
            if is_open
                && (found.status.is_suspended || found.attached.is_none() || began.elapsed() >= patience)
            {
                // The upkeep removes the resource once the device is closed.
                self.cut_off(&found).await?;
                break;
            } else if !is_open && !is_awaited {
                device.disconnect().await?;
                Observation::read(device).await?.unwrap_or(found).record_disk_failure(device).await?;
                device.take_down().await?;
            } else {
                sleep(STOP_RETRY_DELAY).await;
            }
        }
        device.volume.remove_runtime(RuntimeFile::Attached)?;
        self.failure.send_replace(None);
        Ok(Outcome::done())
    }
}
