//! What surrounds the database of the workload `postgresql`: pgbench, a WAL archive with a backup, a physical slot, and a
//! logical subscriber. They run on the client's host, and need a directory that all hosts share.

use std::collections::BTreeSet;
use std::path::Path;

use crate::cluster::{Cluster, SHARED_DIR};
use crate::database_fault::{CREATE_DATABASE, INSTALL_LOCALE, REJECTED_USER};
use crate::error::{Context as _, Error};
use crate::topology::{CLIENT_HOST, HostId};
use crate::workload::VIRTUAL_IP;

/// The first version whose logical slots survive a failover.
const SLOT_SYNC_VERSION_MIN: u32 = 17;

/// The transactions per second of pgbench.
const PGBENCH_RATE: u32 = 40;

/// Makes a client notice a lost server.
const TIMEOUTS: &str = "connect_timeout=2 tcp_user_timeout=3000 keepalives_idle=1 keepalives_interval=1";

/// The physical slot of a program such as Barman. The test advances it in that program's place.
pub(crate) const PHYSICAL_SLOT: &str = "barman";

/// While this file exists in the shared directory, the archive does not respond.
const ARCHIVE_BLOCKER: &str = "archive.blocked";

/// The state of the `reject` rule, and of the settings that come with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessRules {
    Original,
    /// The cluster configuration has the rule.
    Applied,
    /// Every node has rejected the user since.
    Enforced,
}

/// A server that the test queries.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Server {
    Primary,
    Instance(HostId),
    Subscriber,
    /// The one that recovers the backup.
    Restored,
}

