//! The commands for the DRBD resource of a volume. The caller holds the volume's lock.
//!
//! The kernel is configured directly, so the files in `/etc/drbd.d` have no effect on a volume, and `drbdadm` does not
//! list it. It still needs a file from which `drbdadm` takes the handlers.

use super::link::Endpoints;
use crate::types::drbd::socket::DRBD_MAJOR;
use crate::types::drbd::status::{Disk, Status};
use crate::types::drbd::utilities::{Utilities, handler_program};
use crate::types::physical_disk::{mounts, users};
use model::desired::{Backing, VolumeSettings};
use rustix::process::Signal;
use std::ffi::OsStr;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use volume_storage::backing::{Disks, Storage};
use volume_storage::{LocalVolume, ReplicaState, RuntimeFile, Standing, run_blocking, run_program};

/// A resynchronization takes 20 MB/s or more, also while the volume is in use.
const DISK_OPTIONS: [&str; 5] = [
    "--fencing=resource-and-stonith",
    "--on-io-error=detach",
    "--c-min-rate=20M",
    "--c-max-rate=700M",
    "--c-fill-target=1M",
];

/// Writes pause for at most 3 s if the peer is lost, and for 15 s if its disk hangs. Intervals are in seconds, and timeouts
/// in tenths of a second.
const NET_OPTIONS: [&str; 9] = [
    "--protocol=C",
    "--ping-int=1",
    "--ping-timeout=20",
    "--timeout=50",
    "--ko-count=3",
    "--connect-int=2",
    "--socket-check-timeout=2",
    "--cram-hmac-alg=sha256",
    "--verify-alg=crc32c",
];

/// The time that the local disk has to complete its requests before a cut-off.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn device_path(minor: u32) -> PathBuf {
    format!("/dev/drbd{minor}").into()
}

/// The device as the mount table shows it.
pub(super) fn device_number(minor: u32) -> String {
    format!("{DRBD_MAJOR}:{minor}")
}

/// Signals every process that uses the file system or writes to the device, in any mount namespace.
pub(super) async fn signal_users(minor: u32, signal: Signal) -> io::Result<Vec<users::User>> {
    let signal_all = move || {
        let found =
            [users::device_users(&device_number(minor)), users::raw_writers(&device_path(minor))].concat();
        users::signal_users(&found, signal);
        found
    };
    Ok(scheduling::run_at_normal_priority(signal_all).await?)
}

pub(super) struct Device {
    pub(super) volume: LocalVolume,
    pub(super) utilities: Utilities,
}

impl Device {
    pub(super) fn new(settings: &VolumeSettings) -> Self {
        let volume = LocalVolume::new(&settings.name);
        let config_file = Some(volume.runtime_path(RuntimeFile::Configuration).display().to_string());
        Self { volume, utilities: Utilities { resource: settings.name.to_drbd_resource(), config_file } }
    }

    /// `None` if the resource is down. That needs neither DRBD's module nor its programs.
    pub(super) async fn read_status(&self) -> io::Result<Option<Status>> {
        match self.volume.read_minor()? {
            Some(_) => self.utilities.read_status().await.map_err(io::Error::other),
            None => Ok(None),
        }
    }

    pub(super) fn minor(&self) -> io::Result<u32> {
        self.volume.read_minor()?.ok_or_else(|| io::Error::other("the DRBD resource is down"))
    }

    /// Whether the service's group has mounted the device.
    pub(super) fn is_mounted(&self) -> io::Result<bool> {
        let (root, device) = (self.volume.runtime_path(RuntimeFile::Mount), device_number(self.minor()?));
        Ok(mounts::find_mount_at(&root)?.is_some_and(|mount| mount.device == device))
    }

    /// A discard, as from `fstrim`, would free the preallocated blocks of the backing files on both nodes. Before
    /// Linux 6.9, DRBD restores the limit at each connection and resize.
    pub(super) async fn disable_discards(&self) -> io::Result<()> {
        let limit = PathBuf::from(format!("/sys/block/drbd{}/queue/discard_max_bytes", self.minor()?));
        let disable = |path: &Path| match std::fs::read_to_string(path)?.trim() {
            "0" => Ok(()),
            _ => std::fs::write(path, "0"),
        };
        run_blocking("clear", &limit, disable).await
    }

