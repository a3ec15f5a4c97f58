//! The disks of the storage workloads: how they are set up, erased and checked.

use lab::{LOCAL_DISK, San};

use crate::cluster::Cluster;
use crate::error::{Context as _, Error};
use crate::mariadb::CREATE_DATABASE;
use crate::record_file::FILE_NAME;
use crate::topology::{HostId, MEMBERS, STORAGE_HOST};
use crate::workload::Workload;

const VOLUMES_DIR: &str = "/var/lib/steadfast-volumes";

/// Takes the free memory, and writes to the volume, or on the standby to the local disk, so that the kernel must reclaim
/// pages. It fails if that has not happened. The running programs stay in memory, because user-mode Linux takes minutes to
/// page them in again, and the steps are small, because it cannot preempt a system call.
/// Both files have no name, so they are freed even if the shell is killed.
pub(crate) const PRESS_MEMORY: &str = "mkdir -p /run/hog; mount -t tmpfs -o size=100% hog /run/hog
    exec 3>/run/hog/memory 4>/var/lib/mysql/pressure; umount -l /run/hog; rm /var/lib/mysql/pressure
    for kib in $(seq 0 16384 $(awk '/MemFree/ {print $2 - 16384}' /proc/meminfo)); do
        fallocate -o ${kib}K -l 16M /proc/self/fd/3
    done
    reclaimed=$(grep pgsteal /proc/vmstat)
    dd if=/dev/zero of=/proc/self/fd/4 bs=256k count=96 oflag=dsync
    test \"$(grep pgsteal /proc/vmstat)\" != \"$reclaimed\"";

/// A shell command that fills or frees the file system with the backing files.
pub(crate) fn fill_command(is_full: bool) -> String {
    match is_full {
        true => format!("! fallocate -l 2G {VOLUMES_DIR}/.filler"),
        false => format!("rm -f {VOLUMES_DIR}/.filler; sync {VOLUMES_DIR}"),
    }
}

/// Where the file system with the records is. The nodes need their own kernels for all kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    /// `examples/drbd`, on a disk of each node. The nodes have a watchdog.
    Drbd,
    /// `examples/shared-disk`, on an iSCSI disk with two paths. Its reservation is the only fence.
    Multipath,
    /// A `replicated-volume` in files, on a file system of their own. The nodes have no watchdog.
    Volume,
}

impl Storage {
    /// Runs the installation scripts on all nodes, and creates the file system.
    pub(crate) fn install(self, cluster: &Cluster<'_>) -> Result<(), Error> {
        let nodes = cluster.topology.nodes();
        let run = |node, workload: &Workload, script: &str| {
            let script = format!("cd /root/{}; {script}; sync", workload.name);
            cluster.shell(node, &script).map(drop).context(format!("run `{script}` on {node}"))
        };
        if self == Self::Drbd {
            // Replication has a network of its own, so that carrier loss on the first leaves a current replica.
            // The disk is small, because a replaced node copies all of it.
            let install = format!(
                "mkdir -p /etc/modprobe.d; echo options softdog nowayout=0 > /etc/modprobe.d/softdog.conf
                 echo softdog > /etc/modules-load.d/softdog.conf; modprobe softdog
                 sed -i 's/usage-count .*/usage-count no;/' /etc/drbd.d/global_common.conf
                 sed -i 's/10.99.0./10.99.1./; s/c-min-rate/size 32M; &/' data.res; sh install.sh {LOCAL_DISK}"
            );
            nodes.iter().try_for_each(|&node| run(node, cluster.workload, &install))?;
            return run(MEMBERS[0], cluster.workload, "sh format.sh");
        }
        if self == Self::Volume {
            let install = format!(
                "mkfs.ext4 -qm0 {LOCAL_DISK}; mkdir {VOLUMES_DIR}; echo {LOCAL_DISK} {VOLUMES_DIR} ext4 >>/etc/fstab
                 mount {VOLUMES_DIR}; sh install.sh {CREATE_DATABASE}"
            );
            return nodes.iter().try_for_each(|&node| run(node, cluster.workload, &install));
        }
        let disk = Workload::by_name("shared-disk").context("find the example")?;
        let san = San::serve(cluster.host(STORAGE_HOST), 1)?;
        for &node in nodes {
            cluster.copy_example(node, disk)?;
            run(node, disk, &format!("sh install.sh {}", San::wwid(0)))?;
            san.attach(cluster.host(node))?;
            if cluster.workload.name != disk.name {
                run(node, cluster.workload, "sh install.sh")?;
            }
        }
        run(MEMBERS[0], disk, &format!("sh install.sh {} format", San::wwid(0)))
    }

    /// The host and the device of each copy of the file system, below DRBD and behind the reservation.
    pub(crate) fn copies(self, cluster: &Cluster<'_>) -> Vec<(HostId, String)> {
        let on_nodes =
            |path: &str| cluster.topology.nodes().iter().map(|&node| (node, path.to_owned())).collect();
        match self {
            Self::Drbd => on_nodes(LOCAL_DISK),
            Self::Volume => on_nodes(&format!("{VOLUMES_DIR}/var-lib-mysql/data.img")),
            Self::Multipath => vec![(STORAGE_HOST, San::image(0))],
        }
    }
}

/// A shell command that fails if the unmounted file system has any error.
pub(crate) fn fsck_command(device: &str) -> String {
    format!("[ ! -b {device} ] || blockdev --flushbufs {device}; e2fsck -fn {device} >&2")
}

/// A shell command that prints the records of an unmounted file system.
pub(crate) fn read_command(storage: Storage, device: &str) -> String {
    if storage == Storage::Volume {
        return format!(
            "mkdir /run/copy; debugfs -R 'rdump /data /run/copy' {device}
             echo 'SELECT id FROM shop.records INTO OUTFILE \"/run/copy/rows\";' |
                 mariadbd --user=root --datadir=/run/copy/data --bootstrap >&2; cat /run/copy/rows"
        );
    }
    format!("debugfs -R 'cat /{FILE_NAME}' {device}")
}
