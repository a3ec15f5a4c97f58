//! Events about the cluster database and its disk. Native ids 20300 to 20399.

use model::NodeName;

catalogue! {
    1057 DatabaseUnreadable "DATABASE_UNREADABLE" Critical {
        /// the path of the database file
        path: String,
        /// the error
        problem: String,
    } => "The cluster database in {path} cannot be used: {problem}. The file was not modified."
    cause: "The file is truncated, corrupt or incomplete because of a failing disk, an interrupted copy or a manual \
            change. The daemon responds to requests, but this node does not participate in the cluster.",
    remedy: "The other nodes have the same data. On one of them, run `steadfast node evict NAME` for this node. Then, \
             on this node, stop the daemon, move `data_dir` aside (do not delete it), start the daemon, and run \
             `steadfast join` with a token from `steadfast token create`. If this is the only node, run \
             `steadfast restore` with a backup. If the databases of all nodes have diverged, run `steadfast quorum \
             force --lost NODES` on the node whose data you want to keep, and list the other nodes.";

    20309 BackupCreated "BACKUP_CREATED" Information {
        /// the revision of the cluster database
        revision: u64,
        /// the user who requested the backup
        by: String,
    } => "A backup of the cluster database at revision {revision} was created by {by}."
    cause: "`steadfast backup` was run, or a backup was downloaded from the API or the web console.",
    remedy: "No action is needed. The file contains secrets, so restrict access to it.";

    20301 DatabaseForeign "DATABASE_FOREIGN" Critical {
        /// the path of the database file
        path: String,
        /// what the file contains instead
        problem: String,
    } => "The file {path} is not this node's cluster database: {problem}. The file was not modified."
    cause: "A copy or a backup was restored to the wrong node, or the file belongs to another program.",
    remedy: "Stop the daemon and restore this node's own files to its `data_dir`. If they are lost, run `steadfast \
             node evict NAME` on another node, move `data_dir` aside, start the daemon, and join again.";

    20302 DatabaseTooNew "DATABASE_TOO_NEW" Critical {
        /// the path of the database file
        path: String,
        /// the document version of the file
        found: u32,
        /// the newest document version that this software can read
        supported: u32,
    } => "{path} was written by a newer version of Steadfast (document version {found}; this version reads up to \
          {supported})."
    cause: "The software on this node was downgraded.",
    remedy: "Reinstall the newer version and run `systemctl restart steadfast`. No data was changed or lost.";

    1021 DiskNearlyFull "DISK_NEARLY_FULL" Error {
        /// the directory
        path: String,
        /// the free space in MiB
        free_mib: u64,
        /// the free space in MiB below which the database may stop
        needed_mib: u64,
    } => "The disk of {path} is nearly full: {free_mib} MiB are free, {needed_mib} MiB are needed."
    cause: "The file system that holds the cluster database is filling up. Once it is full, this node cannot \
            acknowledge changes.",
    remedy: "Free disk space now. `du -xh --max-depth=2 /var | sort -h | tail` lists the largest directories.";

    20399 DataDirectoryUnwritable "DATA_DIRECTORY_UNWRITABLE" Error {
        /// the directory
        path: String,
        /// the error
        problem: String,
    } => "The periodic write check of {path} fails: {problem}."
    cause: "The file system is read-only or has no free inodes, or its disk has failed or hangs. An election needs a \
            write, so this node could not vote in a failover.",
    remedy: "`dmesg`, `findmnt -T PATH` and `df -i PATH` usually show the cause. The alarm clears when the check \
             succeeds again.";

    20310 DataFilesLost "DATA_FILES_LOST" Critical {
        /// the files, and what happened to each
        problem: String,
    } => "This node could not restart as a member of its cluster: {problem}."
    cause: "Files in `data_dir` were deleted, replaced or hidden by a mount while the daemon was running. The daemon \
            still has their contents, but loses them when it exits.",
    remedy: "If the files were moved or hidden, put them back. Otherwise run `steadfast backup FILE` and `steadfast \
             node drain NAME` while the daemon still runs. On another node, run `steadfast node evict NAME` and \
             `steadfast token create --node NAME`, then run `steadfast join` on this node. If this is the only node, \
             restart the daemon with an empty `data_dir` and run `steadfast restore` with the backup.";

    1080 DatabaseStopped "DATABASE_STOPPED" Critical {
        /// the directory
        path: String,
        /// the error
        problem: String,
    } => "The cluster database in {path} could not be written and has stopped: {problem}."
    cause: "The disk is full, is failing, or became read-only. Only changes that reached the disk were acknowledged. \
            The other nodes continue, and this node retries automatically.",
    remedy: "Check for a full disk with `df -h` and for disk errors with `dmesg | tail`. Once space is available, the \
             database resumes automatically and logs DATABASE_RESUMED. Replace a failing disk.";

    20303 DiskSpaceBack "DISK_SPACE_BACK" Information {
        /// the directory
        path: String,
        /// the free space in MiB
        free_mib: u64,
    } => "The disk of {path} has enough space again: {free_mib} MiB are free."
    cause: "Disk space was freed.",
    remedy: "No immediate action is needed. Find out what filled the disk, so that it does not happen again.";

    20304 DatabaseResumed "DATABASE_RESUMED" Information {
        /// the directory
        path: String,
    } => "The cluster database in {path} is writable again and has resumed."
    cause: "The fault that stopped the database has cleared.",
    remedy: "No action is needed. `steadfast status` shows whether this node has caught up.";

    20305 AcknowledgedChangesLost "ACKNOWLEDGED_CHANGES_LOST" Error {
        /// the node
        node: NodeName,
    } => "Node {node} has lost cluster database changes that it had acknowledged."
    cause: "The node's data directory was restored from a backup, or its disk reported writes as complete and lost \
            them in a power failure. A leader sends the node the missing changes. Until then, the node votes only for \
            members that have them.",
    remedy: "If `steadfast status` shows no quorum, start the members that are down: one of them has the changes. If \
             all members that have them are permanently lost, reboot that node, which discards the changes. If no backup \
             was restored, replace the disk or disable its write cache; otherwise future changes may be lost on all \
             nodes.";
}
