//! The root file system of the copy: an overlay on each local mount, with all upper layers in bounded memory (rule D2).

use crate::error::{Context as _, DrillError};
use crate::messages::Request;
use crate::mount_table::LocalMount;
use crate::selinux::copy_label;
use nix::sched::{CloneFlags, unshare};
use rustix::fs::{CWD, FileType, Mode};
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_remount};
use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;

/// The character devices that have no effect outside the process, with their major and minor numbers.
const DEVICES: [(&str, u32, u32); 6] =
    [("null", 1, 3), ("zero", 1, 5), ("full", 1, 7), ("random", 1, 8), ("urandom", 1, 9), ("tty", 5, 0)];

const DEVICE_LINKS: [(&str, &str); 5] = [
    ("ptmx", "pts/ptmx"),
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
];

/// The directories in `/run` whose files are configuration. All others are copied empty, because PID files and sockets
/// describe the processes of the node.
const RUN_CONFIGURATION: [&str; 6] = [
    "/run/systemd/system",
    "/run/systemd/generator",
    "/run/systemd/generator.late",
    "/run/systemd/resolve",
    "/run/resolvconf",
    "/run/NetworkManager",
];

/// The directories in `/run` that describe the node's init system, devices and sessions.
const RUN_EXCLUDED: [&str; 4] = ["/run/systemd", "/run/udev", "/run/user", "/run/steadfast"];

/// The sockets on which SSSD and nslcd answer lookups of users and groups.
const LOOKUP_SOCKETS: [&str; 2] = ["/var/lib/sss/pipes/nss", "/run/nslcd/socket"];

const RUN_DEPTH_MAX: usize = 3;

const SELINUXFS: &str = "/sys/fs/selinux";

/// The files of selinuxfs to which a program writes a query. They change nothing.
const SELINUX_QUERIES: [&str; 6] = ["access", "context", "create", "member", "relabel", "user"];

/// Builds the root in a new mount namespace, and leaves the node's. Returns the memory file system.
pub(super) fn enter(request: &Request, mounts: &[LocalMount]) -> Result<File, DrillError> {
    let (scratch, size_bytes) = (&request.scratch_dir, request.memory_bytes);
    unshare(CloneFlags::CLONE_NEWNS).context("create a mount namespace")?;
    rustix::mount::mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .context("make the mounts private")?;
    mount_new("tmpfs", scratch, MountFlags::NODEV, &format!("mode=755,size={size_bytes}"))?;
    // Relative paths need no escapes in the options of an overlay.
    std::env::set_current_dir(scratch).context("enter the memory file system")?;
    let scratch = File::open(".").context("open the memory file system")?;
    fs::create_dir("root").context("create the root directory")?;
    if mounts.first().is_none_or(|root| root.point != Path::new("/")) {
        return Err("it is not a local file system").context("copy the root file system");
    }
    for (index, local) in mounts.iter().enumerate() {
        // A service that needs an omitted file system fails on every node, which is no verdict.
        match mount_overlay(&index.to_string(), local) {
            Err(error) if index == 0 => return Err(error).context("mount an overlay on /"),
            _ => {}
        }
    }
    mount_run().context("create /run")?;
    mount_dev()?;
    mount_proc()?;
    request.plan.image_store.as_ref().map(super::containers::prepare).transpose()?;
    LOOKUP_SOCKETS.iter().for_each(|socket| drop(share_socket(Path::new(socket))));
    mount_new("sysfs", Path::new("root/sys"), MountFlags::RDONLY, "")?;
    // systemd labels the directories of a unit. Podman must not find SELinux: it cannot label mounts in a user namespace.
    if super::needs_systemd(&request.plan) && request.plan.image_store.is_none() {
        mount_selinuxfs().context("mount selinuxfs")?;
    }
    std::env::set_current_dir("root").context("enter the copy")?;
    rustix::process::pivot_root(".", ".").context("make the copy the root")?;
    rustix::mount::unmount(".", UnmountFlags::DETACH).context("detach the node's mounts")?;
    std::env::set_current_dir("/").context("enter the copy")?;
    Ok(scratch)
}

pub(super) fn mount_new(
    kind: &str,
    point: &Path,
    flags: MountFlags,
    options: &str,
) -> Result<(), DrillError> {
    let options = CString::new(options).context("encode mount options")?;
    mount(kind, point, kind, flags, Some(options.as_c_str())).context(format_args!("mount {kind}"))
}

pub(super) fn in_copy(path: &Path) -> std::path::PathBuf {
    Path::new("root").join(path.strip_prefix("/").unwrap_or(path))
}

/// A socket can be connected through a bind mount.
fn share_socket(path: &Path) -> io::Result<()> {
    path.symlink_metadata()?;
    if !in_copy(path).exists() {
        File::create(in_copy(path))?;
    }
    Ok(mount_bind(path, in_copy(path))?)
}

fn mount_overlay(layer: &str, local: &LocalMount) -> io::Result<()> {
    let target = in_copy(&local.point);
    fs::create_dir(layer)?;
    let (lower, upper) = (Path::new(layer).join("lower"), Path::new(layer).join("upper"));
    if local.point.metadata()?.is_file() {
        // Container runtimes mount single files, such as `/etc/hosts`.
        fs::copy(&local.point, &upper)?;
        copy_label(&local.point, &upper);
        return Ok(mount_bind(upper, target)?);
    }
    fs::create_dir(&lower)?;
    fs::create_dir(Path::new(layer).join("work"))?;
    create_dir_like(&upper, &local.point)?;
    mount_bind(&local.point, &lower)?;
    let mut flags = MountFlags::NODEV;
    flags.set(MountFlags::NOEXEC, local.is_noexec);
    let options = format!(
        "lowerdir={layer}/lower,upperdir={layer}/upper,workdir={layer}/work,index=off,redirect_dir=on"
    );
    // A read-only mount is reported by the check of the directories that the drill wrote to.
    Ok(mount("overlay", target, "overlay", flags, Some(CString::new(options)?.as_c_str()))?)
}

