//! Determines the subject of each resource: the name of the set of files that it depends on.
//!
//! Resources of one type usually depend on the same files, so they share a subject that is named after the type. A
//! resource whose parameters name a program or a unit gets a separate subject, and so does each database with a
//! choice of installations.

use file_dependencies::Root;
use model::catalogue::{AgentName, Installation, InstallationLayout, Programs};
use model::desired::{ResourceSpec, Value};
use model::stored::ClusterState;
use model::{GroupName, NodeName, TypeName};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// An agent parameter is assumed to name a program if its name contains one of these strings.
const PROGRAM_PARAMETER_HINTS: [&str; 5] = ["bin", "exec", "command", "program", "cmd"];

/// The subject of each resource that can run on a node, and the roots of each subject's dependency search.
pub(super) struct Subjects {
    pub(super) resources: BTreeMap<String, String>,
    pub(super) roots: BTreeMap<String, Vec<Root>>,
}

/// The subjects of all groups that a node may own.
pub(super) fn subjects_of_node(state: &ClusterState, node: &NodeName, plugin_host: &Path) -> Subjects {
    let spec = &state.spec;
    let mut subjects = Subjects { resources: BTreeMap::new(), roots: BTreeMap::new() };
    let may_own = |group: &&model::desired::GroupSpec| {
        group.possible_owners.is_empty() || group.possible_owners.contains(node)
    };
    for group in spec.groups.iter().filter(may_own) {
        for resource in &group.resources {
            let Some((name, roots)) = resource_subject(state, &group.name, resource, plugin_host) else {
                continue;
            };
            subjects.resources.insert(format!("{}/{}", group.name, resource.name), name.clone());
            subjects.roots.entry(name).or_insert(roots);
        }
    }
    subjects
}

/// Returns the subject of a resource and its roots; `None` if the resource depends only on the daemon.
fn resource_subject(
    state: &ClusterState,
    group: &GroupName,
    resource: &ResourceSpec,
    plugin_host: &Path,
) -> Option<(String, Vec<Root>)> {
    let kind: &TypeName = &resource.kind;
    if let Some(library) = state.spec.library(kind) {
        let root = Root::Library { path: library.to_path_buf(), host: Some(plugin_host.to_owned()) };
        return Some((format!("plug-in {library}"), vec![root]));
    }
    let text = |key: &str| match resource.parameters.get(key) {
        Some(Value::Text(text)) => Some(text.clone()),
        Some(Value::List(list)) => list.first().cloned(),
        _ => None,
    };
    let program = |key: &str| {
        let command = text(key)?;
        let program = command.split_whitespace().next()?.trim_matches(['"', '\'']).to_owned();
        Some((format!("{kind} {program}"), vec![Root::Program(program)]))
    };
    let programs = |names: &[&str]| {
        let roots = names.iter().map(|name| Root::Program((*name).to_owned())).collect();
        Some((kind.to_string(), roots))
    };
    if let Some((provider, AgentName(name))) = kind.agent() {
        return Some(agent_subject(kind, provider, name, resource));
    }
    match kind.facts().programs {
        Programs::None => kind.unit().map(|unit| (kind.to_string(), vec![Root::Unit(unit.to_owned())])),
        Programs::Command(key) => program(key),
        Programs::Fixed(names) => programs(names),
        Programs::Installation(installation) => {
            Some(installation_subject(state, group, resource, installation))
        }
        Programs::ByValue(key, choices) => {
            let chosen = choices.iter().find(|(value, _)| text(key).as_deref() == Some(value));
            let (value, name) = chosen.or(choices.first())?;
            Some((format!("{kind} {value}"), vec![Root::Program((*name).to_owned())]))
        }
    }
}

/// The installation is the configured one, or else that of the database's major version, or else the newest.
/// The subject is named after the group, because the version is unknown until the first promotion.
fn installation_subject(
    state: &ClusterState,
    group: &GroupName,
    resource: &ResourceSpec,
    installation: Installation,
) -> (String, Vec<Root>) {
    let recorded = state.replicas.get(group).and_then(|record| record.identity.as_ref());
    let versions =
        recorded.map_or(installation.versions.clone(), |identity| identity.format..=identity.format);
    let bin_dirs = match resource.text_parameter(installation.bin_directory) {
        Some(dir) => vec![PathBuf::from(dir)],
        None => versions.rev().flat_map(installation.bin_dirs).map(PathBuf::from).collect(),
    };
    let root = match installation.layout {
        InstallationLayout::Postgresql => Root::Postgresql(bin_dirs),
    };
    (format!("{} {group}", resource.kind), vec![root])
}

