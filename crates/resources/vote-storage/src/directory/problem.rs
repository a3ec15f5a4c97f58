//! Translates file system errors into messages with a suggested remedy.

use rustix::io::Errno;
use std::path::Path;

/// A failed file system operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DirectoryError {
    /// The failed operation, as a verb phrase whose object is the directory, such as "write to".
    pub(crate) operation: &'static str,
    pub(crate) errno: Errno,
}

impl DirectoryError {
    pub(crate) fn new(operation: &'static str, errno: Errno) -> Self {
        Self { operation, errno }
    }

    pub(crate) fn from_io(operation: &'static str, error: &std::io::Error) -> Self {
        Self::new(operation, Errno::from_io_error(error).unwrap_or(Errno::IO))
    }

    /// Returns the problem and the remedy.
    pub(crate) fn describe(self, path: &Path) -> (String, String) {
        let path = path.display();
        let (cause, remedy) = match self.errno {
            Errno::NOENT => {
                ("it does not exist", format!("mount its file system, or run `mkdir -p '{path}'`"))
            }
            Errno::NOTDIR => ("the path is not a directory", format!("check it with `ls -ld '{path}'`")),
            Errno::STALE => (
                "stale file handle",
                format!("remount its file system; `findmnt -T '{path}'` shows the mount point"),
            ),
            Errno::ROFS => (
                "read-only file system",
                format!("remount it read-write; `findmnt -T '{path}'` shows the mount options"),
            ),
            Errno::ACCESS | Errno::PERM => (
                "permission denied",
                format!("make the user that runs steadfast its owner; `ls -ld '{path}'` shows the owner"),
            ),
            Errno::NOSPC | Errno::DQUOT => (
                "the file system is full or the quota is exceeded",
                format!("free space or raise the quota; check with `df -h '{path}'` and `df -i '{path}'`"),
            ),
            Errno::OPNOTSUPP => (
                "the file system does not support hard links, so two nodes could overwrite each other's votes",
                "use a directory on NFS, or an SMB share whose server supports hard links".to_owned(),
            ),
            Errno::TIMEDOUT | Errno::IO | Errno::HOSTDOWN | Errno::HOSTUNREACH | Errno::NOTCONN => (
                "the disk or file server is not responding",
                format!("check the server; `findmnt -T '{path}'` shows its address"),
            ),
            Errno::AGAIN => (
                "its files changed during the read",
                "check that no other program removes files from it".to_owned(),
            ),
            other => {
                return (
                    format!("cannot {} the directory ({other})", self.operation),
                    format!("check it with `ls -ld '{path}'`"),
                );
            }
        };
        (format!("cannot {} the directory ({cause})", self.operation), remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_errno_has_message_and_remedy() {
        for (errno, cause, remedy) in [
            (Errno::STALE, "stale file handle", "findmnt -T '/mnt/a b'"),
            (Errno::DQUOT, "is full", "quota"),
            (Errno::ACCESS, "permission denied", "ls -ld '/mnt/a b'"),
            (Errno::OPNOTSUPP, "does not support hard links", "NFS"),
            (Errno::IO, "is not responding", "check the server"),
            (Errno::LOOP, "cannot write to the directory (", "ls -ld"),
        ] {
            let (problem, next) = DirectoryError::new("write to", errno).describe(Path::new("/mnt/a b"));
            assert!(problem.contains(cause) && next.contains(remedy), "{problem}; {next}");
        }
    }
}
