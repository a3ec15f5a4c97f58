//! Checks the renames of a configuration against the one that it replaces.

use crate::diagnostic::Diagnostic;
use crate::diff::groups_by_name;
use crate::findings::Findings;
use crate::parse::Parsed;
use continuity::Renames;
use model::desired::ClusterSpec;

/// Reports a `renamed_from` that names nothing in `before`, and renames that protocol `version` cannot follow.
pub fn check_renames(parsed: &Parsed, before: &ClusterSpec, version: u32) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    let upgrade = "upgrade all nodes, then run `steadfast cluster upgrade`";
    let renames = Renames::find(before, &parsed.spec);
    if version < 4 && !parsed.former_names.is_empty() {
        findings
            .error(&parsed.former_names[0].span, format!("`renamed_from` requires protocol 4; {upgrade}"));
    } else if version < 4 && !renames.name_map().is_empty() {
        let message = format!(
            "before protocol 4, a renamed group or resource is restarted, and the cluster forgets where its data is; to \
             avoid that, {upgrade}"
        );
        findings.warning(&parsed.cluster_span, message);
    }
    let former_names = renames.name_map().to_inverse();
    let old_groups = groups_by_name(before);
    for key in parsed.former_names.iter().filter(|_| version >= 4 && !before.groups.is_empty()) {
        let (group, resource) = &key.value;
        let Some(spec) = parsed.spec.group(group) else { continue };
        let old = old_groups.get(&former_names.map_group(group));
        let (former, is_known, valid): (String, bool, Vec<&str>) = match resource {
            None => {
                let Some(former) = &spec.policy.renamed_from else { continue };
                let is_known = old_groups.contains_key(former) || old_groups.contains_key(group);
                let candidates =
                    if !is_known && findings.has_room_for_warning() { &before.groups[..] } else { &[] };
                (former.to_string(), is_known, candidates.iter().map(|group| group.name.as_str()).collect())
            }
            Some(name) => {
                let own = spec.resources.iter().find(|resource| resource.name == *name);
                let Some(former) = own.and_then(|own| own.policy.renamed_from.as_ref()) else { continue };
                let source = former.group.as_ref().map_or(old, |group| old_groups.get(group));
                let valid =
                    source.iter().flat_map(|group| &group.resources).map(|resource| resource.name.as_str());
                let valid: Vec<&str> = valid.collect();
                let is_applied =
                    old.is_some_and(|old| old.resources.iter().any(|resource| resource.name == *name));
                (former.to_string(), is_applied || valid.contains(&former.resource.as_str()), valid)
            }
        };
        if !is_known {
            let message =
                format!("`renamed_from` names `{former}`, which the current configuration does not have");
            findings.warning_near(&key.span, message, &former, valid);
        }
    }
    findings.into_list()
}
