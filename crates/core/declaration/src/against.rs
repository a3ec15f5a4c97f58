//! Checks a valid configuration against the cluster that it is applied to.

use crate::diagnostic::Diagnostic;
use crate::findings::Findings;
use crate::keys::{CHECK, CLONES, CLUSTER, GROUP, HOOK, KeyTable, NODE, NOTIFY, RESOURCE, RULE, TYPE};
use crate::parse::Parsed;
use crate::read::WebhookSecret;
use model::desired::{Channel, ResourceSpec, Value};
use model::{ClusterName, NodeName};
use std::collections::BTreeSet;

/// Returns the errors and warnings for applying `parsed` to the cluster with this name and these members.
///
/// A different cluster name is an error, because the file is meant for another cluster. An unknown node is
/// only a warning, because the file may be written before the node joins.
pub fn check_against(parsed: &Parsed, cluster: &ClusterName, members: &[NodeName]) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    if parsed.cluster != *cluster {
        let message =
            format!("the file is for cluster `{}`, but this is cluster `{cluster}`", parsed.cluster);
        findings.error_with(&parsed.cluster_span, message, Some(cluster.to_string()));
    }
    let known: BTreeSet<&NodeName> = members.iter().collect();
    let mut reported = BTreeSet::new();
    for mention in &parsed.mentions {
        if !known.contains(&mention.value) && reported.insert(&mention.value) {
            let message = format!("node `{}` is not a member of this cluster", mention.value);
            let valid = members.iter().map(NodeName::as_str);
            findings.warning_near(&mention.span, message, mention.value.as_str(), valid);
        }
    }
    check_synchronous_replicas(parsed, members, &mut findings);
    findings.into_list()
}

/// Warns if a database has fewer replicas than its commits are configured to wait for.
fn check_synchronous_replicas(parsed: &Parsed, members: &[NodeName], findings: &mut Findings<'_>) {
    for (index, wanted) in &parsed.synchronous_replicas {
        let (Some(group), Value::Number(count)) = (parsed.spec.groups.get(*index), &wanted.value) else {
            continue;
        };
        let may_own =
            |node: &&NodeName| group.possible_owners.is_empty() || group.possible_owners.contains(node);
        let limit = group.policy.clones.and_then(|clones| clones.max).map_or(usize::MAX, |max| max as usize);
        let instances = members.iter().filter(may_own).count().min(limit);
        if usize::try_from(*count).is_ok_and(|count| count > 0 && count >= instances) {
            let message = format!(
                "`synchronous_replicas` is {count}, which requires {} nodes, but group `{}` has {instances}; commits \
                 wait only for the replicas that exist",
                count.saturating_add(1),
                group.name
            );
            findings.warning(&wanted.span, message);
        }
    }
}

/// Reports the references to secrets that the cluster does not have, and warns of values that a webhook cannot use.
///
/// An unusable value is not an error, because it must not block an unrelated change or a rollback.
pub fn check_secrets(parsed: &Parsed, secrets: &model::stored::Secrets) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    for name in parsed.secrets.iter().filter(|name| !secrets.contains_key(&name.value)) {
        let message = format!("no secret named `{0}`; create it with `steadfast secret set {0}`", name.value);
        findings.error_near(&name.span, message, name.value.as_str(), secrets.keys().map(AsRef::as_ref));
    }
    for located in &parsed.webhook_secrets {
        let WebhookSecret { reference, rule, label } = &located.value;
        if secrets.contains_key(&reference.secret) && !rule.accepts(&reference.resolve(secrets)) {
            let message = format!(
                "with the value of secret `{0}`, {label} is not {1}, so every delivery will fail; correct the value \
                 with `steadfast secret set {0}`",
                reference.secret,
                rule.description()
            );
            findings.warning(&located.span, message);
        }
    }
    findings.into_list()
}

/// Reports features that the cluster's protocol version does not support: as a warning if older nodes ignore the
/// feature, and as an error if they would fail on it.
pub fn check_protocol(parsed: &Parsed, version: u32) -> Vec<Diagnostic> {
    let (spec, mut findings) = (&parsed.spec, Findings::new(&parsed.text));
    let has_fence = spec.nodes.iter().any(|node| !node.fence.is_empty());
    if version < 2 && (has_fence || !spec.notify.is_empty() || !spec.checks.is_empty()) {
        let message =
            "`fence`, `[[notify]]` and `[[check]]` have no effect until you run `steadfast cluster upgrade`";
        findings.warning(&parsed.cluster_span, message);
    }
    for (subject, required) in
        unsupported_keys(spec, version).into_iter().chain(unsupported_parameters(spec, version))
    {
        findings.error(&parsed.cluster_span, upgrade_message(&subject, required));
    }
    if version < 4 && spec.groups.iter().any(|group| group.policy.drill != model::desired::DrillPolicy::Start)
    {
        let message = "`drill` takes effect with protocol 4, which is when drills begin";
        findings.warning(&parsed.cluster_span, message);
    }
    if version < 3 && spec.profile == model::desired::Profile::Dedicated {
        findings.error(&parsed.cluster_span, upgrade_message("the profile `dedicated`", 3));
    }
    let has_extended_webhook = spec.notify.iter().any(|to| matches!(to.channel, Channel::ExtendedWebhook(_)));
    if version < 3 && (has_extended_webhook || !parsed.secrets.is_empty()) {
        let message = "secrets, and `format`, `headers` and `proxy` of a webhook, require protocol 3; upgrade all \
                       nodes, then run `steadfast cluster upgrade`";
        findings.error(&parsed.cluster_span, message);
    }
    if version < 3 {
        for subject in settings_of_protocol_3(spec) {
            findings.error(&parsed.cluster_span, upgrade_message(subject, 3));
        }
    }
    for (subject, required) in
        spec.groups.iter().filter(|group| !group.is_volume_replicas()).flat_map(protocol_requirements)
    {
        if required > version {
            findings.error(&parsed.cluster_span, upgrade_message(&subject, required));
        }
    }
    findings.into_list()
}

