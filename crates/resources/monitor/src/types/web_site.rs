//! `web-site`: a directory served over HTTP by a dedicated nginx.
//!
//! The configuration is generated, tested with `nginx -t` and used only for this site. Any other nginx on the machine
//! is not affected. nginx runs in the foreground like a `process` resource and has the same guarantees: it outlives the
//! monitor, is adopted by the next one, is stopped with all its children, and its exit is detected immediately.
//! `online` succeeds when the health path returns the expected response, by default any status below 400.
//!
//! The workers run as `www-data` or the distribution's equivalent, who must be able to read the directory
//! (`root_dir.rs`). Changed parameters are applied without a restart (`reload.rs`).
//!
//! Deliberately unsupported: TLS, multiple server names and dynamic content. For those, write an nginx configuration
//! and run nginx as a `process` resource or with its OCF agent.

mod config;
mod reload;
mod root_dir;

use super::http::{ExpectedResponse, Url};
use super::params;
use super::process::{Children, Program};
use super::server::{Server, connect_address};
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use config::{QuoteError, Site, TEMP_FILE_MODULES};
use process::{Job, SEARCH_PATH, Termination, run};
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// nginx exits within milliseconds of SIGTERM, and closes open connections.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// nginx tests a small configuration within milliseconds. It contains no host names, whose resolution could be slow.
const CONFIG_TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The paths at which distributions install nginx.
const PROGRAMS: [&str; 3] = ["/usr/sbin/nginx", "/usr/bin/nginx", "/usr/local/sbin/nginx"];

const MIME_TYPES: &str = "/etc/nginx/mime.types";

/// Candidate users for the workers: that of Debian and SUSE, that of Red Hat, and a universal fallback.
const WORKER_USERS: [&str; 3] = ["www-data", "nginx", "nobody"];

/// The `web-site` resource type.
#[derive(Default)]
pub(super) struct WebSite {
    children: Children,
}

impl ResourceType for WebSite {
    fn problem(&self) -> Option<String> {
        find_nginx().err().map(|why| why.text)
    }

    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("web-site")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let listen: SocketAddr = params::required_string(instance, "listen")?.parse().map_err(|_| {
            params::invalid_parameter("listen", "must be an address and port, such as \"10.0.0.100:80\"")
        })?;
        let server_name = params::optional_string(instance, "server_name")?.map(str::to_owned);
        if server_name.as_ref().is_some_and(|name| name.contains(|c: char| c.is_whitespace() || c == '/')) {
            return Err(params::invalid_parameter(
                "server_name",
                "must be a host name, such as \"shop.example.org\"",
            ));
        }
        let path = params::string_or_default(instance, "health_path")?;
        let health = Url::from_parts(connect_address(listen), server_name.as_deref(), path)
            .map_err(|why| params::invalid_parameter("health_path", why))?;
        let expected = expected_response(instance)?;
        let root = params::required_string(instance, "root")?.to_owned();
        for text in [Some(&root), server_name.as_ref()].into_iter().flatten() {
            config::quote_value(text).map_err(|why| not_configured(&why))?;
        }
        Ok(Arc::new(SiteResource {
            root,
            server_name,
            health,
            health_path: path.to_owned(),
            expected,
            run_dir: context.place.run_dir.join("nginx").join(instance.id.file_name()),
            server: Server {
                program: Program::new(&instance.id, "web-site", context, &self.children, STOP_TIMEOUT),
                listen,
            },
        }))
    }
}

struct SiteResource {
    root: String,
    server_name: Option<String>,
    health: Url,
    health_path: String,
    expected: ExpectedResponse,
    /// Directory for the configuration and nginx's runtime files.
    run_dir: PathBuf,
    server: Server,
}

impl SiteResource {
    async fn handle_request(&self, request: Request) -> Outcome {
        match request.verb {
            Verb::Validate if request.arguments.contains_key(Verb::CANDIDATE_ARGUMENT) => {
                self.check_candidate().await.map_or_else(|why| why, |()| Outcome::done())
            }
            Verb::Validate => self.check_prerequisites().await.map_or_else(|why| why, |_| Outcome::done()),
            Verb::Probe => self.server.program.probe(),
            Verb::Online => {
                let check = || self.health.check(&self.expected);
                let online = self.server.online(request.deadline, || self.prepare_job(), check);
                online.await.map_or_else(|why| why, |()| Outcome::done())
            }
            Verb::Offline => self.server.program.stop(request.deadline).await,
            Verb::Terminate => self.server.program.kill().await,
            Verb::LooksAlive => self.server.looks_alive().await,
            Verb::IsAlive => self.server.is_alive(self.health.check(&self.expected)).await,
            Verb::Reload => {
                reload::reload(self, request.deadline).await.map_or_else(|why| why, |()| Outcome::done())
            }
            other => unimplemented(other),
        }
    }

    /// Checks that this node can serve the site. Returns the nginx executable.
    async fn check_prerequisites(&self) -> Result<PathBuf, Outcome> {
        let nginx = find_nginx()?;
        let user = worker_user();
        let user = user.as_ref().map(|(user, group)| (user.as_str(), group.as_str()));
        root_dir::check_accessible(Path::new(&self.root), user).await?;
        Ok(nginx)
    }

    /// Checks new parameters. In addition to the prerequisites, the page of the health check must exist.
    async fn check_candidate(&self) -> Result<(), Outcome> {
        self.check_prerequisites().await?;
        match self.expected.status {
            None | Some(200) => root_dir::check_health_page(&self.root, &self.health_path).await,
            Some(_) => Ok(()),
        }
    }

    /// Returns the path of the active configuration file.
    fn config_path(&self) -> PathBuf {
        self.run_dir.join("nginx.conf")
    }