    /// Runs a command of `drbdsetup` for the device.
    pub(super) async fn run_command(&self, command: &str, options: &[&str]) -> io::Result<()> {
        run_drbdsetup(&[&[command, &self.minor()?.to_string()], options].concat()).await
    }

    /// Creates the resource and attaches its storage. It does not connect.
    pub(super) async fn bring_up(&self, storage: &Storage, size_bytes: u64) -> io::Result<()> {
        let minor = select_minor(self.volume.name.to_number())?;
        self.volume.write_runtime(
            RuntimeFile::Configuration,
            &render_configuration(&self.utilities.resource, minor),
        )?;
        self.volume.write_runtime(RuntimeFile::Minor, &minor.to_string())?;
        // `drbdadm` registers the file, so that it finds it when the kernel calls a handler.
        let (file, resource) =
            (self.volume.runtime_path(RuntimeFile::Configuration), &self.utilities.resource);
        run_program("drbdadm", &[&"-c", &file, &"new-resource", resource]).await?;
        run_program("drbdadm", &[&"-c", &file, &"sh-new-minor", resource]).await?;
        let (identity, disks) = (storage.read_identity().await?, storage.open_disks().await?);
        let attached = self.attach(&disks, size_bytes).await;
        attached.and(storage.release_disks(&disks).await)?;
        self.volume.write_runtime(RuntimeFile::Attached, &identity)
    }

    async fn attach(&self, disks: &Disks, size_bytes: u64) -> io::Result<()> {
        let (minor, data) = (self.minor()?.to_string(), disks.data.display().to_string());
        let (metadata, layout, index) = match &disks.metadata {
            Some(device) => (device.display().to_string(), "flex-external", "flexible"),
            None => (data.clone(), "internal", "internal"),
        };
        self.prepare_metadata(&["--force", &minor, "v08", &metadata, layout]).await?;
        let size = size_option(size_bytes);
        self.run_command("attach", &[&[&data, &metadata, index, &size][..], &DISK_OPTIONS].concat()).await
    }

    /// `target` are the arguments that select the metadata for `drbdmeta`.
    async fn prepare_metadata(&self, target: &[&str]) -> io::Result<()> {
        if let Some(state) = self.volume.read_state().await? {
            let text = run_utility("drbdmeta", &[target, &["read-dev-uuid"]].concat()).await?;
            let storage_id = u64::from_str_radix(&text, 16).map_err(io::Error::other)?;
            // An earlier replica has reappeared, for example on a disk that was not mounted for a while.
            if storage_id != state.storage_id {
                self.volume
                    .write_state(ReplicaState {
                        standing: Standing::Suspect,
                        storage_id,
                        ..ReplicaState::BLANK
                    })
                    .await?;
            }
        } else {
            let storage_id = RandomState::new().hash_one(target);
            run_utility("drbdmeta", &[target, &["create-md"]].concat()).await?;
            run_utility("drbdmeta", &[target, &["write-dev-uuid", &format!("{storage_id:016X}")]].concat())
                .await?;
            self.volume.write_state(ReplicaState { storage_id, ..ReplicaState::BLANK }).await?;
        }
        run_utility("drbdmeta", &[target, &["apply-al"]].concat()).await.map(drop)
    }

    /// Without a connection, the peer is assumed to have room. It grows its storage before it connects.
    ///
    /// The new space of files is zero on both nodes. Other storage is synchronized, and cannot fail over meanwhile.
    pub(super) async fn resize(&self, settings: &VolumeSettings, status: &Status) -> io::Result<()> {
        let (size, own) = (size_option(settings.size_bytes), self.volume.read_backing().await?);
        let mut options = vec![size.as_str(), "--assume-peer-has-space"];
        // DRBD refuses the option unless it has agreed on a protocol with the peer.
        if status.is_connected()
            && matches!((&settings.backing, own), (Backing::Directory(_), Some(Backing::Directory(_))))
        {
            options.push("--assume-clean");
        }
        self.run_command("resize", &options).await
    }

    pub(super) fn read_endpoints(&self) -> io::Result<Option<Endpoints>> {
        Ok(self.volume.read_runtime(RuntimeFile::Link)?.as_deref().and_then(Endpoints::parse))
    }

