//! The built-in type `postgresql` on two nodes with a witness, behind a virtual IP.

use super::Manager;
use crate::hosts::{ADDRESS, Hosts, Tiebreaker};
use crate::problem::{BenchError, ErrorContext as _};
use lab::Lab;
use std::net::Ipv4Addr;
use std::path::Path;

pub(super) struct BuiltIn(Hosts);

impl BuiltIn {
    pub(super) async fn form(binary: &Path, profile: &str) -> Result<Self, BenchError> {
        let file = format!(
            "[cluster]\nname = 'bench'\nprofile = '{profile}'\n\
             [[group]]\nname = 'db'\nfailovers = '1000 in 15m'\n\
             [[group.resource]]\nname = 'postgres'\ntype = 'postgresql'\n\
             data_directory = '/var/lib/postgresql/bench'\npg_hba = ['host all all samenet trust']\n\
             [[group]]\nname = 'db-address'\nfailovers = '1000 in 15m'\n\
             runs_with = ['db:primary']\nstart_after = ['db:primary']\n\
             [[group.resource]]\nname = 'ip'\ntype = 'ip-address'\naddress = '{ADDRESS}/24'\n"
        );
        Hosts::form_with(binary, &file, Tiebreaker::Witness).await.map(Self)
    }
}

impl Manager for BuiltIn {
    fn lab(&self) -> &Lab {
        self.0.lab()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![ADDRESS]
    }

    fn switch_over(&self, from: usize, to: usize) -> Result<(), BenchError> {
        self.0.run(from, &["group", "move", "db", "--to", self.host(to).name()], "").map(drop)
    }

    fn start_daemons(&self, node: usize) -> Result<(), BenchError> {
        self.0.start(node)
    }

    fn check_protected(&self) -> Result<Result<(), String>, BenchError> {
        let json = match self.0.run(0, &["status", "--json"], "") {
            Ok(json) => json,
            // The daemon may be starting.
            Err(error) => return Ok(Err(error.to_string())),
        };
        let status = serde_json::from_str::<serde_json::Value>(&json).map_err(std::io::Error::from);
        let status = status.with_context(|| "parse the status".to_owned())?;
        let groups = status["groups"].as_array().map_or(&[][..], Vec::as_slice);
        let unprotected = groups.iter().find(|group| group["protection"]["state"] != "protected");
        Ok(match unprotected {
            None if groups.is_empty() => Err("the node knows no groups yet".to_owned()),
            None => Ok(()),
            Some(group) => {
                Err(format!("{}: {}, {}", group["name"], group["reason"], group["protection"]["reason"]))
            }
        })
    }
}
