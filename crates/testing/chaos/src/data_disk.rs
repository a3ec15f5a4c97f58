//! The small disk that holds a member's `data_dir`, so that it can be filled or made read-only, and survives a power loss.

use lab::{Host, SECOND_LOCAL_DISK, SmallDisk};

use crate::cluster::{Cluster, CommandError};
use crate::error::{Context as _, Error};
use crate::topology::{CLIENT_HOST, HostId};

/// Well above the low-space warning at 64 MiB.
const SIZE_BYTES: u64 = 192 << 20;

const DATA_DIR: &str = "/var/lib/steadfast";

/// The witness has `DynamicUser=`, for which systemd keeps the state directory here.
const WITNESS_DATA_DIR: &str = "/var/lib/private/steadfast-witness";

pub(crate) enum DataDisk<'lab> {
    /// An ext4 file system in the memory of the client's host, for a member that shares this machine's kernel. A plain
    /// tmpfs cannot reject writes through files that are already open.
    Memory(SmallDisk<'lab>),
    /// An ext4 file system on a disk of a member with its own kernel.
    Local,
}

impl<'lab> DataDisk<'lab> {
    pub(crate) fn new(client: &'lab Host, member: &Host) -> Result<Self, Error> {
        if !member.has_own_kernel() {
            let dir = format!("/srv/disks/{}", member.name());
            let disk = client.small_disk(&dir, SIZE_BYTES)?;
            // The file system covers the tmpfs with its image. The kernel frees the loop device with the last mount.
            let script =
                format!("{} && mount -o loop {dir}/image {dir}", format_command(&format!("{dir}/image")));
            let action = format!("create the disk of {}", member.name());
            let output = client.command("sh").args(["-c", &script]).output().context(&action)?;
            let result = if output.status.success() { Ok(Self::Memory(disk)) } else { Err(output.stderr) };
            return result.map_err(|stderr| String::from_utf8_lossy(&stderr).into_owned()).context(action);
        }
        let entry = format!("{SECOND_LOCAL_DISK} {DATA_DIR} ext4 defaults 0 0\n");
        member.write_file("/etc/fstab", entry.as_bytes())?;
        Ok(Self::Local)
    }

    /// Makes the disk empty. The member is powered off, or has not mounted it yet.
    pub(crate) fn erase(&self, cluster: &Cluster<'_>, member: HostId) -> Result<(), Error> {
        let script = match self {
            Self::Memory(_) => format!("find /srv/disks/{member} -mindepth 1 -delete"),
            Self::Local => format_command(&cluster.host(member).second_local_disk_image()),
        };
        cluster.shell(CLIENT_HOST, &script).map(drop).context(format!("erase the disk of {member}"))
    }

    /// Mounts the disk after a boot.
    pub(crate) fn mount(&self, cluster: &Cluster<'_>, member: HostId) -> Result<(), Error> {
        let Self::Memory(disk) = self else {
            let script = format!("mkdir -p {DATA_DIR}; mountpoint -q {DATA_DIR} || mount {DATA_DIR}");
            return cluster.shell(member, &script).map(drop).context(format!("mount the disk of {member}"));
        };
        let dir = if cluster.topology.is_witness(member) { WITNESS_DATA_DIR } else { DATA_DIR };
        Ok(disk.attach(cluster.host(member), dir)?)
    }

    /// Fills the disk or frees it again. The inner error means that the member could not be reached.
    pub(crate) fn set_full(
        &self,
        cluster: &Cluster<'_>,
        member: HostId,
        is_full: bool,
    ) -> Result<Result<String, CommandError>, Error> {
        let ballast = format!("{DATA_DIR}/.ballast");
        match self {
            Self::Memory(disk) if is_full => disk.fill()?,
            Self::Memory(disk) => disk.free()?,
            Self::Local if is_full => {
                let script =
                    format!("fallocate -l {SIZE_BYTES} {ballast} || cat /dev/zero >> {ballast} || :");
                return Ok(cluster.shell(member, &script));
            }
            Self::Local => return Ok(cluster.shell(member, &format!("rm -f {ballast}; sync -f {DATA_DIR}"))),
        }
        Ok(Ok(String::new()))
    }

    /// Makes every write fail, or succeed again. This uses the immutable attribute, because a file system with open files
    /// cannot be remounted read-only, and one that ext4 has made read-only cannot be remounted writable.
    pub(crate) fn set_read_only(
        &self,
        cluster: &Cluster<'_>,
        member: HostId,
        is_read_only: bool,
    ) -> Result<String, CommandError> {
        let (host, dir) = match self {
            Self::Memory(_) => (CLIENT_HOST, format!("/srv/disks/{member}")),
            Self::Local => (member, DATA_DIR.to_owned()),
        };
        let change = if is_read_only { "+i" } else { "-i" };
        // Directories come first, so that no file appears or disappears afterwards.
        let script = format!(
            "for type in d f; do find {dir} -type $type -exec chattr {change} {{}} +; done; sync -f {dir}"
        );
        cluster.shell(host, &script)
    }
}

fn format_command(image: &str) -> String {
    format!("mkfs.ext4 -qF -m 0 -b 4096 -E nodiscard {image} {}k", SIZE_BYTES >> 10)
}
