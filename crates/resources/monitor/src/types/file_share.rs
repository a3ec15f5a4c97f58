//! `file-share`: a directory exported over NFS (NFS-Ganesha) or SMB (Samba).
//!
//! Each share has a dedicated server on the group's virtual IP, whose configuration is regenerated at every start.
//! Other servers on the machine are not affected. The server runs in the foreground like a `process` resource and has
//! the same guarantees: it outlives the monitor, is adopted by the next one, is stopped with all its children, and its
//! exit is detected immediately. `online` succeeds when the server responds to a request in its protocol.
//!
//! State that must move with the share (client locks, user accounts) is stored on the same disk, next to the shared
//! directory (`share.rs`). `nfs.rs` and `smb.rs` describe how the servers use it, and their restrictions.

mod grace;
mod nfs;
mod recovery;
mod share;
mod smb;
mod wire;

use super::params;
use super::process::{Children, Program};
use super::server::{Server, StartError};
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use confined::descriptor_path;
use process::{Job, SEARCH_PATH, Termination};
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use share::{Protocol, Share, create_private_dir, create_state_dir};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Both servers exit within milliseconds of SIGTERM, unless they are blocked on a disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for `testparm`, which reads one small file.
const CONFIG_TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The kernel's limit on the path of a Unix socket, excluding the terminating NUL.
const SOCKET_PATH_MAX_BYTES: usize = 107;

/// The `file-share` resource type.
#[derive(Default)]
pub(super) struct FileShare {
    children: Children,
}

impl ResourceType for FileShare {
    fn problem(&self) -> Option<String> {
        let missing = [Protocol::Nfs, Protocol::Smb].map(|protocol| find_server(protocol).err());
        match missing {
            [Some(nfs), Some(smb)] => Some(format!("{}; {}", nfs.text, smb.text)),
            _ => None,
        }
    }

    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("file-share")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let share = Share::from_instance(instance)?;
        let program = Program::new(&instance.id, "file-share", context, &self.children, STOP_TIMEOUT);
        Ok(Arc::new(ShareResource {
            run_dir: context.place.run_dir.join("share").join(instance.id.file_name()),
            server: Server { program, listen: share.listen },
            share,
        }))
    }
}

struct ShareResource {
    share: Share,
    server: Server,
    /// Directory for node-local runtime files.
    run_dir: PathBuf,
}

impl ShareResource {
    async fn handle_request(&self, request: Request) -> Outcome {
        let done = |outcome: Result<(), Outcome>| outcome.map_or_else(|why| why, |()| Outcome::done());
        match request.verb {
            Verb::Validate => done(self.check_prerequisites().await.map(drop)),
            Verb::Probe => self.add_durability_warning(self.server.program.probe()).await,
            Verb::Online => self.add_durability_warning(done(self.online(request.deadline).await)).await,
            Verb::Offline => self.server.program.stop(request.deadline).await,
            Verb::Terminate => self.server.program.kill().await,
            Verb::LooksAlive => self.server.looks_alive().await,
            Verb::IsAlive => self.server.is_alive(self.check_health()).await,
            other => unimplemented(other),
        }
    }

    /// Starts the server. Ganesha is started again with a longer grace period if it is too slow (`grace.rs`).
    async fn online(&self, deadline: Duration) -> Result<(), Outcome> {
        if self.share.protocol == Protocol::Smb {
            return self.server.online(deadline, || self.prepare_job(deadline), || self.check_health()).await;
        }
        let (began, mut allowance) = (Instant::now(), grace::next_allowance(Duration::ZERO, deadline));
        loop {
            let remaining = || deadline.saturating_sub(began.elapsed());
            let job = || self.prepare_job(allowance);
            let slow =
                match self.server.online_within(remaining(), allowance, job, || self.check_health()).await {
                    Ok(()) => return Ok(()),
                    Err(StartError::Failed(outcome)) => return Err(outcome),
                    Err(StartError::Slow(outcome)) => outcome,
                };
            let longer = grace::next_allowance(allowance, remaining());
            if longer <= allowance {
                let text = format!(
                    "NFS-Ganesha did not start within {}, so its clients would lack the time to reclaim their locks: {}",
                    model::HumanDuration(allowance),
                    slow.text
                );
                return Err(Outcome { text, ..slow });
            }
            tracing::warn!(
                share = self.share.name,
                "NFS-Ganesha starts slowly; restarting it with a longer grace period"
            );
            allowance = longer;
        }
    }

    /// Adds a status text to a successful outcome if a power failure can undo what the NFS server has acknowledged.
    async fn add_durability_warning(&self, outcome: Outcome) -> Outcome {
        if self.share.protocol != Protocol::Nfs || !outcome.is_success() {
            return outcome;
        }
        let share = self.share.clone();
        let dirs =
            run_blocking(move || Ok([share.resolve_state_dir()?, share.path].map(fs::canonicalize))).await;
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let mut dirs = dirs.into_iter().flatten().flatten();
        match dirs.find_map(|dir| recovery::mount_without_dirsync(&mounts, &dir)) {
            None => outcome,
            Some(mount_point) => {
                let text = format!(
                    "clients can lose new files and locks in a power failure, because {mount_point} is not mounted \
                     with `dirsync`; a `physical-disk` in this group gets that option at its next start"
                );
                Outcome { text, ..outcome }
            }
        }
    }

    async fn check_health(&self) -> Result<(), String> {
        let server = self.server.connect_address();
        match self.share.protocol {
            Protocol::Nfs => nfs::check_health(server).await,
            Protocol::Smb => smb::check_health(server).await,
        }
    }

