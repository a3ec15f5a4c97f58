//! Runs Podman for one container.
//!
//! Files in the runtime directory describe the container to later monitors. They disappear with a reboot.
//!
//! | File | Written by | Meaning |
//! |---|---|---|
//! | `id` | Podman | The container was created. Podman may delete this file together with the container. |
//! | `pid` | the container runtime | Its network is set up, and its main process exists. |
//! | `endpoint` | the monitor | It runs, with this address and host name. |
//! | `rules` | the monitor | These firewall rules carry its traffic. |
//! | `removed` | the monitor | Podman has no container with this name. |

use super::endpoint::{Endpoint, INSPECT_FORMAT};
use super::hosts::Names;
use super::leftovers::remove_nat_rules;
use super::rules::Rules;
use super::spec::ContainerSpec;
use model::GroupName;
use model::desired::{ImageName, PublishedPort, container_name};
use process::{Job, SEARCH_PATH, Termination};
use resource_api::{Failure, Outcome, ResourceId};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout of a Podman command. The deadline of the call usually ends it earlier.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Prints the paths that an image declares with `VOLUME`, one per line.
const VOLUMES_FORMAT: &str = "--format={{range $path, $_ := .Config.Volumes}}{{println $path}}{{end}}";

/// The Podman commands for one container.
#[derive(Clone)]
pub(super) struct Podman {
    name: String,
    state_dir: PathBuf,
}

impl Podman {
    pub(super) fn new(id: &ResourceId, run_dir: &Path) -> Self {
        let name = container_name(id.group.as_str(), id.resource.as_str());
        Self { name, state_dir: run_dir.join("podman").join(id.file_name()) }
    }

    pub(super) fn pid_file(&self) -> PathBuf {
        self.state_dir.join("pid")
    }

    /// The PID of the container's main process, once the runtime has created it.
    pub(super) fn container_pid(&self) -> Option<i32> {
        fs::read_to_string(self.pid_file()).ok()?.trim().parse().ok()
    }

    /// Whether a container may have been created since the last removal in this boot.
    pub(super) fn was_created(&self) -> bool {
        optional_fs::may_exist(self.state_dir.join("id")) || optional_fs::may_exist(self.pid_file())
    }

    pub(super) fn is_removed(&self) -> bool {
        self.state_dir.join("removed").exists()
    }

    /// Records that a container is about to exist, and returns the job that runs it.
    pub(super) fn prepare_run(
        &self,
        spec: &ContainerSpec,
        host_name: &str,
        peers: &Names,
    ) -> Result<Job, Outcome> {
        self.reset_state_dir()?;
        let job = podman_job(&["run", "--replace", "--name", &self.name, "--hostname", host_name])?;
        let job = job.arg("--cidfile").arg(self.state_dir.join("id")).arg("--pidfile").arg(self.pid_file());
        // `no_hosts` in containers.conf would make `--add-host` an error.
        let job = if peers.is_empty() { job } else { job.arg("--no-hosts=false") };
        let job =
            peers.iter().fold(job, |job, (name, address)| job.arg(format!("--add-host={name}:{address}")));
        Ok(spec.complete_run_job(job))
    }

    /// Returns once Podman has responded to a query that needs the lock of its storage.
    pub(super) async fn ping(&self) {
        if let Ok(job) = podman_job(&["images", "--quiet"]) {
            let _ = run(job).await;
        }
    }

    /// The job that runs a command in the container, with one more variable.
    pub(super) fn exec_job(&self, variable: &str, command: &[String]) -> Result<Job, Outcome> {
        Ok(command.iter().fold(podman_job(&["exec", "--env", variable, "--", &self.name])?, Job::arg))
    }

    /// The paths that the image declares as volumes. Fails if this node lacks the image.
    pub(super) async fn image_volumes(&self, image: &ImageName) -> Result<Vec<String>, Outcome> {
        match run(podman_job(&["image", "inspect", VOLUMES_FORMAT, "--", &image.to_string()])?).await {
            Ok(paths) => Ok(paths.lines().filter(|path| !path.is_empty()).map(str::to_owned).collect()),
            Err(why) if why.text.contains("image not known") => {
                let text = format!(
                    "image {image} is missing; run `podman pull {image}`, or build or load the image"
                );
                Err(Outcome::failed(Failure::NotInstalled, text))
            }
            Err(why) => Err(why),
        }
    }

    /// Whether the container runs. If it does, its endpoint is recorded.
    pub(super) async fn inspect_running(&self) -> bool {
        let Ok(job) = podman_job(&["container", "inspect", INSPECT_FORMAT, &self.name]) else { return false };
        let running = run(job).await.ok().filter(|inspected| inspected.starts_with("true "));
        running.inspect(|inspected| self.write_record("endpoint", inspected)).is_some()
    }

    /// The endpoint of a running container. One that an earlier version has started has no record yet.
    pub(super) async fn endpoint(&self) -> Option<Endpoint> {
        if !self.state_dir.join("endpoint").exists() {
            self.inspect_running().await;
        }
        self.recorded_endpoint()
    }

    fn recorded_endpoint(&self) -> Option<Endpoint> {
        Endpoint::parse(&fs::read_to_string(self.state_dir.join("endpoint")).ok()?)
    }