    pub(super) async fn connect(&self, endpoints: &Endpoints, secret: &str) -> io::Result<()> {
        self.volume.write_runtime(RuntimeFile::Link, &endpoints.to_line())?;
        let ([local, remote], secret) = (endpoints.to_arguments(), format!("--shared-secret={secret}"));
        run_drbdsetup(
            &[&["connect", &self.utilities.resource, &local, &remote, &secret][..], &NET_OPTIONS].concat(),
        )
        .await
    }

    /// Without `--force`, the primary would continue alone, and would not call its handler (rule V1).
    pub(super) async fn disconnect(&self) -> io::Result<()> {
        let Some([local, remote]) = self.read_endpoints()?.map(|it| it.to_arguments()) else { return Ok(()) };
        match run_drbdsetup(&["disconnect", &local, &remote, "--force"]).await {
            Err(error) if self.read_status().await?.is_some_and(|status| !status.is_standalone()) => {
                Err(error)
            }
            _ => self.volume.remove_runtime(RuntimeFile::Link),
        }
    }

    /// Removes the resource. It fails while the device is open.
    pub(super) async fn take_down(&self) -> io::Result<()> {
        self.disconnect().await?;
        self.volume.remove_runtime(RuntimeFile::Attached)?;
        run_drbdsetup(&["down", &self.utilities.resource]).await?;
        self.volume.remove_runtime(RuntimeFile::Minor)
    }

    /// Leaves the disk of a primary as a power failure would, and fails all further I/O (rule V2). The handler must no
    /// longer be served.
    pub(super) async fn cut_off(&self) -> io::Result<()> {
        self.disconnect().await?;
        self.run_command("suspend-io", &[]).await?;
        // `resume-io` reports the requests in flight as successful, so their writers must not live to see that.
        let killed = signal_users(self.minor()?, Signal::KILL).await?;
        tracing::warn!(volume = %self.volume.name, killed = users::format_list(&killed), "cutting off the primary");
        // DRBD panics the kernel if a request completes after a forced detach.
        self.wait_until(|status| status.local_requests == 0).await?;
        self.volume.remove_runtime(RuntimeFile::Attached)?;
        self.run_command("detach", &["--force"]).await?;
        self.wait_until(|status| status.disk == Disk::Diskless).await?;
        self.run_command("resume-io", &[]).await
    }

    async fn wait_until(&self, holds: fn(&Status) -> bool) -> io::Result<()> {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while !self.read_status().await?.as_ref().is_none_or(holds) {
            if Instant::now() >= deadline {
                return Err(io::Error::other(
                    "the disk of the volume does not respond; see `dmesg`, and reboot the node",
                ));
            }
            sleep(DRAIN_POLL_INTERVAL).await;
        }
        Ok(())
    }
}

async fn run_drbdsetup(arguments: &[&str]) -> io::Result<()> {
    run_utility("drbdsetup", arguments).await.map(drop)
}

async fn run_utility(name: &str, arguments: &[&str]) -> io::Result<String> {
    let arguments: Vec<_> = arguments.iter().map(|it| it as &(dyn AsRef<OsStr> + Sync)).collect();
    run_program(name, &arguments).await
}

fn size_option(size_bytes: u64) -> String {
    format!("--size={}K", size_bytes >> 10)
}

/// A volume normally has the same number on both nodes, which keeps the file handles of NFS clients valid.
fn select_minor(hash: u32) -> io::Result<u32> {
    let (first, last) = VolumeSettings::MINORS.into_inner();
    let mut candidates = (first + hash % (last - first + 1)..=last).chain(VolumeSettings::MINORS);
    let free = candidates.find(|minor| !optional_fs::may_exist(format!("/sys/block/drbd{minor}")));
    free.ok_or_else(|| io::Error::other("no minor number is free"))
}

/// The disk and the addresses are placeholders, so the handlers work after a change of the host name or an address.
fn render_configuration(resource: &str, minor: u32) -> String {
    format!(
        "global {{ usage-count no; }}
resource {resource} {{
    device minor {minor}; disk /dev/null; meta-disk internal;
    disk {{ fencing resource-and-stonith; }}
    handlers {{ fence-peer \"{} drbd fence-peer\"; }}
    floating 127.0.0.1:1;
    floating 192.0.2.0:1;
}}
",
        handler_program().display()
    )
}