    /// Checks that this node can export the share. Returns the server executable and the state directory.
    async fn check_prerequisites(&self) -> Result<(PathBuf, PathBuf), Outcome> {
        let program = find_server(self.share.protocol)?;
        if self.share.protocol == Protocol::Nfs {
            nfs::check_version(&program).await?;
        }
        if !rustix::process::geteuid().is_root() {
            let text = "exporting a file share requires root privileges";
            return Err(Outcome::failed(Failure::Permission, text));
        }
        let share = self.share.clone();
        let state = run_blocking(move || share.resolve_state_dir()).await?;
        if self.share.protocol == Protocol::Smb
            && state.join(smb::LONGEST_SOCKET).as_os_str().len() > SOCKET_PATH_MAX_BYTES
        {
            let text = format!(
                "the path {} is too long for the sockets that smbd creates in it; set a shorter `state_directory`",
                state.display()
            );
            return Err(Outcome::failed(Failure::NotConfigured, text));
        }
        Ok((program, state))
    }

    /// Creates the directories and the server configuration, and returns the job that runs the server, which may take
    /// `allowance` to initialize.
    async fn prepare_job(&self, allowance: Duration) -> Result<Job, Outcome> {
        let (program, state) = self.check_prerequisites().await?;
        let (share, run, state_dir) = (self.share.clone(), self.run_dir.clone(), state.clone());
        let config = run_blocking(move || write_config(&share, &state_dir, &run, allowance)).await?;
        let job = Job::new(program).env("PATH", SEARCH_PATH);
        Ok(match self.share.protocol {
            Protocol::Nfs => {
                let epoch = run_blocking(move || {
                    let prepare = |dir| recovery::prepare_start(&descriptor_path(&dir), SystemTime::now());
                    create_state_dir(&state).and_then(prepare).map_err(|error| {
                        failed(format!(
                            "cannot update the NFS recovery state in {}: {error}",
                            state.display()
                        ))
                    })
                });
                let job = job.arg("-E").arg(epoch.await?.to_string());
                let job = job.arg("-F").arg("-L").arg("STDERR").arg("-f").arg(config);
                // Keep Ganesha off the system bus: its bus name would let other processes control it, and only one
                // of several shares could own that name.
                job.arg("-p")
                    .arg(self.run_dir.join("pid"))
                    .env("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/dev/null")
            }
            Protocol::Smb => {
                let test = Job::new(smb::TESTPARM).env("PATH", SEARCH_PATH).arg("-s").arg(&config);
                let tested = process::run(&test, CONFIG_TEST_TIMEOUT)
                    .await
                    .map_err(|error| failed(error.to_string()))?;
                if tested.termination != Termination::Exited(0) {
                    let text = format!(
                        "the smbd configuration is invalid; run `testparm -s {}` for details",
                        config.display()
                    );
                    return Err(failed(text).with_output(&tested.output));
                }
                job.arg("--foreground").arg("--no-process-group").arg("--debug-stdout").arg("-s").arg(config)
            }
        })
    }
}

/// Creates the server's directories and configuration file, and returns the path of that file.
fn write_config(share: &Share, state: &Path, run: &Path, allowance: Duration) -> Result<PathBuf, Outcome> {
    let (name, config, state_dirs, run_dirs) = match share.protocol {
        Protocol::Nfs => (
            "ganesha.conf",
            nfs::render_config(share, state, run, grace::period_s(allowance)),
            &[][..],
            &[][..],
        ),
        Protocol::Smb => {
            ("smb.conf", smb::render_config(share, state, run), &smb::STATE_DIRS[..], &smb::RUN_DIRS[..])
        }
    };
    let cannot = |path: &Path, error| failed(format!("cannot create {}: {error}", path.display()));
    // The owner of the state directory's parent could replace it, so it is used through its descriptor.
    let open_state = create_state_dir(state).map_err(|error| cannot(state, error))?;
    let open_run = create_private_dir(run).map_err(|error| cannot(run, error))?;
    for (dir, subdirs) in [(&open_state, state_dirs), (&open_run, run_dirs)] {
        for name in subdirs {
            fs::create_dir_all(descriptor_path(dir).join(name))
                .map_err(|error| cannot(&dir.display_path().join(name), error))?;
        }
    }
    let file = state.join(name);
    fs::write(descriptor_path(&open_state).join(name), config).map_err(|error| cannot(&file, error))?;
    Ok(file)
}

/// Runs disk I/O on the blocking pool, so that an unresponsive disk does not stall the monitor's thread.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Outcome> + Send + 'static,
) -> Result<T, Outcome> {
    let done = scheduling::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Outcome::failed(Failure::Crashed, error.to_string())))
}

impl Resource for ShareResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(request).await })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move { self.server.program.changed().await })
    }
}

/// Finds the server executable for `protocol`.
fn find_server(protocol: Protocol) -> Result<PathBuf, Outcome> {
    let (programs, packages) = match protocol {
        Protocol::Nfs => (nfs::PROGRAMS, "nfs-ganesha nfs-ganesha-vfs"),
        Protocol::Smb => (smb::PROGRAMS, "samba"),
    };
    programs.into_iter().map(PathBuf::from).find(|path| path.is_file()).ok_or_else(|| {
        let text = format!(
            "no {} server is installed on this node; on Debian, run `apt-get install {packages}`",
            protocol.as_str()
        );
        Outcome::failed(Failure::NotInstalled, text)
    })
}

fn failed(text: String) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}
