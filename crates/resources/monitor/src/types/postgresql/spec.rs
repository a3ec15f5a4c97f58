//! The parameters of a `postgresql` resource.

use super::operation::OperationResult;
use super::user_config::UserConfig;
use crate::types::params;
use model::Secret;
use model::desired::{PostgresqlServer, PostgresqlSetting};
use resource_api::{Instance, ResourceId};
use std::path::PathBuf;
use std::time::Duration;

/// The validated parameters.
#[derive(Debug)]
pub(super) struct Spec {
    pub(super) id: ResourceId,
    pub(super) data_dir: PathBuf,
    pub(super) bin_dir: Option<PathBuf>,
    pub(super) port: u16,
    pub(super) user: String,
    pub(super) synchronous_replicas: usize,
    pub(super) is_strict: bool,
    pub(super) flush_timeout: Duration,
    pub(super) service_timeout: Duration,
    pub(super) config: UserConfig,
    pub(super) wal_dir: Option<PathBuf>,
    pub(super) clone_command: Option<String>,
    pub(super) source: Option<Source>,
}

/// A primary outside the cluster.
#[derive(Debug, Clone)]
pub(super) struct Source {
    /// The servers that can be that primary. There is at least one.
    pub(super) servers: Vec<PostgresqlServer>,
    pub(super) user: String,
    pub(super) password: Secret,
}

impl Source {
    fn from_instance(instance: &Instance) -> OperationResult<Option<Self>> {
        let servers: Vec<PostgresqlServer> = parse_list(instance, "source")?;
        let line = |name: &str, text: &str| match text.contains(char::is_control) {
            true => Err(params::invalid_parameter(name, "must be one line")),
            false => Ok(text.to_owned()),
        };
        let user = line("source_user", params::string_or_default(instance, "source_user")?)?;
        let password = line(
            "source_password",
            params::optional_string(instance, "source_password")?.unwrap_or_default(),
        )?;
        Ok((!servers.is_empty()).then(|| Self { servers, user, password: Secret::new(password) }))
    }
}

fn parse_list<T: std::str::FromStr<Err: std::fmt::Display>>(
    instance: &Instance,
    name: &str,
) -> OperationResult<Vec<T>> {
    let parse = |text: &String| {
        text.parse().map_err(|error| params::invalid_parameter(name, &format!("has `{text}`, which {error}")))
    };
    params::string_list(instance, name)?.iter().map(parse).collect()
}

impl Spec {
    pub(super) fn from_instance(instance: &Instance) -> OperationResult<Self> {
        let absolute = |name: &str, text: &str| match PathBuf::from(text) {
            path if path.is_absolute() && path.file_name().is_some() && !text.contains(char::is_control) => {
                // The server removes a trailing slash, and would report the difference as a pending restart.
                Ok(path.components().collect::<PathBuf>())
            }
            _ => Err(params::invalid_parameter(
                name,
                "must be an absolute path, such as \"/srv/postgresql/data\"",
            )),
        };
        let settings: Vec<PostgresqlSetting> = parse_list(instance, "settings")?;
        let hba = params::string_list(instance, "pg_hba")?;
        if hba.iter().any(|line| line.contains(char::is_control)) {
            return Err(params::invalid_parameter("pg_hba", "must have one record in each item"));
        }
        let port = params::number(instance, "port")?;
        let bin_dir = params::optional_string(instance, "bin_directory")?;
        Ok(Self {
            id: instance.id.clone(),
            data_dir: absolute("data_directory", params::required_string(instance, "data_directory")?)?,
            bin_dir: bin_dir.map(|text| absolute("bin_directory", text)).transpose()?,
            port: params::check_range(instance, "port", port, "must be")?,
            user: params::string_or_default(instance, "user")?.to_owned(),
            synchronous_replicas: params::number(instance, "synchronous_replicas")? as usize,
            is_strict: params::flag(instance, "synchronous_strict") == Ok(true),
            flush_timeout: params::duration(instance, "flush_timeout")?,
            service_timeout: params::duration(instance, "service_timeout")?,
            config: UserConfig::new(&settings, hba),
            wal_dir: params::optional_string(instance, "wal_directory")?
                .map(|text| absolute("wal_directory", text))
                .transpose()?,
            clone_command: params::optional_string(instance, "clone_command")?.map(str::to_owned),
            source: Source::from_instance(instance)?,
        })
    }
}
