//! Checks hypotheses (`--if`) against the cluster.
//!
//! An unknown name, or two different states for one node, is a user error, although the planner would accept some
//! of these. An unknown name is reported with the closest match and the list of valid names.

use crate::commands::with_suggestion;
use crate::failure::CliError;
use model::NodeName;
use model::desired::ClusterSpec;
use planner::View;
use planner::hypothesis::Hypothesis;
use std::collections::BTreeMap;

/// The maximum number of valid names that an error lists: about one screenful.
const NAMES_MAX: usize = 24;

/// Validates all hypotheses and applies them to `view`.
pub(super) fn apply_hypotheses(
    all: &[Hypothesis],
    spec: &ClusterSpec,
    view: &mut View,
) -> Result<(), CliError> {
    reject_contradictions(all)?;
    for hypothesis in all {
        check_subject(hypothesis, spec, view)?;
        hypothesis.apply(spec, view).map_err(|error| unknown_subject_error(hypothesis).because(error))?;
    }
    Ok(())
}

fn unknown_subject_error(hypothesis: &Hypothesis) -> CliError {
    CliError::new(format!("`--if {hypothesis}` refers to something that does not exist"))
}

fn reject_contradictions(all: &[Hypothesis]) -> Result<(), CliError> {
    let mut nodes: BTreeMap<&NodeName, &Hypothesis> = BTreeMap::new();
    for hypothesis in all {
        let Hypothesis::Node(name, _) = hypothesis else { continue };
        if let Some(other) = nodes.insert(name, hypothesis).filter(|other| *other != hypothesis) {
            let what = format!("`--if {other}` conflicts with `--if {hypothesis}`");
            return Err(CliError::usage(what).because("a node can be in only one state at a time"));
        }
    }
    Ok(())
}

fn check_subject(hypothesis: &Hypothesis, spec: &ClusterSpec, view: &View) -> Result<(), CliError> {
    let nodes = || view.nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>();
    match hypothesis {
        Hypothesis::Node(node, _) => require_known_name(hypothesis, "node", "nodes", node.as_str(), nodes()),
        Hypothesis::Resource(Some(group), resource) => {
            let groups = spec.groups.iter().map(|group| group.name.as_str()).collect();
            require_known_name(hypothesis, "group", "groups", group.as_str(), groups)?;
            let resources = spec.group(group).into_iter().flat_map(|group| &group.resources);
            let resources = resources.map(|resource| resource.name.as_str()).collect();
            let what = format!("resource in group `{group}` named");
            require_known_name(hypothesis, &what, "resources in the group", resource.as_str(), resources)
        }
        Hypothesis::Resource(None, resource) => {
            let resources = spec.groups.iter().flat_map(|group| &group.resources);
            let resources = resources.map(|resource| resource.name.as_str()).collect();
            require_known_name(hypothesis, "resource", "resources", resource.as_str(), resources)
        }
        // A network is given by name or by address. The planner resolves both and lists the valid networks on error.
        Hypothesis::Network(_) => Ok(()),
        Hypothesis::Domain(domain) => {
            let domains = spec.nodes.iter().filter_map(|node| node.failure_domain.as_ref());
            let domains = domains.map(|domain| domain.as_str()).collect();
            require_known_name(hypothesis, "failure domain", "failure domains", domain.as_str(), domains)
        }
        Hypothesis::Type(kind, node) => {
            require_known_name(hypothesis, "node", "nodes", node.as_str(), nodes())?;
            let kinds = spec.groups.iter().flat_map(|group| &group.resources);
            let kinds = kinds.map(|resource| resource.kind.as_str()).collect();
            require_known_name(hypothesis, "resource of type", "types in use", kind.as_str(), kinds)
        }
    }
}

fn require_known_name(
    hypothesis: &Hypothesis,
    what: &str,
    plural: &str,
    given: &str,
    mut names: Vec<&str>,
) -> Result<(), CliError> {
    if names.contains(&given) {
        return Ok(());
    }
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    let failure = unknown_subject_error(hypothesis).because(format!("there is no {what} `{given}`"));
    Err(with_suggestion(failure, given, names.iter().copied()).because(list_names(plural, &names)))
}

/// Lists the valid names, as in `nodes: n1, n2`.
pub(super) fn list_names(plural: &str, names: &[&str]) -> String {
    match names.len() {
        0 => format!("there are no {plural}"),
        1..=NAMES_MAX => format!("{plural}: {}", names.join(", ")),
        more => {
            let listed = names[..NAMES_MAX].join(", ");
            format!("{plural}: {listed}, and {} more", more - NAMES_MAX)
        }
    }
}
