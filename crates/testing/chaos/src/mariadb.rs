//! The client of the workload `mariadb`: each record is a row, written with MariaDB's own command-line client.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use crate::client::Instance;
use crate::record_file::parse_records;
use crate::workload::Service;

/// Creates a small database with the table and the client's user. A replaced node copies all of it.
pub(crate) const CREATE_DATABASE: &str = r#"
printf '[mysqld]\ninnodb_log_file_size = 8M\ninnodb_buffer_pool_size = 16M\nloose_innodb_buffer_pool_size_max = 16M\n' \
    >/etc/mysql/mariadb.conf.d/91-small.cnf
rm -rf /var/lib/mysql
echo "FLUSH PRIVILEGES;
CREATE DATABASE shop;
CREATE TABLE shop.records (id BIGINT PRIMARY KEY) ENGINE InnoDB;
GRANT ALL ON shop.* TO client IDENTIFIED BY 'test';" >/run/create.sql
mariadb-install-db --user=mysql --skip-test-db --extra-file=/run/create.sql >&2"#;

/// Exceeds the time for which a lost replica blocks commits, in seconds.
const RESPONSE_TIMEOUT_SECS: &str = "5";

#[derive(Debug)]
pub(crate) struct Mariadb;

fn run_query(address: Ipv4Addr, query: &str) -> io::Result<String> {
    let mut client = Command::new("timeout");
    client.args([
        RESPONSE_TIMEOUT_SECS,
        "mariadb",
        "--no-defaults",
        "--skip-ssl",
        "--connect-timeout=1",
        "-BN",
    ]);
    let output = client
        .args(["-uclient", "-ptest", &format!("-h{address}"), "-e", query])
        .stdin(Stdio::null())
        .output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
    }
}

impl Service for Mariadb {
    fn write(&self, address: Ipv4Addr, id: u64) -> io::Result<Instance> {
        // The upper bits of `UUID_SHORT()` are the start time of the server.
        let query = format!(
            "INSERT INTO shop.records VALUES ({id}); SELECT CONCAT(@@hostname, '/', UUID_SHORT() >> 24)"
        );
        let text = run_query(address, &query)?;
        Instance::parse(text.trim()).ok_or_else(|| io::Error::other(text))
    }

    fn read_all(&self, address: Ipv4Addr) -> io::Result<BTreeSet<u64>> {
        run_query(address, "SELECT id FROM shop.records").map(|text| parse_records(&text))
    }

    /// Replication has a network of its own, so that carrier loss on the first leaves a current replica.
    fn adapt_configuration(&self, text: String) -> String {
        text.replace("\"1GiB\"", "\"96MiB\"\nnetwork = 2")
    }
}
