//! Finds conditions that do no harm now, but would at the next failover or rejoin.

use super::access::read_rules_digest;
use super::operation::OperationResult;
use super::server::Server;
use resource_api::replication::ReplicationView;
use rustix::fs::{Access, AtFlags, CWD};
use rustix::io::Errno;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

/// The node attribute with the digest of an instance's access rules.
const RULES_ATTRIBUTE: &str = "access-rules";
/// How long a replica's access rules may differ from the primary's, as they do during an edit.
const RULES_DELAY: Duration = Duration::from_secs(20);
const SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// Selects an enabled subscription whose commits do not wait for the replicas, and its database.
const SUBSCRIPTION_QUERY: &str = "SELECT quote_ident(subname), datname FROM pg_subscription \
    JOIN pg_database AS db ON db.oid = subdbid WHERE subenabled \
    AND lower(subsynccommit) NOT IN ('on', 'remote_apply', 'true', 'yes', '1') ORDER BY 1 LIMIT 1";

/// The findings about one instance.
#[derive(Debug, Default)]
pub(super) struct Risks {
    rules_differ_since: Option<Instant>,
    /// The time and the result of the latest scan of the data directory.
    scan: Option<(Instant, Option<PathBuf>)>,
}

impl Risks {
    /// Announces the instance's access rules, and describes a lasting difference from the primary's (rule 12).
    pub(super) fn compare_access_rules(&mut self, server: &Server, view: &ReplicationView) -> Option<String> {
        let own = read_rules_digest(&server.host)?;
        server.attributes.announce_value(RULES_ATTRIBUTE, own.clone());
        let primary = view.source().filter(|primary| {
            server.attributes.read_value(&primary.name, RULES_ATTRIBUTE).is_some_and(|theirs| theirs != own)
        });
        self.rules_differ_since = primary.map(|_| self.rules_differ_since.unwrap_or_else(Instant::now));
        let (primary, [path, _]) = primary.zip(server.host.access_files.as_ref())?;
        (self.rules_differ_since?.elapsed() >= RULES_DELAY).then(|| {
            format!(
                "other clients would be admitted after a failover, because {} differs from that on {}; make them \
                 equal, or use the parameter `pg_hba`",
                path.display(),
                primary.name
            )
        })
    }

    /// Describes a file in the data directory that makes `pg_rewind` and `pg_basebackup` fail.
    pub(super) async fn find_unreadable_file(&mut self, server: &Server) -> OperationResult<Option<String>> {
        if self.scan.as_ref().is_none_or(|(at, found)| at.elapsed() >= SCAN_INTERVAL || found.is_some()) {
            self.scan = Some((Instant::now(), server.host.with_data_dir(scan_data_dir).await?));
        }
        let user = &server.spec.user;
        Ok(self.scan.iter().flat_map(|(_, found)| found).next().map(|path| {
            let path = path.display();
            format!(
                "a rewind or a clone would fail, because user `{user}` cannot read {path}; move it out of the data \
                 directory, or run `chown -R {user} {path}; chmod -R u+rX {path}`"
            )
        }))
    }
}

/// Scans the places where administrators leave files: the top level, and directories that are not the server's own.
fn scan_data_dir(dir: &Path) -> io::Result<Option<PathBuf>> {
    let is_unreadable = |path: &PathBuf| {
        rustix::fs::accessat(CWD, path, Access::READ_OK, AtFlags::EACCESS) == Err(Errno::ACCESS)
    };
    for path in optional_fs::list_dir(dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_servers = name.starts_with("pg_") || name == "base" || name == "global";
        match optional_fs::read_metadata(&path) {
            // A clone omits other links.
            _ if optional_fs::link_target(&path)?.is_some() => {}
            _ if is_unreadable(&path) => return Ok(Some(path)),
            Ok(Some(metadata)) if metadata.is_dir() && !is_servers => {
                if let Some(inner) = optional_fs::list_dir(&path)?.into_iter().find(is_unreadable) {
                    return Ok(Some(inner));
                }
            }
            other => other.map(drop)?,
        }
    }
    Ok(None)
}

/// On the primary: describes a subscription that confirms rows to its publisher before the replicas have them.
pub(super) async fn find_unsafe_subscription(server: &mut Server) -> OperationResult<Option<String>> {
    if server.spec.synchronous_replicas == 0 && !server.spec.is_strict {
        return Ok(None);
    }
    Ok(server.poll_rows(SUBSCRIPTION_QUERY).await?.first().map(|row| {
        let (name, database) = (row.text_at(0), row.text_at(1));
        format!(
            "a failover would permanently lose rows of subscription {name}, whose commits do not wait for the \
             replicas; in database {database}, run `ALTER SUBSCRIPTION {name} SET (synchronous_commit = on)`"
        )
    }))
}
