//! The PostgreSQL installation on this node: its user, programs and directories.

use super::files::read_config_file;
use super::operation::{OperationResult, failed};
use super::spec::Spec;
use crate::kind::MonitorContext;
use crate::types::process::{Account, lookup_account};
use model::desired::postgresql_bin_dirs;
use process::{Job, SEARCH_PATH, Termination};
use resource_api::{Failure, Outcome, ResourceId};
use rustix::process::{Gid, Uid, geteuid};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// The supported major versions. The upper limit only bounds the search for programs.
const MAJOR_VERSIONS: std::ops::RangeInclusive<u32> = 14..=40;
/// The timeout of a program that only reads a few files.
pub(super) const TOOL_TIMEOUT: Duration = Duration::from_secs(30);
/// The parent of the generated files. The monitor's own directory is closed to the server's user, and may be too long
/// for a socket path.
const FILES_ROOT: &str = "/run/steadfast-postgresql";

/// The installation that serves one resource.
#[derive(Debug, Clone)]
pub(super) struct Host {
    pub(super) account: Account,
    /// The supplementary groups. Debian's server needs `ssl-cert` to read its key.
    groups: Vec<u32>,
    pub(super) bin_dir: PathBuf,
    pub(super) major: u32,
    /// The data directory, with symbolic links resolved.
    pub(super) data_dir: PathBuf,
    /// The directory of the generated files and the private socket.
    pub(super) files_dir: PathBuf,
    /// The directory of the administrator's configuration files in Debian's layout.
    pub(super) debian_dir: Option<PathBuf>,
    /// The administrator's `pg_hba.conf` and `pg_ident.conf`; `None` until they have been located.
    pub(super) access_files: Option<[PathBuf; 2]>,
}

pub(super) fn files_dir(id: &ResourceId, context: &MonitorContext) -> PathBuf {
    let run_dir = &context.place.run_dir;
    let hash = blake3::hash(run_dir.join(id.file_name()).as_os_str().as_encoded_bytes()).to_hex();
    if geteuid().is_root() { Path::new(FILES_ROOT) } else { run_dir }.join(&hash[..16])
}

pub(super) fn socket_path(files_dir: &Path, port: u16) -> PathBuf {
    files_dir.join(format!("socket/.s.PGSQL.{port}"))
}

impl Host {
    /// Finds the programs for the version of the local data, or else for that of the group, or else the newest.
    pub(super) async fn resolve(spec: &Spec, context: &MonitorContext) -> OperationResult<Self> {
        let account = lookup_account(&spec.user).await.map_err(|unknown| match spec.user.as_str() {
            "postgres" => not_installed("PostgreSQL", "postgresql"),
            _ => unknown,
        })?;
        if account.ids.uid == 0 {
            return Err(Outcome::failed(Failure::Arguments, "PostgreSQL cannot run as root; change `user`"));
        }
        let recorded = {
            let facts = context.cluster_facts();
            let view = facts.cluster.replication.get(&spec.id.group);
            view.and_then(|view| Some(view.record.identity.as_ref()?.format))
        };
        let (groups, files_dir) = (supplementary_groups(&account.name), files_dir(&spec.id, context));
        let (bin_dir, data_dir) = (PathBuf::new(), spec.data_dir.clone());
        let mut host = Self {
            account,
            groups,
            bin_dir,
            major: 0,
            data_dir,
            files_dir,
            debian_dir: None,
            access_files: None,
        };
        let (local, data_dir, debian_dir) = host.with_data_dir(|dir| Ok(inspect_layout(dir))).await?;
        (host.data_dir, host.debian_dir) = (data_dir, debian_dir);
        if let Some((local, recorded)) = local.zip(recorded).filter(|(local, recorded)| local != recorded)
            && host.find_programs(spec, Some(local)).await.is_err()
        {
            let text = format!(
                "{} holds a database of PostgreSQL {local}, but the group runs version {recorded}; move the \
                 directory away, and the cluster clones the primary",
                spec.data_dir.display()
            );
            return Err(Outcome::failed(Failure::Arguments, text));
        }
        (host.bin_dir, host.major) = host.find_programs(spec, local.or(recorded)).await?;
        Ok(host)
    }