fn upgrade_message(subject: &str, required: u32) -> String {
    format!("{subject} requires protocol {required}; upgrade all nodes, then run `steadfast cluster upgrade`")
}

/// The keys that the configuration sets and protocol `version` lacks, each as its name in messages and the version that
/// it requires.
fn unsupported_keys(spec: &model::desired::ClusterSpec, version: u32) -> Vec<(String, u32)> {
    let groups = || spec.groups.iter();
    let policies = || groups().map(|group| &group.policy);
    let by_section = [
        ("", RESOURCE.unsupported_keys(&groups().flat_map(|group| &group.resources), version)),
        ("", CLUSTER.unsupported_keys(&std::iter::once(spec), version)),
        ("", NODE.unsupported_keys(&spec.nodes.iter(), version)),
        (" of a type", TYPE.unsupported_keys(&spec.types.iter(), version)),
        (" of a check", CHECK.unsupported_keys(&spec.checks.iter(), version)),
        (" of a recipient", NOTIFY.unsupported_keys(&spec.notify.iter(), version)),
        ("", GROUP.unsupported_keys(&groups(), version)),
        ("", CLONES.unsupported_keys(&policies().flat_map(|policy| &policy.clones), version)),
        (" of a rule", RULE.unsupported_keys(&policies().flat_map(|policy| &policy.rules), version)),
        (" of a hook", HOOK.unsupported_keys(&policies().flat_map(|policy| &policy.hooks), version)),
    ];
    let mut subjects = Vec::new();
    for (qualifier, keys) in by_section {
        for (key, required) in keys {
            let name = key.kind.subsection_table().map_or(key.name, KeyTable::header);
            subjects.push((format!("`{name}`{qualifier}"), required));
        }
    }
    subjects
}

/// The same for the parameters of built-in types.
fn unsupported_parameters(
    spec: &model::desired::ClusterSpec,
    version: u32,
) -> std::collections::BTreeMap<String, u32> {
    let resources = spec.groups.iter().flat_map(|group| &group.resources);
    let parameters = resources.flat_map(|resource| {
        resource.parameters.keys().filter_map(|name| resource.kind.find_parameter(name))
    });
    parameters
        .filter_map(|parameter| {
            Some((
                format!("`{}`", parameter.name),
                parameter.since_protocol.filter(|since| *since > version)?,
            ))
        })
        .collect()
}

/// The types and values of a group that the first protocol lacks, each as the subject of "requires protocol N", with N.
fn protocol_requirements(group: &model::desired::GroupSpec) -> Vec<(String, u32)> {
    let (name, resources) = (&group.name, &group.resources);
    let kinds: BTreeSet<_> = resources.iter().map(|resource| &resource.kind).collect();
    let mut requirements = Vec::new();
    // The error for a type that implies a clone covers the keys of that clone.
    if group.promotes_stale() && !kinds.iter().any(|kind| kind.facts().replicas.implies_clone) {
        requirements.push((format!("group `{name}` uses `promote_stale`, which"), 3));
    }
    for kind in kinds.into_iter().filter(|kind| kind.facts().since_protocol > 1) {
        requirements
            .push((format!("group `{name}` uses the type `{kind}`, which"), kind.facts().since_protocol));
    }
    for resource in resources {
        if resource.volume_group().is_some() {
            requirements.push((format!("resource `{name}/{}` sets `volume_group`, which", resource.name), 3));
        }
        if has_https_url(resource) {
            requirements
                .push((format!("resource `{name}/{}` checks an https:// URL, which", resource.name), 3));
        }
    }
    requirements
}

/// The conditions and kinds of checks that the configuration uses and that protocol 2 lacks.
fn settings_of_protocol_3(spec: &model::desired::ClusterSpec) -> impl Iterator<Item = &'static str> {
    let rules = spec.groups.iter().flat_map(|group| &group.policy.rules);
    let keys = [
        ("`#health`", rules.flat_map(|rule| rule.node.keys()).any(|name| name.starts_with('#'))),
        ("a check with `interface` or `process`", spec.checks.iter().any(|check| check.builtin.is_some())),
    ];
    keys.into_iter().filter_map(|(key, is_used)| is_used.then_some(key))
}

/// Monitors before protocol 3 reject an `https` URL. This also covers the other TLS parameters, which are valid only
/// with such a URL.
fn has_https_url(resource: &ResourceSpec) -> bool {
    let url = resource.kind.facts().tls.and_then(|keys| resource.text_parameter(keys.url));
    url.is_some_and(|url| url.starts_with("https://"))
}
