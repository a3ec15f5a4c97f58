//! The parameters of a `postgresql` resource.

use super::Attempt;
use super::config::UserConfig;
use crate::types::params;
use model::desired::PostgresqlSetting;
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
    pub(super) config: UserConfig,
}

impl Spec {
    pub(super) fn from_instance(instance: &Instance) -> Attempt<Self> {
        let absolute = |name: &str, text: &str| match PathBuf::from(text) {
            path if path.is_absolute() && path.file_name().is_some() && !text.contains(char::is_control) => {
                Ok(path)
            }
            _ => Err(params::invalid_parameter(
                name,
                "must be an absolute path, such as \"/srv/postgresql/data\"",
            )),
        };
        let setting = |text: &String| {
            let invalid =
                |error| params::invalid_parameter("settings", &format!("has `{text}`, which {error}"));
            text.parse::<PostgresqlSetting>().map_err(invalid)
        };
        let settings: Vec<_> =
            params::string_list(instance, "settings")?.iter().map(setting).collect::<Result<_, _>>()?;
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
            config: UserConfig::new(&settings, hba),
        })
    }
}
