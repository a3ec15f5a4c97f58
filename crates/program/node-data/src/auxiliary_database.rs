//! Opens database files other than the cluster database. Damage to them must never prevent a node from starting.
//!
//! A damaged file is renamed, so that it can be inspected, and a new file is created.

use redb::{Database, WriteTransaction};
use rustix::io::Errno;
use std::path::Path;

/// A damaged file that was renamed.
#[derive(Debug)]
pub(crate) struct DamagedFile {
    /// The original path.
    pub(crate) path: String,
    /// The new path.
    pub(crate) aside: String,
    /// The error that occurred when the file was opened.
    pub(crate) problem: String,
}

/// Opens or creates a database. `prepare` opens its tables, so damage in the data that it reads is detected here.
pub(crate) fn open(
    path: &Path,
    cache_bytes: usize,
    prepare: impl Fn(&WriteTransaction) -> Result<(), redb::Error> + std::panic::RefUnwindSafe,
) -> Result<Database, redb::Error> {
    // redb can panic on a manually damaged file, which must not crash the daemon.
    let open = || -> Result<Database, redb::Error> {
        let database = Database::builder().set_cache_size(cache_bytes).create(path)?;
        let transaction = database.begin_write()?;
        prepare(&transaction)?;
        transaction.commit()?;
        Ok(database)
    };
    std::panic::catch_unwind(open)
        .unwrap_or_else(|_| Err(redb::Error::Corrupted("the database pages are inconsistent".to_owned())))
}

/// Whether the error concerns the file itself. After the other errors, a new file could not be opened either, or only
/// by chance, and the records would be lost for no reason.
fn is_damage(problem: &redb::Error) -> bool {
    match problem {
        redb::Error::DatabaseAlreadyOpen => false,
        redb::Error::Io(error) => !matches!(
            Errno::from_io_error(error),
            Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOSPC | Errno::DQUOT | Errno::NOLCK)
        ),
        _ => true,
    }
}

/// Opens a database. If the file is damaged, renames it and creates a new one.
pub(crate) fn open_or_recreate(
    path: &Path,
    open: impl Fn(&Path) -> Result<Database, redb::Error>,
) -> Result<(Database, Option<DamagedFile>), redb::Error> {
    match open(path) {
        Ok(database) => Ok((database, None)),
        Err(problem) if is_damage(&problem) && optional_fs::may_exist(path) => {
            let aside = path.with_extension(format!("damaged-{}", crate::clock::wall().unix_ms()));
            std::fs::rename(path, &aside).map_err(redb::Error::Io)?;
            let damage = DamagedFile {
                path: path.display().to_string(),
                aside: aside.display().to_string(),
                problem: problem.to_string(),
            };
            Ok((open(path)?, Some(damage)))
        }
        Err(problem) => Err(problem),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lack_of_resources_does_not_replace_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.redb");
        std::fs::write(&path, "records").unwrap();
        for errno in [Errno::MFILE, Errno::NOSPC] {
            assert!(open_or_recreate(&path, |_| Err(redb::Error::Io(errno.into()))).is_err());
            assert!(path.exists(), "{errno}");
        }
    }
}
