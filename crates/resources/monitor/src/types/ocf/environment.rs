//! Builds the environment of an agent: all variables that OCF specifies, and none inherited from the monitor.

use super::catalogue::InstalledAgent;
use super::tools::{self, ENV_RESOURCE, ENV_SOCKET};
use process::EnvironmentMarker;
use resource_api::Instance;
use resource_api::instance::as_text;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

/// The paths that agents use on this machine.
#[derive(Debug, Clone)]
pub(super) struct AgentPaths {
    /// `/usr/lib/ocf`.
    pub(super) ocf_root: PathBuf,
    /// Directory for agent state that lasts until the next reboot.
    pub(super) state: PathBuf,
    /// The program that emulates a Pacemaker tool when it is invoked under that tool's name.
    pub(super) tools: PathBuf,
}

/// One invocation of an agent action.
pub(super) struct ActionCall<'a> {
    pub(super) action: &'a str,
    /// The check level (`OCF_CHECK_LEVEL`).
    pub(super) level: u32,
    /// The interval of a recurring check; zero for a one-off action.
    pub(super) interval_ms: u64,
    pub(super) deadline: Duration,
    /// Additional arguments of the verb.
    pub(super) arguments: &'a BTreeMap<String, String>,
    /// The resource; `None` for `meta-data`.
    pub(super) resource: Option<AgentInstance<'a>>,
}

/// A resource and the node on which it runs.
#[derive(Clone, Copy)]
pub(super) struct AgentInstance<'a> {
    pub(super) instance: &'a Instance,
    pub(super) node: &'a str,
    pub(super) run_dir: &'a std::path::Path,
    /// Its clone meta attributes, from [`super::clones::meta_attributes`].
    pub(super) clone: &'a [(&'static str, String)],
}

static NO_ARGUMENTS: BTreeMap<String, String> = BTreeMap::new();

impl ActionCall<'_> {
    pub(super) fn without_resource(action: &str) -> ActionCall<'_> {
        ActionCall {
            action,
            level: 0,
            interval_ms: 0,
            deadline: Duration::ZERO,
            arguments: &NO_ARGUMENTS,
            resource: None,
        }
    }
}

/// Returns the environment variables that identify all processes started for a resource of this monitor.
pub(super) fn process_mark(resource: AgentInstance<'_>) -> EnvironmentMarker {
    // In tests, several nodes share a machine and see each other's processes, but their directories differ.
    EnvironmentMarker::new([
        (ENV_RESOURCE.into(), resource.instance.id.to_string().into()),
        (ENV_SOCKET.into(), tools::socket_path(resource.run_dir).into()),
    ])
}

impl AgentPaths {
    /// The environment of an action.
    pub(super) fn build_environment(
        &self,
        named: &InstalledAgent,
        call: &ActionCall<'_>,
    ) -> Vec<(OsString, OsString)> {
        let mut variables: Vec<(OsString, OsString)> = Vec::new();
        let mut add = |name: &str, value: OsString| variables.push((name.into(), value));
        add("LC_ALL", "C".into());
        add("HOME", "/root".into());
        add("OCF_ROOT", self.ocf_root.clone().into());
        add("OCF_RA_VERSION_MAJOR", "1".into());
        add("OCF_RA_VERSION_MINOR", "1".into());
        add("OCF_RESOURCE_PROVIDER", named.provider.clone().into());
        add("OCF_RESOURCE_TYPE", named.agent.clone().into());
        add("OCF_TRACE_RA", "0".into());
        add("HA_RSCTMP", self.state.clone().into());
        add("OCF_CHECK_LEVEL", call.level.to_string().into());
        let Some(resource) = call.resource else {
            add("PATH", PATH.into());
            // There is no resource, but some agents need an instance name even for `meta-data`.
            add("OCF_RESOURCE_INSTANCE", named.agent.clone().into());
            return variables;
        };
        let tools = tools::bin_dir(resource.run_dir);
        add("PATH", [tools.as_os_str(), PATH.as_ref()].join(OsStr::new(":")));
        add("HA_SBIN_DIR", tools.into());
        let name = resource.instance.agent_name();
        add("HA_LOGTAG", format!("{}({name})", named.agent).into());
        add("OCF_RESOURCE_INSTANCE", name.into());
        variables.extend(process_mark(resource).variables().iter().cloned());
        let mut parameter =
            |name: &str, value: String| variables.push((format!("OCF_RESKEY_{name}").into(), value.into()));
        let given = |name: &str| resource.instance.parameters.contains_key(&format!("CRM_meta_{name}"));
        for (name, value) in resource.clone.iter().filter(|(name, _)| !given(name)) {
            parameter(&format!("CRM_meta_{name}"), value.clone());
        }
        for (name, value) in &resource.instance.parameters {
            parameter(name, as_text(value));
        }
        parameter("crm_feature_set", FEATURE_SET.to_owned());
        parameter("CRM_meta_name", call.action.to_owned());
        parameter("CRM_meta_timeout", call.deadline.as_millis().to_string());
        parameter("CRM_meta_interval", call.interval_ms.to_string());
        parameter("CRM_meta_on_node", resource.node.to_owned());
        parameter("CRM_meta_on_node_uuid", resource.node.to_owned());
        for (name, value) in call.arguments {
            parameter(&format!("CRM_meta_{name}"), value.clone());
        }
        variables
    }
}

/// The CRM feature set of Pacemaker 2.1.5. Agents use it to decide how to call the tools.
pub(super) const FEATURE_SET: &str = "3.16.2";

/// The search path of agents.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns an error message for the first parameter that cannot be passed as an environment variable.
pub(super) fn find_invalid_parameter<'a>(
    pairs: impl IntoIterator<Item = (&'a String, String)>,
) -> Option<String> {
    pairs.into_iter().find_map(|(name, value)| {
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':');
        if name.is_empty() || !name.chars().all(good) {
            return Some(format!("{name:?} is not a valid agent parameter name"));
        }
        value
            .contains('\0')
            .then(|| format!("parameter `{name}` contains a NUL byte, which cannot be passed to an agent"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::ResourceId;

    fn named(group: &str, resource: &str) -> String {
        ResourceId { group: group.parse().unwrap(), resource: resource.parse().unwrap() }.agent_name()
    }

    #[test]
    fn agent_instance_names_are_unique() {
        assert_eq!(named("web", "ip"), "web.ip");
        let names =
            [named("a.b", "c"), named("a", "b.c"), named("a.", "b"), named("a", "b"), named("a..b", "c")];
        let different: std::collections::BTreeSet<_> = names.iter().collect();
        assert_eq!(different.len(), names.len(), "{names:?}");
    }

    #[test]
    fn invalid_environment_variables_are_rejected() {
        let error_for =
            |name: &str, value: &str| find_invalid_parameter([(&name.to_owned(), value.to_owned())]);
        assert_eq!(error_for("ip", "a\nb;$(x)"), None);
        for (name, value) in [("a=b", ""), ("", ""), ("a b", ""), ("a\0", ""), ("ip", "a\0b"), ("$(x)", "")] {
            assert!(error_for(name, value).is_some(), "{name:?} {value:?}");
        }
    }
}