impl Server {
    fn connection(self) -> String {
        match self {
            Self::Primary => format!("host={VIRTUAL_IP} user=postgres dbname=postgres {TIMEOUTS}"),
            Self::Instance(node) => {
                format!("host={} user=postgres dbname=postgres {TIMEOUTS}", node.address())
            }
            Self::Subscriber => "host=/tmp port=5433".to_owned(),
            Self::Restored => "host=/tmp port=5434".to_owned(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Consumers {
    bin_dir: String,
    pub(crate) has_subscriber: bool,
}

impl Consumers {
    /// Makes the programs in `bin_dir`, or else those of the distribution, and the archive available on all hosts.
    pub(crate) fn install(cluster: &Cluster<'_>, bin_dir: Option<&Path>) -> Result<Self, Error> {
        // The server's user may have no access to the original.
        let find = bin_dir.map_or("ls -d /usr/lib/postgresql/*/bin | tail -n 1".to_owned(), |dir| {
            let dir = dir.display();
            format!("mkdir {SHARED_DIR}/pg; cd '{dir}/..'; cp -a bin lib share {SHARED_DIR}/pg; echo {SHARED_DIR}/pg/bin")
        });
        let script = format!("install -d -o postgres {SHARED_DIR}/archive; {find}");
        let bin_dir = cluster.shell(CLIENT_HOST, &script).context("install PostgreSQL")?.trim().to_owned();
        for &node in cluster.topology.nodes() {
            cluster.shell(node, INSTALL_LOCALE).context(format!("install a locale on {node}"))?;
        }
        let version =
            cluster.shell(CLIENT_HOST, &format!("{bin_dir}/postgres --version")).context("run postgres")?;
        let major = version.split([' ', '.']).find_map(|word| word.trim().parse::<u32>().ok());
        Ok(Self { bin_dir, has_subscriber: major >= Some(SLOT_SYNC_VERSION_MIN) })
    }

    /// Adds archiving, logical decoding, a log directory and access for the backup to the example's cluster configuration.
    pub(crate) fn adapt_configuration(&self, text: &str, rules: AccessRules) -> String {
        // A reload only logs that the file is no certificate.
        let (setting, rule) = match rules {
            AccessRules::Original => ("", String::new()),
            AccessRules::Applied | AccessRules::Enforced => {
                ("'ssl_cert_file = /etc/passwd', ", format!("'host all {REJECTED_USER} all reject', "))
            }
        };
        let keys = format!(
            "bin_directory = '{}'\nsettings = [{setting}'wal_level = logical', 'logging_collector = on', \
             'archive_mode = on', 'restore_command = {}', \
             'archive_command = {}; cd {SHARED_DIR}/archive && gzip -1 <$OLDPWD/%p >part.$(hostname) && mv part.$(hostname) %f']\n\
             pg_hba = [{rule}'host replication postgres samenet trust', ",
            self.bin_dir,
            restore_command(),
            wait_for_archive()
        );
        text.replace("pg_hba = [", &keys)
    }

    /// The variables with which a script on a node finds the data directory, and `psql` the primary.
    pub(crate) fn node_environment(&self) -> String {
        format!(
            "PATH={}:$PATH PGDATA=/var/lib/postgresql/shop PGHOST={VIRTUAL_IP} PGUSER=postgres",
            self.bin_dir
        )
    }

    pub(crate) fn block_archive(cluster: &Cluster<'_>) -> Result<(), Error> {
        let script = format!("touch {SHARED_DIR}/{ARCHIVE_BLOCKER}");
        cluster.shell(CLIENT_HOST, &script).map(drop).context("block the archive")
    }

    pub(crate) fn unblock_archive(cluster: &Cluster<'_>) -> Result<(), Error> {
        let script = format!("rm {SHARED_DIR}/{ARCHIVE_BLOCKER}");
        cluster.shell(CLIENT_HOST, &script).map(drop).context("unblock the archive")
    }

    fn run_script(&self, cluster: &Cluster<'_>, action: &str, script: &str) -> Result<String, Error> {
        let script = format!(
            "cd /tmp; PATH={}:$PATH setpriv --reuid postgres --regid postgres --init-groups sh -e <<'SCRIPT'\n{script}\nSCRIPT",
            self.bin_dir
        );
        cluster.shell(CLIENT_HOST, &script).context(action)
    }

    /// Runs one statement, which has no double quotes or dollar signs.
    pub(crate) fn query(&self, cluster: &Cluster<'_>, server: Server, sql: &str) -> Result<String, Error> {
        let script = format!("timeout 20 psql '{}' -XAtqc \"{sql}\"", server.connection());
        Ok(self.run_script(cluster, &format!("run `{sql}`"), &script)?.trim().to_owned())
    }

    pub(crate) fn read_records(&self, cluster: &Cluster<'_>, server: Server) -> Result<BTreeSet<u64>, Error> {
        let ids = self.query(cluster, server, "SELECT id FROM records")?;
        ids.lines().map(|id| id.parse().context("parse a record")).collect()
    }

    /// Creates the objects that the faults need, takes the backup, and starts pgbench and the subscriber. The client must
    /// have created its table.
    pub(crate) fn start(&self, cluster: &Cluster<'_>) -> Result<(), Error> {
        for sql in [
            CREATE_DATABASE,
            &format!("CREATE ROLE {REJECTED_USER} LOGIN"),
            &format!("SELECT pg_create_physical_replication_slot('{PHYSICAL_SLOT}', true)"),
        ] {
            self.query(cluster, Server::Primary, sql)?;
        }
        let primary = Server::Primary.connection();
        let script = format!(
            "pg_basebackup -d '{primary}' --checkpoint=fast --no-sync -D backup
             pgbench -iq '{primary}' 2>&1
             psql '{primary}' -Xqc 'GRANT ALL ON ALL TABLES IN SCHEMA public TO application'
             (while :; do pgbench -n -R {PGBENCH_RATE} -L 500 -c 2 -T 3600 '{primary} user=application' || sleep 1; done) \\
                 </dev/null >/dev/null 2>&1 &"
        );
        self.run_script(cluster, "take the backup and start pgbench", &script)?;
        if !self.has_subscriber {
            return Ok(());
        }
        let script = "initdb --no-sync -D subscriber
            pg_ctl -D subscriber -l subscriber.log -o '-k /tmp -p 5433 -c fsync=off -c wal_retrieve_retry_interval=1s' start";
        self.run_script(cluster, "start the subscriber", script)?;
        self.query(cluster, Server::Primary, "CREATE PUBLICATION records FOR TABLE records")?;
        self.query(cluster, Server::Subscriber, "CREATE TABLE records (id bigint PRIMARY KEY)")?;
        self.subscribe(cluster)
    }

    fn subscribe(&self, cluster: &Cluster<'_>) -> Result<(), Error> {
        let primary = Server::Primary.connection();
        let sql =
            format!("CREATE SUBSCRIPTION records CONNECTION '{primary}' PUBLICATION records WITH (failover)");
        self.query(cluster, Server::Subscriber, &sql).map(drop)
    }

    /// Starts the subscription again, after its slot was lost.
    pub(crate) fn resubscribe(&self, cluster: &Cluster<'_>) -> Result<(), Error> {
        let steps = [
            "ALTER SUBSCRIPTION records DISABLE",
            "ALTER SUBSCRIPTION records SET (slot_name = NONE)",
            "DROP SUBSCRIPTION records",
            "TRUNCATE records",
        ];
        steps.iter().try_for_each(|sql| self.query(cluster, Server::Subscriber, sql).map(drop))?;
        self.subscribe(cluster)
    }

    pub(crate) fn is_archived(cluster: &Cluster<'_>, segment: &str) -> bool {
        cluster.shell(CLIENT_HOST, &format!("test -e {SHARED_DIR}/archive/{segment}")).is_ok()
    }

    /// Starts a server that recovers the backup up to the end of the archive.
    pub(crate) fn restore_backup(&self, cluster: &Cluster<'_>) -> Result<(), Error> {
        let script = format!(
            "touch backup/recovery.signal; echo \"restore_command = '{}'\" >>backup/postgresql.auto.conf
             pg_ctl -D backup -l backup.log -o '-k /tmp -p 5434 -c fsync=off -c hot_standby=off' --no-wait start",
            restore_command()
        );
        self.run_script(cluster, "restore the backup", &script).map(drop)
    }
}

fn wait_for_archive() -> String {
    format!("while test -e {SHARED_DIR}/{ARCHIVE_BLOCKER}; do sleep 1; done")
}

fn restore_command() -> String {
    format!("{}; test -e {SHARED_DIR}/archive/%f && gzip -d <{SHARED_DIR}/archive/%f >%p", wait_for_archive())
}
