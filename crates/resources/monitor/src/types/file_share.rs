//! `file-share`: a directory exported over NFS (NFS-Ganesha) or SMB (Samba).
//!
//! Each share has a dedicated server on the group's virtual IP, whose configuration is regenerated at every start.
//! Other servers on the machine are not affected. The server runs in the foreground like a `process` resource and has
//! the same guarantees: it outlives the monitor, is adopted by the next one, is stopped with all its children, and its
//! exit is detected immediately. `online` succeeds when the server responds to a request in its protocol.
//!
//! State that must move with the share (client locks, user accounts) is stored on the same disk, next to the shared
//! directory (`share.rs`). `nfs.rs` and `smb.rs` describe how the servers use it, and their restrictions.

mod nfs;
mod share;
mod smb;
mod wire;

use super::given;
use super::process::{Children, Program, SEARCH_PATH};
use super::server::Server;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use process::{Job, RunEnd};
use resource_api::{Failure, Instance, Kind, Outcome, TypeDescription, Verb};
use share::{Protocol, Share, make_private, make_state};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Both servers exit within milliseconds of SIGTERM, unless they are blocked on a disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for `testparm`, which reads one small file.
const TEST_DEADLINE: Duration = Duration::from_secs(10);

/// The kernel's limit on the path of a Unix socket, excluding the terminating NUL.
const SOCKET_MAX_BYTES: usize = 107;

/// The `file-share` resource type.
#[derive(Default)]
pub(super) struct FileShare {
    children: Children,
}

impl ResourceType for FileShare {
    fn problem(&self) -> Option<String> {
        let missing = [Protocol::Nfs, Protocol::Smb].map(|protocol| program(protocol).err());
        match missing {
            [Some(nfs), Some(smb)] => Some(format!("{}; {}", nfs.text, smb.text)),
            _ => None,
        }
    }

    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        use given::{or, parameter, required};
        let words = vec!["nfs".to_owned(), "smb".to_owned()];
        let parameters = vec![
            required(parameter("path", Kind::Text, "The directory to export.")),
            required(parameter("protocol", Kind::OneOf { words }, "The file sharing protocol.")),
            required(parameter(
                "listen",
                Kind::Text,
                "The virtual IP and port: 2049 for NFS, 445 for SMB.",
            )),
            required(parameter("clients", Kind::Text, "The addresses and networks that may connect.")),
            or("the directory name", parameter("share", Kind::Text, "The share name that clients use.")),
            or("false", parameter("read_only", Kind::Flag, "Whether the share is read-only.")),
            or(
                "next to the shared directory",
                parameter(
                    "state_directory",
                    Kind::Text,
                    "The directory for locks or passwords, on the same disk.",
                ),
            ),
        ];
        let summary = "Exports a directory over NFS or SMB.";
        let description = given::described("file-share", summary, parameters);
        Box::pin(async move { Ok(description) })
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let share = Share::from_instance(instance)?;
        let program = Program::new(&instance.id, "file-share", context, &self.children, STOP_TIMEOUT);
        Ok(Arc::new(Exported {
            run: context.place.run_dir.join("share").join(instance.id.file_name()),
            server: Server { program, listen: share.listen },
            share,
        }))
    }
}

struct Exported {
    share: Share,
    server: Server,
    /// Directory for node-local runtime files.
    run: PathBuf,
}

impl Exported {
    async fn do_it(&self, request: Request) -> Outcome {
        let done = |outcome: Result<(), Outcome>| outcome.map_or_else(|why| why, |()| Outcome::done());
        match request.verb {
            Verb::Validate => done(self.fits().await.map(drop)),
            Verb::Probe => self.server.program.probe(),
            Verb::Online => {
                done(self.server.online(request.deadline, || self.prepare(), || self.answers()).await)
            }
            Verb::Offline => self.server.program.stop(request.deadline).await,
            Verb::Terminate => self.server.program.kill().await,
            Verb::LooksAlive => self.server.looks_alive().await,
            Verb::IsAlive => self.server.is_alive(self.answers()).await,
            other => unimplemented(other),
        }
    }

    async fn answers(&self) -> Result<(), String> {
        let server = self.server.reachable();
        match self.share.protocol {
            Protocol::Nfs => nfs::answers(server).await,
            Protocol::Smb => smb::answers(server).await,
        }
    }

