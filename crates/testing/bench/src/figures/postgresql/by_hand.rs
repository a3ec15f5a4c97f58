//! A primary and a synchronous replica without a cluster manager, with checksums and TLS like the built-in type.

use super::CLIENT_HOST;
use super::patroni::find_bin_dir;
use crate::figures::pacemaker::peer::run;
use crate::problem::BenchError;
use lab::{Host, Lab, Network};

const DATA_DIR: &str = "/var/lib/postgresql/bench";

fn run_as_postgres(host: &Host, script: &str) -> Result<(), BenchError> {
    // libpq gives up TLS if it may not look for a client certificate in the home directory.
    let script = format!(
        "HOME=/var/lib/postgresql PATH={}:$PATH; {script}",
        find_bin_dir().unwrap_or_default().display()
    );
    run(host, "setpriv", &["--reuid=postgres", "--regid=postgres", "--init-groups", "sh", "-ec", &script])
        .map(drop)
}

/// Starts the primary on the first host of a new lab, and the replica on the second.
pub(super) fn start_replication() -> Result<Lab, BenchError> {
    let lab = Lab::new(CLIENT_HOST + 1)?;
    let (primary, replica) = (&lab.hosts()[0], &lab.hosts()[1]);
    let start = format!("pg_ctl -D {DATA_DIR} -l /tmp/log start");
    let initialize = format!(
        "initdb --data-checksums --encoding=UTF8 --locale=C.UTF-8 -D {DATA_DIR}; cd {DATA_DIR}
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench -keyout server.key -out server.crt
         echo host all,replication all samenet trust >>pg_hba.conf
         printf '%s\\n' ssl=on \"listen_addresses='*'\" \"unix_socket_directories='/tmp'\" \"synchronous_standby_names='*'\" >>postgresql.conf
         {start}"
    );
    run_as_postgres(primary, &initialize)?;
    let address = primary.ipv4(Network::First);
    run_as_postgres(
        replica,
        &format!("pg_basebackup -h {address} --checkpoint=fast -R -D {DATA_DIR}; {start}"),
    )?;
    Ok(lab)
}
