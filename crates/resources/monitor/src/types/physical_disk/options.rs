//! Splits mount options into kernel flags and file system options.

use rustix::mount::MountFlags;

/// Returns the mount flags and the comma-separated options for a file system of type `kind`.
///
/// ext file systems get `errors=remount-ro` unless `errors=` is set, because by default they continue to write to a
/// corrupt file system.
pub(in crate::types) fn mount_options(kind: &str, options: &[String]) -> (MountFlags, String) {
    let (flags, mut fs_options) = split_options(options);
    if kind.starts_with("ext") && !fs_options.split(',').any(|option| option.starts_with("errors=")) {
        fs_options += if fs_options.is_empty() { "errors=remount-ro" } else { ",errors=remount-ro" };
    }
    (flags, fs_options)
}

fn split_options(options: &[String]) -> (MountFlags, String) {
    let mut flags = MountFlags::empty();
    let mut fs_options = Vec::new();
    for option in options.iter().flat_map(|option| option.split(',')).map(str::trim) {
        match option {
            "ro" => flags |= MountFlags::RDONLY,
            "rw" => flags -= MountFlags::RDONLY,
            "nosuid" => flags |= MountFlags::NOSUID,
            "suid" => flags -= MountFlags::NOSUID,
            "nodev" => flags |= MountFlags::NODEV,
            "dev" => flags -= MountFlags::NODEV,
            "noexec" => flags |= MountFlags::NOEXEC,
            "exec" => flags -= MountFlags::NOEXEC,
            "sync" => flags |= MountFlags::SYNCHRONOUS,
            "async" => flags -= MountFlags::SYNCHRONOUS,
            "dirsync" => flags |= MountFlags::DIRSYNC,
            "noatime" => flags |= MountFlags::NOATIME,
            "atime" => flags -= MountFlags::NOATIME,
            "nodiratime" => flags |= MountFlags::NODIRATIME,
            "relatime" => flags |= MountFlags::RELATIME,
            "strictatime" => flags |= MountFlags::STRICTATIME,
            "lazytime" => flags |= MountFlags::LAZYTIME,
            // These options matter only to programs that read /etc/fstab.
            "" | "defaults" | "auto" | "noauto" | "nofail" | "_netdev" | "nouser" => {}
            word if word.starts_with("x-") => {}
            fs_option => fs_options.push(fs_option),
        }
    }
    (flags, fs_options.join(","))
}

/// Whether the options request a read-only mount.
pub(super) fn is_read_only(options: &[String]) -> bool {
    split_options(options).0.contains(MountFlags::RDONLY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_split_into_flags_and_file_system_options() {
        let options =
            ["noatime,data=ordered", "ro", "errors=panic", "x-systemd.automount"].map(str::to_owned);
        let (flags, fs_options) = split_options(&options);
        assert_eq!(flags, MountFlags::NOATIME | MountFlags::RDONLY);
        assert_eq!(fs_options, "data=ordered,errors=panic");
        assert_eq!(mount_options("ext4", &options).1, "data=ordered,errors=panic");
        assert_eq!(mount_options("ext4", &["acl".to_owned()]).1, "acl,errors=remount-ro");
        assert_eq!(
            (mount_options("ext4", &[]).1.as_str(), mount_options("xfs", &[]).1.as_str()),
            ("errors=remount-ro", "")
        );
        assert!(is_read_only(&options) && !is_read_only(&["ro,rw".to_owned()]));
    }
}