    /// Checks that this node can export the share. Returns the server executable and the state directory.
    async fn fits(&self) -> Result<(PathBuf, PathBuf), Outcome> {
        let program = program(self.share.protocol)?;
        if self.share.protocol == Protocol::Nfs {
            nfs::can_keep_its_state(&program).await?;
        }
        if !rustix::process::geteuid().is_root() {
            let text = "exporting a file share requires root privileges";
            return Err(Outcome::failed(Failure::Permission, text));
        }
        let share = self.share.clone();
        let state = on_disk(move || share.find_state()).await?;
        if self.share.protocol == Protocol::Smb
            && state.join(smb::LONGEST_SOCKET).as_os_str().len() > SOCKET_MAX_BYTES
        {
            let text = format!(
                "the path {} is too long for the sockets that smbd creates in it; set a shorter `state_directory`",
                state.display()
            );
            return Err(Outcome::failed(Failure::NotConfigured, text));
        }
        Ok((program, state))
    }

    /// Creates the directories and the server configuration, and returns the job that runs the server.
    async fn prepare(&self) -> Result<Job, Outcome> {
        let (program, state) = self.fits().await?;
        let (share, run) = (self.share.clone(), self.run.clone());
        let config = on_disk(move || write(&share, &state, &run)).await?;
        let job = Job::new(program).env("PATH", SEARCH_PATH);
        Ok(match self.share.protocol {
            Protocol::Nfs => {
                let job = job.arg("-F").arg("-L").arg("STDERR").arg("-f").arg(config);
                // Keep Ganesha off the system bus: its bus name would let other processes control it, and only one
                // of several shares could own that name.
                job.arg("-p").arg(self.run.join("pid")).env("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/dev/null")
            }
            Protocol::Smb => {
                let test = Job::new(smb::TESTPARM).env("PATH", SEARCH_PATH).arg("-s").arg(&config);
                let tested =
                    process::run(&test, TEST_DEADLINE).await.map_err(|error| failed(error.to_string()))?;
                if tested.how != RunEnd::Exited(0) {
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
fn write(share: &Share, state: &Path, run: &Path) -> Result<PathBuf, Outcome> {
    let (name, config, state_dirs, run_dirs) = match share.protocol {
        Protocol::Nfs => ("ganesha.conf", nfs::config(share, state, run), &[][..], &[][..]),
        Protocol::Smb => {
            ("smb.conf", smb::config(share, state, run), &smb::STATE_FOLDERS[..], &smb::RUN_FOLDERS[..])
        }
    };
    let cannot = |path: &Path, error| failed(format!("cannot create {}: {error}", path.display()));
    make_state(state).map_err(|error| cannot(state, error))?;
    make_private(run).map_err(|error| cannot(run, error))?;
    for (dir, subdirs) in [(state, state_dirs), (run, run_dirs)] {
        for name in subdirs {
            let dir = dir.join(name);
            fs::create_dir_all(&dir).map_err(|error| cannot(&dir, error))?;
        }
    }
    let file = state.join(name);
    fs::write(&file, config).map_err(|error| cannot(&file, error))?;
    Ok(file)
}

/// Runs disk I/O on the blocking pool, so that an unresponsive disk does not stall the monitor's thread.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Outcome> + Send + 'static,
) -> Result<T, Outcome> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Outcome::failed(Failure::Crashed, error.to_string())))
}

impl Resource for Exported {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.do_it(request).await })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move { self.server.program.changed().await })
    }
}

/// Finds the server executable for `protocol`.
fn program(protocol: Protocol) -> Result<PathBuf, Outcome> {
    let (programs, packages) = match protocol {
        Protocol::Nfs => (nfs::PROGRAMS, "nfs-ganesha nfs-ganesha-vfs"),
        Protocol::Smb => (smb::PROGRAMS, "samba"),
    };
    programs.into_iter().map(PathBuf::from).find(|path| path.is_file()).ok_or_else(|| {
        let text = format!(
            "no {} server is installed on this node; on Debian, run `apt-get install {packages}`",
            protocol.word()
        );
        Outcome::failed(Failure::NotInstalled, text)
    })
}

fn failed(text: String) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}
