//! The parameters of a container, and the arguments of `podman run` that follow from them.

use crate::types::params;
use crate::types::process::access::{AccessUser, test_path};
use model::desired::{ByteSize, Capability, DENIED_CAPABILITIES, ImageName, PublishedPort, Ulimit, Volume};
use process::Job;
use resource_api::{Failure, Instance, Outcome};
use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

/// The options of every container. They override containers.conf and the image.
const FIXED_OPTIONS: [&str; 10] = [
    "--rm",
    "--pull=never",
    // The gate is attached to the resource's cgroup, so the container must stay in it, and must not be able to leave.
    "--cgroups=disabled",
    "--systemd=false",
    // Podman runs the image's health check from a systemd timer, outside the resource's cgroup.
    "--no-healthcheck",
    // The packets of a user-mode or macvlan network would come from other sockets, or include ARP on the real network.
    "--network=bridge",
    // Killing the main process ends all other processes only in a private PID namespace.
    "--pid=private",
    "--restart=no",
    "--log-opt=max-size=10mb",
    "--env-file=/dev/stdin",
];

/// The validated parameters of a container.
pub(super) struct ContainerSpec {
    pub(super) image: ImageName,
    command: Vec<String>,
    user: Option<String>,
    pub(super) host_name: Option<String>,
    pub(super) ports: Vec<PublishedPort>,
    volumes: Vec<Volume>,
    stays_with_volumes: bool,
    environment: Vec<(String, String)>,
    shm_size: Option<ByteSize>,
    cap_add: Vec<Capability>,
    cap_drop: Vec<Capability>,
    ulimits: Vec<Ulimit>,
    pub(super) health: Option<HealthSpec>,
    pub(super) stop_timeout: Duration,
}

/// The health check of a container.
pub(super) struct HealthSpec {
    pub(super) command: Vec<String>,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) failures: u32,
}

impl ContainerSpec {
    pub(super) fn from_instance(instance: &Instance) -> Result<Self, Outcome> {
        let list = |name| params::string_list(instance, name);
        Ok(Self {
            image: parse("image", params::required_string(instance, "image")?, str::parse)?,
            command: list("command")?.to_vec(),
            user: params::optional_string(instance, "user")?.map(str::to_owned),
            host_name: params::optional_string(instance, "host_name")?.map(str::to_owned),
            ports: parse_list(instance, "ports", str::parse)?,
            volumes: parse_list(instance, "volumes", str::parse)?,
            shm_size: parse_optional(instance, "shm_size", str::parse)?,
            cap_add: parse_list(instance, "cap_add", Capability::parse_added)?,
            cap_drop: parse_list(instance, "cap_drop", str::parse)?,
            ulimits: parse_list(instance, "ulimits", str::parse)?,
            stays_with_volumes: params::flag(instance, "stay_with_volumes")?,
            environment: list("environment")?
                .iter()
                .map(|text| parse_variable(text))
                .collect::<Result<_, _>>()?,
            health: HealthSpec::from_instance(instance)?,
            stop_timeout: params::duration(instance, "stop_timeout")?,
        })
    }

    /// Completes a `podman run` job. No value of a variable becomes an argument, which every user could read.
    pub(super) fn complete_run_job(&self, job: Job) -> Job {
        let mut job = FIXED_OPTIONS.into_iter().fold(job, Job::arg);
        job = job.arg(format!("--cap-drop={}", DENIED_CAPABILITIES.join(",")));
        let mut env_file = String::new();
        for (name, value) in &self.environment {
            if value.contains(['\n', '\r']) {
                // An environment file has no escapes. Podman copies this variable from its own environment.
                job = job.env(name, value).arg(format!("--env={name}"));
            } else {
                env_file.extend([name.as_str(), "=", value.as_str(), "\n"]);
            }
        }
        job.input = Some(env_file.into_bytes());
        let options = (self.user.iter().map(|user| format!("--user={user}")))
            .chain(self.shm_size.iter().map(|size| format!("--shm-size={}", size.0)))
            .chain(self.cap_drop.iter().map(|name| format!("--cap-drop={name}")))
            .chain(self.cap_add.iter().map(|name| format!("--cap-add={name}")))
            .chain(self.ulimits.iter().map(|limit| format!("--ulimit={limit}")))
            .chain(self.ports.iter().map(|port| format!("--publish={port}")))
            .chain(self.volumes.iter().map(|volume| format!("--volume={volume}")));
        let job = options.fold(job, Job::arg).arg("--").arg(self.image.to_string());
        self.command.iter().fold(job, Job::arg)
    }

    /// Rejects an image that keeps data in a volume that is not configured. Podman would use an anonymous volume, which
    /// is deleted with the container.
    pub(super) fn check_image_volumes(&self, declared: &[String]) -> Result<(), Outcome> {
        let is_configured =
            |path: &&String| self.volumes.iter().any(|volume| volume.target() == Path::new(path));
        let Some(path) = declared.iter().find(|path| self.stays_with_volumes && !is_configured(path)) else {
            return Ok(());
        };
        let why = format!(
            "lacks {path}, where image {} keeps data that would be deleted at every stop; add \"SOURCE:{path}\", or \
             set `stay_with_volumes = false` if the data is disposable",
            self.image
        );
        Err(params::invalid_parameter("volumes", &why))
    }

