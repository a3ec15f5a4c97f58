//! Patroni on two nodes, with etcd on three.
//!
//! The timers are the defaults (`ttl` 30 s, `loop_wait` and `retry_timeout` 10 s). `synchronous_mode` and
//! `use_pg_rewind` are enabled, which the guarantees of the built-in type require. There is no virtual IP or proxy:
//! the client tries both nodes.

use super::{CLIENT_HOST, Manager};
use crate::figures::pacemaker::peer::run;
use crate::problem::{BenchError, ErrorContext as _};
use lab::{Host, Lab, Network};
use serde_json::{Value, json};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

const DATABASE_NODES: usize = 2;
const ETCD_MEMBERS: usize = 3;
const API_PORT: u16 = 8008;
/// JSON is valid YAML.
const CONFIG: &str = "/etc/patroni-bench.yml";

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    let programs = ["/usr/bin/patroni", "/usr/bin/etcd", "/usr/bin/curl"].into_iter();
    let absent = programs
        .chain(find_bin_dir().is_none().then_some("postgresql"))
        .find(|path| !Path::new(path).exists());
    absent.map(|program| format!("not installed: {program}"))
}

/// The programs of the newest version, which the built-in type selects too.
pub(super) fn find_bin_dir() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions.map(|version| version.path().join("bin")).filter(|dir| dir.join("initdb").is_file()).max()
}

pub(super) struct Patroni(Lab);

impl Patroni {
    pub(super) fn form() -> Result<Self, BenchError> {
        let cluster = Self(Lab::new(CLIENT_HOST + 1)?);
        for node in 0..DATABASE_NODES {
            let config = cluster.render_config(node).to_string();
            cluster
                .host(node)
                .within(|| fs::write(CONFIG, config))?
                .with_context(|| format!("write {CONFIG}"))?;
        }
        (0..ETCD_MEMBERS).try_for_each(|node| cluster.start_daemons(node))?;
        Ok(cluster)
    }

    fn endpoint(&self, node: usize, port: u16) -> String {
        format!("{}:{port}", self.host(node).ipv4(Network::First))
    }

    fn render_config(&self, node: usize) -> Value {
        let etcd: Vec<_> = (0..ETCD_MEMBERS).map(|member| self.endpoint(member, 2379)).collect();
        let api = self.endpoint(node, API_PORT);
        json!({
            "scope": "bench",
            "name": self.host(node).name(),
            "restapi": {"listen": api, "connect_address": api},
            "etcd3": {"hosts": etcd},
            // Lab hosts see this machine's /dev: its watchdog must never be armed.
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"synchronous_mode": true, "postgresql": {"use_pg_rewind": true}},
                "initdb": ["data-checksums", {"encoding": "UTF8"}, {"locale": "C.UTF-8"}],
            },
            "postgresql": {
                "listen": "0.0.0.0:5432",
                "connect_address": self.endpoint(node, 5432),
                "bin_dir": find_bin_dir(),
                "data_dir": "/var/lib/postgresql/bench",
                "pgpass": "/var/lib/postgresql/bench.pgpass",
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["local all all trust", "host all,replication all samenet trust"],
                "parameters": {"unix_socket_directories": "/tmp"},
            },
        })
    }

    fn start_etcd(&self, host: &Host, node: usize) -> Result<(), BenchError> {
        let url = |node, port| format!("http://{}", self.endpoint(node, port));
        let members: Vec<_> = (0..ETCD_MEMBERS)
            .map(|member| format!("{}={}", self.host(member).name(), url(member, 2380)))
            .collect();
        let command = host.command("etcd").args(["--name", host.name(), "--data-dir", "/var/lib/etcd-bench"]);
        command
            .args(["--listen-client-urls", &url(node, 2379), "--advertise-client-urls", &url(node, 2379)])
            .args(["--listen-peer-urls", &url(node, 2380), "--initial-advertise-peer-urls", &url(node, 2380)])
            .args(["--initial-cluster", &members.join(",")])
            .start_daemon("etcd")?;
        Ok(())
    }

    /// Sends a request to the REST API of `node`: a POST if it has a body.
    fn call_api(&self, node: usize, path: &str, body: Option<&str>) -> Result<String, BenchError> {
        let url = format!("http://{}/{path}", self.endpoint(node, API_PORT));
        let mut arguments = vec!["-sSf", "--noproxy", "*", "--max-time", "60", &url];
        arguments.extend(body.into_iter().flat_map(|body| ["--data", body]));
        run(self.host(CLIENT_HOST), "curl", &arguments)
    }
}

impl Manager for Patroni {
    fn lab(&self) -> &Lab {
        &self.0
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        (0..DATABASE_NODES).map(|node| self.host(node).ipv4(Network::First)).collect()
    }

    fn switch_over(&self, from: usize, to: usize) -> Result<(), BenchError> {
        let body = json!({"leader": self.host(from).name(), "candidate": self.host(to).name()});
        self.call_api(from, "switchover", Some(&body.to_string())).map(drop)
    }

    fn start_daemons(&self, node: usize) -> Result<(), BenchError> {
        let host = self.host(node);
        self.start_etcd(host, node)?;
        if node < DATABASE_NODES {
            let as_postgres = ["--reuid=postgres", "--regid=postgres", "--init-groups", "--reset-env"];
            host.command("setpriv")
                .args(as_postgres)
                .args(["/usr/bin/patroni", CONFIG])
                .start_daemon("patroni")?;
        }
        Ok(())
    }

    fn check_protected(&self) -> Result<Result<(), String>, BenchError> {
        let text = self.call_api(0, "cluster", None).unwrap_or_else(|error| error.to_string());
        let cluster: Value = serde_json::from_str(&text).unwrap_or_default();
        let has_role = |role: &&str| {
            cluster["members"].as_array().into_iter().flatten().any(|member| member["role"] == *role)
        };
        Ok(if ["leader", "sync_standby"].iter().all(has_role) { Ok(()) } else { Err(text) })
    }
}
