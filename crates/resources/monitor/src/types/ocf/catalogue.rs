//! The agents of this machine, with their metadata.
//!
//! Listing only reads directories and runs no agent. Metadata is fetched once and cached until the agent's file
//! changes. A failure is retried after a delay, because a program that the agent needs even for `meta-data` may have
//! been installed in the meantime.

use super::environment::{ActionCall, AgentPaths};
use super::metadata::{METADATA_MAX_BYTES, Metadata};
use super::questions;
use model::TypeName;
use nonpoison::Mutex;
use process::{Job, Termination};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// An agent that takes longer to print its metadata is broken. The slowest known agent takes half a second.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a failure to fetch metadata is cached.
const METADATA_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The installed agents, at `resource.d/PROVIDER/AGENT` below the OCF root.
#[derive(Debug)]
pub(super) struct Catalogue {
    surroundings: AgentPaths,
    /// Timeout of the `meta-data` action.
    deadline: Duration,
    /// Cached metadata by agent file. The first caller holds the inner lock while the agent runs, so that concurrent
    /// callers run it only once.
    cache: Mutex<BTreeMap<PathBuf, Arc<tokio::sync::Mutex<Option<CachedMetadata>>>>>,
}

#[derive(Debug)]
struct CachedMetadata {
    file: (SystemTime, u64),
    fetched_at: Instant,
    result: Result<Arc<Metadata>, String>,
}

/// The type name, provider, name and executable of an agent.
#[derive(Debug, Clone)]
pub(super) struct InstalledAgent {
    pub(super) kind: TypeName,
    pub(super) provider: String,
    pub(super) agent: String,
    pub(super) file: PathBuf,
}

impl Catalogue {
    pub(super) fn new(surroundings: AgentPaths) -> Self {
        Self { surroundings, deadline: METADATA_TIMEOUT, cache: Mutex::default() }
    }

    pub(super) fn paths(&self) -> &AgentPaths {
        &self.surroundings
    }

    pub(super) fn agents_dir(&self) -> PathBuf {
        self.surroundings.ocf_root.join("resource.d")
    }

    /// Lists all agents, sorted by name. Skips files whose names do not form a valid type name.
    pub(super) fn list(&self) -> Vec<InstalledAgent> {
        let dir = self.agents_dir();
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let names = entries(&dir).flat_map(|provider| {
            let agents = entries(&provider.path());
            agents.filter_map(move |agent| {
                let (provider, agent) = (provider.file_name(), agent.file_name());
                format!("ocf:{}:{}", provider.to_str()?, agent.to_str()?).parse().ok()
            })
        });
        let mut found: Vec<InstalledAgent> = names.filter_map(|kind| self.find(&kind)).collect();
        found.sort_by(|a, b| a.kind.cmp(&b.kind));
        found
    }

    /// Finds the agent of this type, if its file is executable.
    pub(super) fn find(&self, kind: &TypeName) -> Option<InstalledAgent> {
        // The parts of a type name are safe path components: they contain no slash and do not start with a dot.
        let (provider, agent) = kind.as_str().strip_prefix("ocf:")?.split_once(':')?;
        let file = self.agents_dir().join(provider).join(agent);
        let found = fs::metadata(&file).ok()?;
        let is_executable = found.is_file() && found.permissions().mode() & 0o111 != 0;
        is_executable.then(|| InstalledAgent {
            kind: kind.clone(),
            provider: provider.to_owned(),
            agent: agent.to_owned(),
            file,
        })
    }

    /// Returns the agent's metadata, from the cache if possible.
    pub(super) async fn metadata(&self, named: &InstalledAgent) -> Result<Arc<Metadata>, String> {
        let found = fs::metadata(&named.file).and_then(|found| Ok((found.modified()?, found.len())));
        let file = found.map_err(|error| format!("cannot stat {}: {error}", named.file.display()))?;
        let cache_entry = {
            let mut known = self.cache.lock();
            known.entry(named.file.clone()).or_default().clone()
        };
        let mut cache_entry = cache_entry.lock().await;
        if let Some(known) = &*cache_entry
            && known.file == file
            && (known.result.is_ok() || known.fetched_at.elapsed() < METADATA_RETRY_DELAY)
        {
            return known.result.clone();
        }
        let result = self.fetch_metadata(named).await.map(Arc::new);
        *cache_entry = Some(CachedMetadata { file, fetched_at: Instant::now(), result: result.clone() });
        result
    }

    async fn fetch_metadata(&self, named: &InstalledAgent) -> Result<Metadata, String> {
        let job = Job {
            environment: self
                .surroundings
                .build_environment(named, &ActionCall::without_resource("meta-data")),
            output_max: METADATA_MAX_BYTES,
            separate_stderr: true,
            ..Job::new(&named.file).arg("meta-data")
        };
        let ended = process::run(&job, self.deadline).await.map_err(|error| error.to_string())?;
        let why = match ended.termination {
            Termination::Exited(0) if ended.overflowed => {
                format!("the output exceeds {METADATA_MAX_BYTES} bytes")
            }
            Termination::Exited(0) => match Metadata::parse(named.kind.as_str(), &ended.output) {
                Ok(mut metadata) => {
                    // An unreadable agent cannot be a script, and only scripts are scanned.
                    metadata.description.unanswered =
                        questions::find_unsupported_calls(&fs::read(&named.file).unwrap_or_default());
                    return Ok(metadata);
                }
                Err(why) => why,
            },
            Termination::Exited(code) => format!("the agent exited with code {code}"),
            Termination::Signalled(signal) => format!("the agent was killed by signal {signal}"),
            Termination::TimedOut => {
                format!("the agent timed out after {}", model::HumanDuration(self.deadline))
            }
        };
        let stderr_note = ended.errors.lines().rev().find(|line| !line.trim().is_empty()).map(|line| {
            let displayed: String = line.chars().filter(|c| !c.is_control()).take(300).collect();
            format!(" (stderr: {displayed})")
        });
        Err(format!(
            "the metadata of {} cannot be used: {why}{}; check the output of `{} meta-data`",
            named.kind,
            stderr_note.unwrap_or_default(),
            named.file.display()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hanging_agent_is_killed_at_timeout() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("resource.d/test/hangs");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        // A shell writes the file: a child of another test could inherit our descriptor, which causes `ETXTBSY`.
        let write = r#"printf '#!/bin/sh\nexec yes\n' >"$0" && chmod 755 "$0""#;
        assert!(
            std::process::Command::new("/bin/sh").args(["-c", write]).arg(&file).status().unwrap().success()
        );
        let dir = || root.path().to_owned();
        let surroundings = AgentPaths { ocf_root: dir(), state: dir(), tools: dir() };
        let deadline = Duration::from_millis(100);
        let catalogue = Catalogue { deadline, ..Catalogue::new(surroundings) };
        let named = catalogue.find(&"ocf:test:hangs".parse().unwrap()).unwrap();
        let why = catalogue.metadata(&named).await.unwrap_err();
        assert!(why.contains("the agent timed out after 100 ms"), "{why}");
    }
}