    /// Checks that the host paths of the volumes exist. They are never created: a missing path usually means that a
    /// file system is not mounted, and the service would start without its data.
    pub(super) async fn check_host_paths(&self) -> Result<(), Outcome> {
        for path in self.volumes.iter().filter_map(Volume::host_path) {
            if !test_path("-e", path, AccessUser::Root).await? {
                let why =
                    format!("`volumes`: {} does not exist on this node; create or mount it", path.display());
                return Err(Outcome::failed(Failure::Arguments, why));
            }
        }
        Ok(())
    }
}

impl HealthSpec {
    fn from_instance(instance: &Instance) -> Result<Option<Self>, Outcome> {
        let spec = Self {
            command: params::string_list(instance, "health_command")?.to_vec(),
            interval: params::duration(instance, "health_interval")?,
            timeout: params::duration(instance, "health_timeout")?,
            failures: params::number_with_minimum(instance, "health_failures")?,
        };
        Ok(Some(spec).filter(|spec| !spec.command.is_empty()))
    }
}

/// Parses one value of a parameter.
type Parser<T, E> = fn(&str) -> Result<T, E>;

fn parse<T, E: Display>(name: &str, text: &str, parser: Parser<T, E>) -> Result<T, Outcome> {
    parser(text)
        .map_err(|error| params::invalid_parameter(name, &format!("contains `{text}`, which {error}")))
}

pub(super) fn parse_optional<T, E: Display>(
    instance: &Instance,
    name: &str,
    parser: Parser<T, E>,
) -> Result<Option<T>, Outcome> {
    params::optional_string(instance, name)?.map(|text| parse(name, text, parser)).transpose()
}

fn parse_list<T, E: Display>(
    instance: &Instance,
    name: &str,
    parser: Parser<T, E>,
) -> Result<Vec<T>, Outcome> {
    params::string_list(instance, name)?.iter().map(|text| parse(name, text, parser)).collect()
}

/// Splits `NAME=value`. The error omits the text, which may contain a secret.
fn parse_variable(text: &str) -> Result<(String, String), Outcome> {
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match text.split_once('=') {
        Some((name, value)) if is_name(name) => Ok((name.to_owned(), value.to_owned())),
        _ => Err(params::invalid_parameter("environment", "contains an item that is not NAME=value")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::{CallVerdict, Checks, ResourceId};
    use serde_json::json;

    fn parse_spec(parameters: &serde_json::Value) -> Result<ContainerSpec, Outcome> {
        let mut all = json!({"image": "localhost/shop:1"});
        all.as_object_mut().unwrap().extend(parameters.as_object().unwrap().clone());
        let id = ResourceId { group: "web".parse().unwrap(), resource: "app".parse().unwrap() };
        let (kind, parameters) = ("container".parse().unwrap(), serde_json::from_value(all).unwrap());
        ContainerSpec::from_instance(&Instance {
            id,
            kind,
            parameters,
            checks: Checks::default(),
            reserved: false,
        })
    }

    #[test]
    fn each_invalid_parameter_is_rejected_by_name() {
        let invalid = json!({
            "image": "--privileged", "command": "sleep", "user": "", "ports": ["80"], "volumes": ["/a:/a:O"],
            "stay_with_volumes": "no", "environment": ["A*=s3cret"], "health_command": true, "health_interval": "1",
            "health_timeout": 1, "health_failures": 0, "stop_timeout": "soon", "host_name": 1, "shm_size": "1",
            "cap_add": ["NET_ADMIN"], "cap_drop": ["NONE"], "ulimits": ["nofile"],
        });
        for (name, value) in invalid.as_object().unwrap() {
            let error = parse_spec(&json!({name: value})).err().unwrap();
            assert_eq!(error.verdict, CallVerdict::Failed { failure: Failure::NotConfigured }, "{name}");
            assert!(
                error.text.starts_with(&format!("`{name}` ")) && !error.text.contains("s3cret"),
                "{error}"
            );
        }
    }

    #[test]
    fn values_of_variables_are_not_arguments_and_the_command_is_not_an_option() {
        let spec =
            parse_spec(&json!({"environment": ["A=one", "B=two\nlines"], "command": ["--privileged"]}));
        let job = spec.unwrap().complete_run_job(Job::new("/usr/bin/podman"));
        assert_eq!(
            job.args[FIXED_OPTIONS.len() + 1..],
            ["--env=B", "--", "localhost/shop:1", "--privileged"]
        );
        assert_eq!(job.input.unwrap(), b"A=one\n");
        assert_eq!(job.environment, [("B".into(), "two\nlines".into())]);
    }

    #[test]
    fn volume_of_the_image_must_be_configured_or_disposable() {
        let is_accepted =
            |parameters| parse_spec(&parameters).unwrap().check_image_volumes(&["/db/".to_owned()]).is_ok();
        assert!(!is_accepted(json!({"volumes": ["/srv:/db/logs"]})));
        assert!(is_accepted(json!({"volumes": ["/srv:/db"]})));
        assert!(is_accepted(json!({"stay_with_volumes": false})));
    }
}