fn agent_subject(
    kind: &TypeName,
    provider: &str,
    name: &str,
    resource: &ResourceSpec,
) -> (String, Vec<Root>) {
    let names_program = |(key, value): (&String, &Value)| {
        let Value::Text(text) = value else { return None };
        let is_program =
            PROGRAM_PARAMETER_HINTS.iter().any(|part| key.contains(part)) && text.starts_with('/');
        is_program.then(|| (key.clone(), text.clone()))
    };
    let parameters: BTreeMap<String, String> = resource.parameters.iter().filter_map(names_program).collect();
    // Every role can read the name of a subject.
    let named = model::SecretMask::mask_arguments(&parameters.values().cloned().collect::<Vec<_>>());
    let subject = if named.is_empty() { kind.to_string() } else { format!("{kind} {}", named.join(" ")) };
    let (provider, name) = (provider.to_owned(), name.to_owned());
    (subject, vec![Root::Agent { provider, name, parameters }])
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::ClusterSpec;

    fn state() -> ClusterState {
        let resource = |name: &str, kind: &str, parameters: &str| {
            format!(
                r#"{{"name": "{name}", "type": "{kind}", "exclusive": "none", "parameters": {{{parameters}}}}}"#
            )
        };
        let resources = [
            resource("a", "ocf:heartbeat:IPaddr2", r#""ip": "10.0.0.1""#),
            resource("b", "ocf:heartbeat:IPaddr2", r#""ip": "10.0.0.2""#),
            resource("c", "ocf:heartbeat:anything", r#""binfile": "/opt/server""#),
            resource("d", "process", r#""command": "/opt/x -f""#),
            resource("e", "systemd:cron.service", ""),
            resource("f", "ip-address", ""),
            resource("g", "tape", ""),
        ];
        let text = format!(
            r#"{{"types": [{{"name": "tape", "library": "/opt/libtape.so"}}],
                "groups": [{{"name": "g", "possible_owners": ["n1"], "resources": [{}]}}]}}"#,
            resources.join(",")
        );
        let spec: ClusterSpec = serde_json::from_str(&text).unwrap();
        ClusterState { spec: spec.into(), ..ClusterState::default() }
    }

    #[test]
    fn resources_of_one_type_share_subject_unless_they_name_program() {
        let found = subjects_of_node(&state(), &"n1".parse().unwrap(), Path::new("/opt/host"));
        let actual: Vec<String> =
            found.resources.iter().map(|(name, subject)| format!("{name}: {subject}")).collect();
        let expected = [
            "g/a: ocf:heartbeat:IPaddr2",
            "g/b: ocf:heartbeat:IPaddr2",
            "g/c: ocf:heartbeat:anything /opt/server",
            "g/d: process /opt/x",
            "g/e: systemd:cron.service",
            "g/g: plug-in /opt/libtape.so",
        ];
        assert_eq!(actual, expected, "an IP address depends only on the daemon");
        assert_eq!(found.roots.len(), 5);
    }

    #[test]
    fn postgresql_installation_follows_the_recorded_major_version() {
        let first_dir = |replicas: serde_json::Value| {
            let resource = serde_json::json!({"name": "pg", "type": "postgresql", "exclusive": "gate"});
            let spec = serde_json::json!({"groups": [{"name": "db", "resources": [resource]}]});
            let state =
                serde_json::from_value(serde_json::json!({"spec": spec, "replicas": replicas})).unwrap();
            let found = subjects_of_node(&state, &"n1".parse().unwrap(), Path::new("/"));
            let [Root::Postgresql(dirs)] = &found.roots["postgresql db"][..] else {
                panic!("{:?}", found.roots)
            };
            dirs[0].display().to_string()
        };
        assert_eq!(first_dir(serde_json::json!({})), "/usr/lib/postgresql/40/bin");
        let recorded = serde_json::json!({"db": {"identity": {"id": "1", "format": 15}}});
        assert_eq!(first_dir(recorded), "/usr/lib/postgresql/15/bin");
    }

    #[test]
    fn groups_that_node_cannot_own_have_no_subjects() {
        assert!(
            subjects_of_node(&state(), &"n2".parse().unwrap(), Path::new("/opt/host")).resources.is_empty()
        );
    }
}