    async fn find_programs(&self, spec: &Spec, wanted: Option<u32>) -> OperationResult<(PathBuf, u32)> {
        if let Some(old) = wanted.filter(|major| major < MAJOR_VERSIONS.start()) {
            let text = format!(
                "{} holds a database of PostgreSQL {old}; upgrade it to 14 or later",
                spec.data_dir.display()
            );
            return Err(Outcome::failed(Failure::Arguments, text));
        }
        let majors: Vec<u32> = wanted.map_or_else(|| MAJOR_VERSIONS.rev().collect(), |major| vec![major]);
        let standard = majors.iter().flat_map(|major| postgresql_bin_dirs(*major)).map(PathBuf::from);
        let mut dirs: Vec<PathBuf> = spec.bin_dir.clone().map_or_else(|| standard.collect(), |dir| vec![dir]);
        dirs = self
            .with_data_dir(|_| Ok(dirs.into_iter().filter(|dir| dir.join("postgres").is_file()).collect()))
            .await?;
        let mut checked = Vec::new();
        for dir in dirs {
            if checked.contains(&dir) {
                continue;
            }
            let output =
                run_tool(&self.create_job(dir.join("postgres")).arg("--version"), TOOL_TIMEOUT).await?;
            if let Some(major) = parse_major(&output).filter(|major| majors.contains(major)) {
                return Ok((dir, major));
            }
            checked.push(dir);
        }
        let name = wanted.map_or("PostgreSQL 14 or later".to_owned(), |major| format!("PostgreSQL {major}"));
        Err(match &spec.bin_dir {
            Some(dir) => {
                Outcome::failed(Failure::NotInstalled, format!("{} does not contain {name}", dir.display()))
            }
            None => not_installed(
                &name,
                &wanted.map_or("postgresql".to_owned(), |major| format!("postgresql-{major}")),
            ),
        })
    }

    fn create_job(&self, program: PathBuf) -> Job {
        let job = Job::new(program)
            .env("PATH", SEARCH_PATH)
            .env("HOME", &self.account.home)
            .env("LC_MESSAGES", "C");
        let user = (self.account.ids.uid != geteuid().as_raw()).then(|| self.account.ids.clone());
        Job { user, groups: self.groups.clone(), ..job }
    }

    /// A job that runs one of the installation's programs as the server's user.
    pub(super) fn tool_job(&self, name: &str) -> Job {
        self.create_job(self.bin_dir.join(name))
    }

    /// A job that runs a command of the administrator as the server would.
    pub(super) fn shell_job(&self, command: &str) -> Job {
        Job {
            working_dir: Some(self.data_dir.clone()),
            ..self.create_job("/bin/sh".into()).arg("-c").arg(command)
        }
    }

    /// The directory of `postgresql.conf`, and by default of `pg_hba.conf` and `pg_ident.conf`.
    pub(super) fn config_dir(&self) -> &Path {
        self.debian_dir.as_deref().unwrap_or(&self.data_dir)
    }

    /// Runs file operations on a new thread that has the identity of the server's user. The disk may hang, and that
    /// user controls the directory, so root must not follow its symbolic links.
    pub(super) async fn with_data_dir<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> OperationResult<T> {
        let (ids, groups, dir) = (self.account.ids.clone(), self.groups.clone(), self.data_dir.clone());
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let run = move || {
            if geteuid().is_root() {
                rustix::thread::set_thread_groups(
                    &groups.into_iter().map(Gid::from_raw).collect::<Vec<_>>(),
                )?;
                // The real IDs stay, so that the user cannot signal this thread.
                rustix::thread::set_thread_res_gid(None, Gid::from_raw(ids.gid), None)?;
                rustix::thread::set_thread_res_uid(None, Uid::from_raw(ids.uid), None)?;
            }
            work(&dir)
        };
        let result = match std::thread::Builder::new().spawn(move || drop(sender.send(run()))) {
            Ok(_) => receiver.await.unwrap_or_else(|error| Err(io::Error::other(error))),
            Err(error) => Err(error),
        };
        result.map_err(|error| {
            failed(format!("user `{}` cannot use {}: {error}", self.account.name, self.data_dir.display()))
        })
    }
}

/// Runs a program, and returns its output. The error quotes the last line that explains the failure.
pub(super) async fn run_tool(job: &Job, timeout: Duration) -> OperationResult<String> {
    let result = process::run(job, timeout).await.map_err(|error| failed(error.to_string()))?;
    let name = job.program.file_name().unwrap_or_default().display();
    match result.termination {
        Termination::Exited(0) => Ok(result.output),
        Termination::TimedOut => {
            Err(failed(format!("{name} did not finish in {}", model::HumanDuration(timeout))))
        }
        _ => {
            Err(failed(format!("{name} failed: {}", find_error(&result.output))).with_output(&result.output))
        }
    }
}

