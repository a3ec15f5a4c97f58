//! Removes the storage that makes a host with its own kernel look as if other machines could write to it.

use crate::{Host, LOCAL_DISK, LabError, SECOND_LOCAL_DISK, SHARED_DISK};

/// Unmounts the shared directory, and removes the spare disks, which have no serial numbers. It takes effect whenever
/// `steadfast.service` starts.
pub fn hide_shared_storage(host: &Host) -> Result<(), LabError> {
    let script = format!(
        "mkdir -p /etc/systemd/system/steadfast.service.d; cd /etc/systemd/system/steadfast.service.d
         printf '%s\\n' '[Service]' 'ExecStartPre=-/bin/umount /srv/shared' \
             'ExecStartPre=/bin/rm -f {LOCAL_DISK} {SECOND_LOCAL_DISK} {SHARED_DISK}' > local-storage.conf"
    );
    let output = host.command("sh").args(["-ec", &script]).output()?;
    if output.status.success() {
        return Ok(());
    }
    let (status, stderr) = (output.status.to_string(), String::from_utf8_lossy(&output.stderr).into_owned());
    Err(LabError::Tool { program: "sh".to_owned(), status, stderr, stdin: script })
}
