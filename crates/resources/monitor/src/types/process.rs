//! `process`: a program that runs in the foreground, in a cgroup of its own.
//!
//! The command is not run through a shell. Its environment consists of the configured variables and the standard ones
//! (`PATH`, `HOME`, `USER`, `LOGNAME`); nothing is inherited from the daemon. Its output goes to a file in the
//! monitor's `log` directory, whose tail is included in events. `online` succeeds if the program was executed and did
//! not exit immediately. Use a `health-check` resource to verify that it serves clients.

pub(super) mod access;
mod identity;
mod log;
mod process_set;
mod program;
pub(super) mod reload;
mod user;
pub(super) mod workers;

pub(super) use log::Log;
pub(super) use program::{Children, Program};
pub(super) use user::{Account, local as local_account, lookup_account};

use super::params;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use access::{AccessUser, find_inaccessible_dir, test_path};
use process::Job;
use process::SEARCH_PATH;
use resource_api::{CallVerdict, Failure, Instance, Outcome, TypeDescription, Verb};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The `process` resource type.
#[derive(Default)]
pub(super) struct Process {
    children: Children,
}

impl ResourceType for Process {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("process")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let spec = ProcessSpec::from_instance(instance)?;
        let stop_timeout = params::duration(instance, "stop_timeout")?;
        let program = Program::new(&instance.id, "process", context, &self.children, stop_timeout);
        Ok(Arc::new(ProcessResource { spec, program }))
    }
}

/// The command, environment and user of a `process` resource.
struct ProcessSpec {
    program: PathBuf,
    args: Vec<String>,
    environment: Vec<(String, String)>,
    user: Option<String>,
    working_dir: PathBuf,
}

impl ProcessSpec {
    fn from_instance(instance: &Instance) -> Result<Self, Outcome> {
        let Some((program, args)) = params::string_list(instance, "command")?.split_first() else {
            return Err(params::invalid_parameter("command", "is missing"));
        };
        let absolute = |name: &str, path: &str| match Path::new(path).is_absolute() {
            true => Ok(PathBuf::from(path)),
            false => {
                Err(params::invalid_parameter(name, &format!("requires an absolute path, not `{path}`")))
            }
        };
        let variable = |text: &String| match text.split_once('=') {
            Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
            _ => Err(params::invalid_parameter(
                "environment",
                &format!("contains `{text}`, which is not NAME=value"),
            )),
        };
        Ok(Self {
            program: absolute("command", program)?,
            args: args.to_vec(),
            environment: params::string_list(instance, "environment")?
                .iter()
                .map(variable)
                .collect::<Result<_, _>>()?,
            user: params::optional_string(instance, "user")?.map(str::to_owned),
            working_dir: absolute(
                "working_directory",
                params::string_or_default(instance, "working_directory")?,
            )?,
        })
    }

    /// Checks the paths and the user on this node, and builds the job.
    async fn build_job(&self) -> Result<Job, Outcome> {
        if !test_path("-e", &self.program, AccessUser::Root).await? {
            let mut text = format!("`{}` is not installed on this node", self.program.display());
            if self.program.to_string_lossy().contains(' ') {
                text.push_str(
                    "; each argument is a separate item of `command`, or a separate line in the console",
                );
            }
            return Err(Outcome::failed(Failure::NotInstalled, text));
        }
        if !test_path("-d", &self.working_dir, AccessUser::Root).await? {
            let text = format!(
                "`working_directory`: {} is not a directory on this node",
                self.working_dir.display()
            );
            return Err(Outcome::failed(Failure::Arguments, text));
        }
        let mut job = Job { working_dir: Some(self.working_dir.clone()), ..Job::new(&self.program) };
        job.args = self.args.iter().map(Into::into).collect();
        job = job.env("PATH", SEARCH_PATH);
        // Without `user`, the program runs as the monitor's user, which is root except in test setups.
        if let Some(name) = &self.user {
            let account = user::lookup_account(name).await?;
            let own = rustix::process::geteuid().as_raw();
            job = job.env("HOME", account.home).env("USER", &account.name).env("LOGNAME", &account.name);
            job.user = (account.ids.uid != own).then_some(account.ids);
        }
        // The configured variables come last, so they take precedence.
        Ok(self.environment.iter().fold(job, |job, (name, value)| job.env(name, value)))
    }
}

/// Checks that the job's user can enter its working directory and execute its program. Used by `validate`, and to
/// explain a start that failed with a permission error.
async fn check_permissions(job: &Job) -> Result<(), Outcome> {
    let (uid, gid) = job.user.as_ref().map_or((0, 0), |user| (user.uid, user.gid));
    let (uid, gid) = (uid.to_string(), gid.to_string());
    let access_user =
        if job.user.is_some() { AccessUser::WithPrimaryGroup(&uid, &gid) } else { AccessUser::Root };
    let denied = |what: String| Err(Outcome::failed(Failure::Permission, what));
    let name =
        job.environment.iter().find(|(name, _)| name == "USER").map(|(_, name)| name.to_string_lossy());
    let name = name.unwrap_or("root".into());
    let cannot_enter = |at: &Path, to: &Path| match at == to {
        true => format!("user `{name}` cannot enter {}", at.display()),
        false => {
            format!("user `{name}` cannot enter {}, a parent directory of {}", at.display(), to.display())
        }
    };
    if let Some(dir) = job.working_dir.as_deref()
        && let Some(at) = find_inaccessible_dir(dir, access_user).await?
    {
        return denied(format!("`working_directory`: {}", cannot_enter(at, dir)));
    }
    let program = job.program.display();
    if !test_path("-f", &job.program, AccessUser::Root).await? {
        return denied(format!("{program} is not a regular file and cannot be executed"));
    }
    if test_path("-x", &job.program, access_user).await? {
        return Ok(());
    }
    match find_inaccessible_dir(job.program.parent().unwrap_or(Path::new("/")), access_user).await? {
        Some(at) => denied(cannot_enter(at, &job.program)),
        None => {
            denied(format!("user `{name}` cannot execute {program}; allow it with `chmod a+x {program}`"))
        }
    }
}

struct ProcessResource {
    spec: ProcessSpec,
    program: Program,
}

impl ProcessResource {
    async fn start(&self, job: Job) -> Outcome {
        let started = self.program.start(job.clone()).await;
        match started.verdict {
            CallVerdict::Failed { failure: Failure::Permission } => {
                check_permissions(&job).await.err().unwrap_or(started)
            }
            _ => started,
        }
    }

    async fn handle_request(&self, request: Request) -> Outcome {
        match request.verb {
            Verb::Validate => match self.spec.build_job().await {
                Ok(job) => check_permissions(&job).await.map_or_else(|why| why, |()| Outcome::done()),
                Err(why) => why,
            },
            Verb::Probe => self.program.probe(),
            Verb::Online => match self.spec.build_job().await {
                Ok(job) => self.start(job).await,
                Err(why) => why,
            },
            Verb::Offline => self.program.stop(request.deadline).await,
            Verb::Terminate => self.program.kill().await,
            Verb::LooksAlive | Verb::IsAlive => self.program.check_running(),
            Verb::Reload => reload::reload(&request, &self.program, self.program.main_process()).await,
            other => unimplemented(other),
        }
    }
}

impl Resource for ProcessResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(request).await })
    }

    fn kill_processes(self: Arc<Self>) -> Future<()> {
        Box::pin(async move { drop(self.program.kill_leftovers().await) })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move { self.program.changed().await })
    }
}