    /// Writes and tests the configuration, and returns the job that runs nginx.
    async fn prepare_job(&self) -> Result<Job, Outcome> {
        let nginx = self.check_prerequisites().await?;
        let config = self.config_path();
        self.write_and_test_config(&nginx, &config).await?;
        Ok(job_with_config(&nginx, &read_build_info(&nginx).await?, &config))
    }

    /// Writes the configuration to `file` and tests it with `nginx -t`.
    async fn write_and_test_config(&self, nginx: &Path, file: &Path) -> Result<(), Outcome> {
        // Modules that are not compiled in must not be configured.
        let build_info = read_build_info(nginx).await?;
        let parts: Vec<&str> = TEMP_FILE_MODULES
            .into_iter()
            .filter(|part| !build_info.contains(&format!("--without-http_{part}_module")))
            .collect();
        let user = worker_user();
        let config = Site {
            root: &self.root,
            listen: self.server.listen,
            server_name: self.server_name.as_deref(),
            run_dir: &self.run_dir,
            user: user.as_ref().map(|(user, group)| (user.as_str(), group.as_str())),
            mime_types: Path::new(MIME_TYPES).exists().then_some(MIME_TYPES),
            temp_file_modules: &parts,
        };
        let config = config.render_config().map_err(|why| not_configured(&why))?;
        fs::create_dir_all(&self.run_dir)
            .and_then(|()| fs::write(file, config))
            .map_err(|error| failed(format!("cannot write {}: {error}", file.display())))?;
        let test = job_with_config(nginx, &build_info, file).arg("-t").arg("-q");
        let tested = run(&test, CONFIG_TEST_TIMEOUT).await.map_err(|error| failed(error.to_string()))?;
        match tested.termination {
            Termination::Exited(0) => Ok(()),
            _ => {
                let text = format!(
                    "nginx rejected its configuration; run `nginx -t -c {}` for details",
                    file.display()
                );
                Err(failed(text).with_output(&tested.output))
            }
        }
    }
}

impl Resource for SiteResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(request).await })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move { self.server.program.changed().await })
    }
}

/// Reads the criteria for a successful health check from the parameters.
fn expected_response(instance: &Instance) -> Result<ExpectedResponse, Outcome> {
    let status = match params::number(instance, "health_status")? {
        0 => None,
        status => {
            Some(params::check_range(instance, "health_status", status, "must be an HTTP status code")?)
        }
    };
    Ok(ExpectedResponse {
        status,
        text: params::optional_string(instance, "health_text")?.map(str::to_owned),
    })
}

fn nginx_job(nginx: &Path) -> Job {
    Job::new(nginx).env("PATH", SEARCH_PATH)
}

/// Returns the output of `nginx -V`: the version and the build options.
async fn read_build_info(nginx: &Path) -> Result<String, Outcome> {
    let ended = run(&nginx_job(nginx).arg("-V"), CONFIG_TEST_TIMEOUT).await;
    ended.map(|ended| ended.output).map_err(|error| failed(error.to_string()))
}

/// Builds a job that runs nginx with the configuration `file`. Until it has read the file, nginx logs errors to the
/// system-wide log, unless `-e` overrides that. Versions before 1.19.5 do not support `-e`.
fn job_with_config(nginx: &Path, build_info: &str, file: &Path) -> Job {
    let job = nginx_job(nginx).arg("-c").arg(file);
    if supports_error_log_option(build_info) { job.arg("-e").arg("stderr") } else { job }
}

/// Whether version output such as `nginx version: nginx/1.18.0 (Ubuntu)` shows version 1.19.5 or newer.
fn supports_error_log_option(build_info: &str) -> bool {
    let version = build_info.lines().find_map(|line| line.strip_prefix("nginx version: ")?.split_once('/'));
    let numbers = version.map_or("", |(_, version)| version).split(|c: char| !c.is_ascii_digit());
    numbers.map_while(|number| number.parse().ok()).take(3).collect::<Vec<u32>>() >= vec![1, 19, 5]
}

/// Finds the nginx executable.
fn find_nginx() -> Result<PathBuf, Outcome> {
    PROGRAMS.into_iter().map(PathBuf::from).find(|path| path.is_file()).ok_or_else(|| {
        let text = "nginx is not installed on this node; on Debian, run `apt-get install nginx-light`";
        Outcome::failed(Failure::NotInstalled, text)
    })
}

/// Returns the first existing candidate user and the name of its group. `None` unless the monitor runs as root.
fn worker_user() -> Option<(String, String)> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let account = WORKER_USERS.into_iter().find_map(super::process::local_account)?;
    let groups = fs::read_to_string("/etc/group").ok()?;
    let group = groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(account.ids.gid)).then(|| name.to_owned())
    })?;
    Some((account.name, group))
}

fn failed(text: String) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}

fn not_configured(why: &QuoteError) -> Outcome {
    Outcome::failed(Failure::NotConfigured, why.to_string())
}

#[cfg(test)]
mod tests {
    use super::supports_error_log_option;

    #[test]
    fn error_log_option_requires_nginx_1_19_5() {
        let is_new =
            |version: &str| supports_error_log_option(&format!("nginx version: {version}\nbuilt by gcc\n"));
        for old in
            ["nginx/1.14.1", "nginx/1.18.0 (Ubuntu)", "nginx/1.19.4", "openresty/1.17.8.2", "nginx", ""]
        {
            assert!(!is_new(old), "{old}");
        }
        for new in ["nginx/1.19.5", "nginx/1.22.1", "nginx/1.100.0", "nginx/2.0", "openresty/1.21.4.1"] {
            assert!(is_new(new), "{new}");
        }
    }
}