    /// The recorded endpoints of a group's containers, sorted by name.
    pub(super) fn endpoints_of_group(group: &GroupName, run_dir: &Path) -> Vec<(ResourceId, Endpoint)> {
        let read = |entry: fs::DirEntry| {
            let resource =
                entry.file_name().to_str()?.strip_prefix(group.as_str())?.strip_prefix('+')?.parse().ok()?;
            let id = ResourceId { group: group.clone(), resource };
            Self::new(&id, run_dir).recorded_endpoint().map(|endpoint| (id, endpoint))
        };
        let entries = fs::read_dir(run_dir.join("podman")).into_iter().flatten().flatten();
        let mut endpoints: Vec<_> = entries.filter_map(read).collect();
        endpoints.sort_by(|(left, _), (right, _)| left.cmp(right));
        endpoints
    }

    pub(super) fn recorded_rules(&self) -> Option<Rules> {
        fs::read_to_string(self.state_dir.join("rules")).ok().map(|text| Rules::from_text(&text))
    }

    pub(super) fn record_rules(&self, rules: &Rules) {
        self.write_record("rules", &rules.to_text());
    }

    /// A record that cannot be written does not affect the container, and the next check tries again.
    fn write_record(&self, name: &str, text: &str) {
        if let Err(error) = file_store::write_unsynced(&self.state_dir.join(name), text) {
            tracing::warn!(%error, container = self.name, "could not record the {name} of a container");
        }
    }

    /// Sets up the container's network again, with the same address.
    pub(super) async fn reload_network(&self) -> Result<(), Outcome> {
        run(podman_job(&["network", "reload", &self.name])?).await.map(drop)
    }

    /// Asks the container to stop. The caller waits for its exit and kills it if necessary, so errors do not matter.
    pub(super) async fn stop(&self, grace: Duration) {
        let seconds = grace.as_millis().div_ceil(1_000).to_string();
        if let Ok(job) = podman_job(&["stop", "--ignore", "--time", &seconds, &self.name]) {
            let _ = process::run(&job, grace + COMMAND_TIMEOUT).await;
        }
    }

    /// Removes the container with its network and anonymous volumes, unless that is known to be done.
    pub(super) async fn remove(&self, ports: &[PublishedPort]) -> Result<(), Outcome> {
        if self.is_removed() {
            return Ok(());
        }
        let id = optional_fs::read_text(self.state_dir.join("id"));
        let job = || podman_job(&["rm", "--force", "--ignore", "--volumes", "--time=0", &self.name]);
        // If conmon was killed, the first attempt of Podman 5.1 to 5.5 only records the container's exit, and fails.
        if run(job()?).await.is_err() {
            run(job()?).await?;
        }
        let id =
            id.map_err(|error| Outcome::failed(Failure::Generic, error.to_string()))?.unwrap_or_default();
        if !id.trim().is_empty() && self.container_pid().is_none() {
            remove_nat_rules(id.trim(), ports).await?;
        }
        self.reset_state_dir()?;
        fs::write(self.state_dir.join("removed"), "").map_err(|error| self.write_error(&error))
    }

    fn reset_state_dir(&self) -> Result<(), Outcome> {
        match fs::remove_dir_all(&self.state_dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(self.write_error(&error)),
            _ => fs::create_dir_all(&self.state_dir).map_err(|error| self.write_error(&error)),
        }
    }

    fn write_error(&self, error: &std::io::Error) -> Outcome {
        Outcome::failed(Failure::Generic, format!("cannot write to {}: {error}", self.state_dir.display()))
    }
}

pub(super) fn find_podman() -> Result<PathBuf, Outcome> {
    let why =
        "Podman is not installed on this node; run `apt install podman crun` or `dnf install podman crun`";
    find_program("podman").ok_or_else(|| Outcome::failed(Failure::NotInstalled, why))
}

pub(super) fn find_program(name: &str) -> Option<PathBuf> {
    SEARCH_PATH.split(':').map(|dir| Path::new(dir).join(name)).find(|path| path.is_file())
}

pub(super) fn podman_job(args: &[&str]) -> Result<Job, Outcome> {
    Ok(args.iter().fold(Job::new(find_podman()?).env("PATH", SEARCH_PATH), Job::arg))
}

/// Runs a command, and returns its standard output if it succeeds.
pub(super) async fn run(job: Job) -> Result<String, Outcome> {
    let job = Job { separate_stderr: true, ..job };
    let failed = |why: String| Outcome::failed(Failure::Generic, why);
    let result = process::run(&job, COMMAND_TIMEOUT).await.map_err(|error| failed(error.to_string()))?;
    let why = match result.termination {
        Termination::Exited(0) => return Ok(result.output),
        Termination::Exited(_) => {
            result.errors.trim().lines().next_back().unwrap_or("no error message").to_owned()
        }
        Termination::Signalled(signal) => format!("killed by signal {signal}"),
        Termination::TimedOut => format!("no response within {}", model::HumanDuration(COMMAND_TIMEOUT)),
    };
    let verb = job.args.first().map(|verb| verb.to_string_lossy()).unwrap_or_default();
    Err(failed(format!("`{} {verb}` failed: {why}", job.program.display())).with_output(&result.errors))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_different_resources_differ() {
        assert_eq!(container_name("web", "app"), "steadfast-web-app");
        assert_ne!(container_name("a-b", "c"), container_name("a", "b-c"));
    }
}
