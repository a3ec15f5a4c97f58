//! `ocf:PROVIDER:AGENT`: unmodified resource agents of the Open Cluster Framework, versions 1.0 and 1.1.
//!
//! An agent is a program that takes the name of an action as its argument, and all other input from its environment.
//! Debian's `resource-agents` package alone contains 141 agents.
//!
//! * [`catalogue`] lists the installed agents; [`xml`] and [`metadata`] parse their metadata.
//! * [`questions`] finds their calls of Pacemaker tools that are not supported.
//! * [`environment`] and [`clones`] build their environment; [`code`] interprets their exit codes.
//! * [`agent`] maps verbs to actions.
//! * [`tools`] emulates `crm_master` and the other Pacemaker tools that agents call.
//! * [`filesystem`] verifies a stop of the `Filesystem` agent, the only agent whose stop is verified.
//! * [`paf`] recognizes a crashed server of the `pgsqlms` agent, which never reports one as stopped.
//! * [`drbd`] tracks the replicas of the `drbd` agent, and implements the handlers that DRBD calls.
//! * [`redis`] tracks the replicas and the process of the `redis` agent's server.
//!
//! Agents are deliberately run without a shell and without parameter defaults: only configured parameters are passed,
//! and agents apply their own defaults.

mod action_log;
mod agent;
mod catalogue;
mod clones;
mod code;
mod conntrackd;
mod drbd;
mod environment;
mod filesystem;
mod metadata;
mod paf;
mod questions;
mod redis;
mod remaining_processes;
pub(crate) mod tools;
mod xml;

use crate::kind::{ResourceType, TypeFamily};
use agent::{Agent, SharedState};
use catalogue::Catalogue;
use environment::AgentPaths;
use model::TypeName;
use resource_api::TypeDescription;
use resource_api::message::TypeAvailability;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// The family of OCF agents that are installed on a machine.
pub(crate) struct Ocf(Arc<SharedState>);

impl Ocf {
    /// Uses the standard OCF directories.
    pub(crate) fn for_this_machine() -> Self {
        // Not the link in /proc, which agents cannot follow when they run as their service's user.
        let tools = ::process::installed_program();
        Self::with_paths("/usr/lib/ocf".into(), "/run/resource-agents".into(), tools)
    }

    /// Uses the agents below `ocf_root`, with the state directory `state`. The program `tools` emulates Pacemaker's.
    pub(crate) fn with_paths(ocf_root: PathBuf, state: PathBuf, tools: PathBuf) -> Self {
        let catalogue = Catalogue::new(AgentPaths { ocf_root, state, tools });
        Self(Arc::new(SharedState { catalogue, tools: OnceLock::new() }))
    }
}

/// Parses the metadata `text` of the agent `name` into a type description.
pub(crate) fn parse_description(name: &str, text: &str) -> Result<TypeDescription, String> {
    metadata::Metadata::parse(name, text).map(|metadata| metadata.description)
}

impl TypeFamily for Ocf {
    fn find(&self, kind: &TypeName) -> Option<Arc<dyn ResourceType>> {
        let agent_file = self.0.catalogue.find(kind)?;
        Some(Arc::new(Agent { named: agent_file, shared: self.0.clone() }))
    }

    fn explain_missing(&self, kind: &TypeName) -> String {
        let file = kind.as_str().strip_prefix("ocf:").unwrap_or_default().replace(':', "/");
        let path = self.0.catalogue.agents_dir().join(file);
        let distance =
            |known: &catalogue::InstalledAgent| strsim::osa_distance(known.kind.as_str(), kind.as_str());
        let known = self.0.catalogue.list();
        let similar = known.iter().min_by_key(|known| distance(known)).filter(|known| distance(known) <= 3);
        let hint = match similar {
            Some(similar) => format!("did you mean `{}`?", similar.kind),
            None => "install the package that provides it, such as resource-agents".to_owned(),
        };
        format!("there is no agent `{kind}` on this node ({} is not an executable); {hint}", path.display())
    }

    fn list(&self) -> Vec<TypeAvailability> {
        let all = self.0.catalogue.list().into_iter();
        all.map(|named| TypeAvailability { name: named.kind, problem: None }).collect()
    }
}