fn create_dir_like(path: &Path, original: &Path) -> io::Result<()> {
    let metadata = original.metadata()?;
    fs::create_dir_all(path)?;
    copy_label(original, path);
    std::os::unix::fs::chown(path, Some(metadata.uid()), Some(metadata.gid()))?;
    fs::set_permissions(path, metadata.permissions())
}

fn mount_run() -> io::Result<()> {
    fs::create_dir("run")?;
    mount_bind("run", "root/run")?;
    let table = fs::read_to_string("/proc/self/mounts")?;
    let mount_points: Vec<&Path> =
        table.lines().filter_map(|line| line.split(' ').nth(1)).map(Path::new).collect();
    copy_tree(Path::new("/run"), false, &mount_points);
    RUN_CONFIGURATION.iter().for_each(|dir| copy_tree(Path::new(dir), true, &mount_points));
    for dir in ["/run/systemd", "/run/systemd/journal", "/run/lock"].map(Path::new) {
        fs::create_dir_all(in_copy(dir))?;
        copy_label(dir, &in_copy(dir));
    }
    fs::set_permissions("root/run/lock", fs::Permissions::from_mode(0o1777))
}

/// Copies directories and symbolic links, but no other mount. Entries that disappear meanwhile are omitted.
fn copy_tree(dir: &Path, with_files: bool, mount_points: &[&Path]) {
    if create_dir_like(&in_copy(dir), dir).is_err() {
        return;
    }
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_excluded = mount_points.contains(&path.as_path())
            || RUN_EXCLUDED.iter().any(|excluded| path == Path::new(excluded))
            || !with_files && path.components().count() > RUN_DEPTH_MAX + 2;
        let copied = match entry.file_type() {
            Ok(kind) if !is_excluded && kind.is_dir() => {
                copy_tree(&path, with_files, mount_points);
                continue;
            }
            Ok(kind) if kind.is_symlink() => fs::read_link(&path).and_then(|to| symlink(to, in_copy(&path))),
            Ok(kind) if !is_excluded && with_files && kind.is_file() => {
                fs::copy(&path, in_copy(&path)).map(drop)
            }
            _ => continue,
        };
        if copied.is_ok() {
            copy_label(&path, &in_copy(&path));
        }
    }
}

fn mount_dev() -> Result<(), DrillError> {
    let dev = Path::new("root/dev");
    mount_new("tmpfs", dev, MountFlags::NOSUID, "mode=755,size=1m")?;
    let populate = || -> io::Result<()> {
        copy_label(Path::new("/dev"), dev);
        for (name, major, minor) in DEVICES {
            let number = rustix::fs::makedev(major, minor);
            rustix::fs::mknodat(CWD, dev.join(name), FileType::CharacterDevice, Mode::empty(), number)?;
            fs::set_permissions(dev.join(name), fs::Permissions::from_mode(0o666))?;
            copy_label(&Path::new("/dev").join(name), &dev.join(name));
        }
        DEVICE_LINKS.iter().try_for_each(|(name, target)| symlink(target, dev.join(name)))?;
        [dev.join("pts"), dev.join("shm"), "shm".into()].iter().try_for_each(fs::create_dir)?;
        fs::set_permissions("shm", fs::Permissions::from_mode(0o1777))?;
        copy_label(Path::new("/dev/shm"), Path::new("shm"));
        Ok(mount_bind("shm", dev.join("shm"))?)
    };
    populate().context("create /dev")?;
    mount_new("devpts", &dev.join("pts"), MountFlags::NOSUID, "newinstance,ptmxmode=666")
}

/// Everything in `/proc` that does not belong to a process is read-only (rule D4).
fn mount_proc() -> Result<(), DrillError> {
    let proc = Path::new("root/proc");
    mount_new("proc", proc, MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC, "")?;
    for entry in fs::read_dir(proc).context("list /proc")? {
        let entry = entry.context("list /proc")?;
        let file = entry.metadata().context("list /proc")?;
        let is_process = entry.file_name().to_str().is_some_and(|name| name.parse::<u32>().is_ok());
        if !is_process && (file.is_dir() || file.is_file() && file.mode() & 0o222 != 0) {
            let path = entry.path();
            make_read_only(&path).context(format_args!("make {} read-only", path.display()))?;
        }
    }
    Ok(())
}

/// Everything but the queries is read-only (rule D4). libselinux ignores a mount that is read-only as a whole.
fn mount_selinuxfs() -> io::Result<()> {
    let original = Path::new(SELINUXFS);
    if !original.join("enforce").exists() {
        return Ok(());
    }
    mount_bind(original, in_copy(original))?;
    for entry in fs::read_dir(in_copy(original))? {
        let entry = entry?;
        if SELINUX_QUERIES.iter().all(|query| entry.file_name() != *query) {
            make_read_only(&entry.path())?;
        }
    }
    Ok(())
}

fn make_read_only(path: &Path) -> io::Result<()> {
    mount_bind(path, path)?;
    Ok(mount_remount(path, MountFlags::BIND | MountFlags::RDONLY, "")?)
}