/// The cause of a failure in the output of the server or one of its programs.
pub(super) fn find_error(output: &str) -> &str {
    // Connections during a start are refused with FATAL too, and a bad file is reported before the FATAL line.
    let lines = || output.lines().filter(|line| !line.contains("the database system is"));
    let after = |marker: &str| lines().find_map(|line| Some(line.split_once(marker)?.1.trim()));
    let invalid = lines().filter_map(|line| line.split_once("LOG:")).map(|(_, text)| text.trim());
    let mut invalid = invalid.filter(|text| {
        text.starts_with("invalid ") && !text.starts_with("invalid record")
            || text.starts_with("unrecognized ")
    });
    let is_file_error = output.contains("contains errors") || output.contains("could not load /");
    (invalid.next().filter(|_| is_file_error))
        .or_else(|| after("LOG:").filter(|_| output.contains("contains errors")))
        .or_else(|| ["PANIC:", "error:", "FATAL:"].into_iter().find_map(after))
        // pgBackRest numbers its errors, and follows them with hints.
        .or_else(|| after("ERROR:").filter(|text| text.starts_with('[')))
        .or_else(|| lines().rfind(|line| !line.trim().is_empty()))
        .or_else(|| output.lines().find_map(|line| Some(line.split_once("FATAL:")?.1.trim())))
        .unwrap_or("no output")
}

fn not_installed(name: &str, package: &str) -> Outcome {
    let text = format!("{name} is not installed on this node; on Debian, run `apt-get install {package}`");
    Outcome::failed(Failure::NotInstalled, text)
}

/// Parses output such as `postgres (PostgreSQL) 15.8 (Debian 15.8-0+deb12u1)`.
fn parse_major(output: &str) -> Option<u32> {
    output.split_once("(PostgreSQL) ")?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

fn supplementary_groups(user: &str) -> Vec<u32> {
    let of_line = |line: &str| {
        let mut fields = line.split(':').skip(2);
        let gid = fields.next()?.parse().ok()?;
        fields.next()?.split(',').any(|member| member == user).then_some(gid)
    };
    fs::read_to_string("/etc/group").unwrap_or_default().lines().filter_map(of_line).collect()
}

/// The major version of the data, the resolved path, and the Debian cluster whose `data_directory` it is.
fn inspect_layout(dir: &Path) -> (Option<u32>, PathBuf, Option<PathBuf>) {
    let version = fs::read_to_string(dir.join("PG_VERSION")).ok();
    let major = version.and_then(|text| text.trim().split('.').next()?.parse().ok());
    let resolved = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
    let children =
        |parent: PathBuf| fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_cluster_of_dir = |cluster: &PathBuf| {
        let config = read_config_file(&cluster.join("postgresql.conf")).unwrap_or_default();
        let mut values =
            config.lines().filter_map(|line| line.trim().strip_prefix("data_directory")?.split('\'').nth(1));
        values.next_back().is_some_and(|value| Path::new(value) == dir || Path::new(value) == resolved)
    };
    let debian_dir = children("/etc/postgresql".into()).flat_map(children).find(is_cluster_of_dir);
    (major, resolved, debian_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn major_version_is_parsed() {
        assert_eq!(parse_major("postgres (PostgreSQL) 15.8 (Debian 15.8-0+deb12u1)\n"), Some(15));
        assert_eq!(parse_major("postgres (PostgreSQL) 19beta1\n"), Some(19));
        assert_eq!(parse_major("sh: not found"), None);
    }

    #[test]
    fn cause_is_found_in_the_output() {
        let start = "FATAL:  the database system is starting up\nLOG:  x\n[7] FATAL:  could not map memory\nLOG:  shut down";
        assert_eq!(find_error(start), "could not map memory");
        let file = "LOG:  unrecognized configuration parameter \"x\"\nFATAL:  configuration file \"f\" contains errors";
        assert_eq!(find_error(file), "unrecognized configuration parameter \"x\"");
        assert_eq!(
            find_error(&file.replace("unrecognized", "0 is outside the range of")).split(' ').next(),
            Some("0")
        );
        assert_eq!(find_error("pg_basebackup: error: no space left\n\n"), "no space left");
        let restore = "ERROR: [040]: unable to restore\n       HINT: try using --delta\n";
        assert_eq!(find_error(restore), "[040]: unable to restore");
        let refused = "psql: error: connection failed: FATAL:  the database system is in recovery mode\n";
        assert_eq!(find_error(refused), "the database system is in recovery mode");
        assert_eq!(find_error(""), "no output");
    }
}
