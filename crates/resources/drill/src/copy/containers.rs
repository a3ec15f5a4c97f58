//! Lets Podman run in the copy: scratch storage, with the node's images read-only.

use super::mounts::{mount_new, read_restrictions};
use crate::error::{Context as _, DrillError};
use confined::{Dir, descriptor_path, if_found};
use resource_api::drill::ImageStore;
use rustix::mount::{MountFlags, mount_bind, mount_remount};
use std::io::{self, Write as _};
use std::path::Path;

const DIR: &str = "/run/steadfast-drill/containers";

/// Podman reads this file instead of any other `storage.conf`.
const STORAGE_CONFIGURATION: &str = "/etc/containers/storage.conf";

/// The file in the graph root that selects CNI or netavark.
const NETWORK_BACKEND_FILE: &str = "defaultNetworkBackend";

const NETWORK_BACKEND_BYTES_MAX: usize = 4 << 10;

/// Runs before the copy becomes the root.
pub(super) fn prepare(copy: &Dir, store: &ImageStore) -> Result<(), DrillError> {
    let dir = copy.resolve_or_create(Path::new(DIR), 0o755).context(format_args!("create {DIR}"))?;
    prepare_storage(store, copy, &dir).context("share the container images")?;
    // The kernel lets a container mount `/proc` and `/sys` only if one mount of each has no read-only parts.
    let hidden = descriptor_path(&dir).join("hidden");
    mount_new("proc", &hidden.join("proc"), MountFlags::empty(), "")?;
    mount_new("sysfs", &hidden.join("sys"), MountFlags::empty(), "")?;
    // Podman enables forwarding. These settings belong to the network namespace of the process that writes them.
    mount_bind(hidden.join("proc/sys/net"), "root/proc/sys/net").context("make /proc/sys/net writable")?;
    mount_new("tmpfs", &hidden, MountFlags::RDONLY, "")
}

fn prepare_storage(ImageStore { driver, root }: &ImageStore, copy: &Dir, dir: &Dir) -> io::Result<()> {
    let create = |path: &str| dir.resolve_or_create(Path::new(path), 0o755);
    let bind = |source: &Dir, path: &str, flags| -> io::Result<()> {
        mount_bind(descriptor_path(source), descriptor_path(&create(path)?))?;
        Ok(mount_remount(descriptor_path(&create(path)?), MountFlags::BIND | MountFlags::NODEV | flags, "")?)
    };
    create("hidden/proc").and_then(|_| create("hidden/sys"))?;
    // The storage does not have the restrictions of `/run`.
    bind(&create("storage")?, "storage", MountFlags::empty())?;
    // An overlay would interpret the whiteouts in the layers. The volumes and containers of the node stay absent.
    for name in [driver.clone(), format!("{driver}-images"), format!("{driver}-layers")] {
        let path = format!("images/{name}");
        create(&path)?;
        if let Some(source) = if_found(Dir::open(&root.join(&name)))? {
            bind(&source, &path, MountFlags::RDONLY | read_restrictions(&descriptor_path(&source))?)?;
        }
    }
    let backend = confined::read_file(&root.join(NETWORK_BACKEND_FILE), NETWORK_BACKEND_BYTES_MAX);
    if let Some(backend) = if_found(backend)? {
        create("storage")?.create_file(NETWORK_BACKEND_FILE)?.write_all(&backend)?;
    }
    let configuration = format!(
        "[storage]\ndriver = \"{driver}\"\ngraphroot = \"{DIR}/storage\"\nrunroot = \"{DIR}/run\"\n\
         [storage.options]\nadditionalimagestores = [\"{DIR}/images\"]\n"
    );
    let (mut source, target) = (dir.create_file("storage.conf")?, Path::new(STORAGE_CONFIGURATION));
    source.write_all(configuration.as_bytes())?;
    target.parent().map(|parent| copy.resolve_or_create(parent, 0o755)).transpose()?;
    Ok(mount_bind(descriptor_path(&source), descriptor_path(&copy.resolve_or_create_file(target)?))?)
}
