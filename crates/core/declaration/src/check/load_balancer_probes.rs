//! Checks resources of the type `load-balancer-probe`. Conflicts with the ports of other resources are in `claims`.

use super::links::GroupIndex;
use crate::diagnostic::{Diagnostic, Severity};
use crate::findings::Findings;
use crate::locate::{ResourceFinding, locate_findings};
use crate::parse::Parsed;
use crate::place::{Located, excerpt};
use crate::read::{LocatedGroup, LocatedResource};
use model::NodeName;
use model::desired::{GroupSpec, ResourceSpec, Value};
use resource_api::ResourceId;

/// The default of `net.ipv4.ip_local_port_range`.
const EPHEMERAL_PORTS: std::ops::RangeInclusive<u16> = 32_768..=60_999;

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let is_probe = |resource: &&LocatedResource| {
        resource.spec.as_ref().is_some_and(ResourceSpec::is_load_balancer_probe)
    };
    let index = GroupIndex::new(groups);
    for group in groups {
        for probe in group.resources.iter().filter(is_probe) {
            warn_if_port_is_ephemeral(probe, findings);
            match probe.parameters.iter().find(|(name, _)| name == "replica_of") {
                Some((_, database)) => check_replica_probe(groups, &index, group, probe, database, findings),
                None => warn_if_open_on_replicas(group, probe, findings),
            }
        }
    }
}

fn warn_if_port_is_ephemeral(probe: &LocatedResource, findings: &mut Findings<'_>) {
    let port = probe.spec.as_ref().and_then(ResourceSpec::probe_port);
    if let Some(port) = port.filter(|port| EPHEMERAL_PORTS.contains(port)) {
        let message = format!(
            "{} uses port {port}, which the kernel may give to an outgoing connection; choose a `port` below {}",
            probe.label(),
            EPHEMERAL_PORTS.start()
        );
        findings.warning(&probe.span, message);
    }
}

fn warn_if_open_on_replicas(group: &LocatedGroup, probe: &LocatedResource, findings: &mut Findings<'_>) {
    if let Some(GroupSpec { name, .. }) = group.spec.as_ref().filter(|spec| spec.has_primaries()) {
        let message = format!(
            "{} answers on every instance of group `{name}`, including replicas; to find the primary, move it to its \
             own group with `runs_with` and `start_after` set to [\"{name}:primary\"]",
            probe.label()
        );
        findings.warning(&probe.span, message);
    }
}

fn check_replica_probe(
    groups: &[LocatedGroup],
    index: &GroupIndex<'_>,
    group: &LocatedGroup,
    probe: &LocatedResource,
    database: &Located<Value>,
    findings: &mut Findings<'_>,
) {
    let subject = format!("`replica_of` of {}", probe.label());
    let Value::Text(name) = &database.value else {
        findings.error(&database.span, format!("{subject} must be a group name, not a secret"));
        return;
    };
    let names = || groups.iter().filter_map(|other| other.name.as_ref()).map(|name| name.value.as_str());
    let Some(target) = name.parse().ok().and_then(|name| index.position_of(&name)) else {
        // The reference may be to a group whose name is invalid, which has been reported.
        if index.all_known {
            let message = format!("{subject} refers to unknown group `{}`", excerpt(name));
            findings.error_near(&database.span, message, name, names());
        }
        return;
    };
    let Some(spec) = &groups[target].spec else { return };
    let problem = if let Some(problem) = super::readers::describe_unreadable(spec) {
        problem
    } else if group.policy.clones.is_none() {
        format!(
            "requires an instance on every node of the database; add `[group.clones]` to {}",
            group.label()
        )
    } else {
        return;
    };
    findings.error(&database.span, format!("{subject} {problem}"));
}

/// Reports the load balancer probes that use the port of a possible owner's daemon, which would answer in their place.
pub fn check_probe_ports(parsed: &Parsed, daemon_ports: &[(&NodeName, u16)]) -> Vec<Diagnostic> {
    let mut conflicts = Vec::new();
    for group in &parsed.spec.groups {
        let may_own =
            |node: &NodeName| group.possible_owners.is_empty() || group.possible_owners.contains(node);
        for resource in &group.resources {
            let conflict = daemon_ports
                .iter()
                .find(|(node, port)| resource.probe_port() == Some(*port) && may_own(node));
            let Some((node, port)) = conflict else { continue };
            let id = ResourceId { group: group.name.clone(), resource: resource.name.clone() };
            let message = format!(
                "{id} uses port {port}, on which the daemon of {node} listens; choose another `port`"
            );
            conflicts.push(ResourceFinding { id, severity: Severity::Error, message });
        }
    }
    if conflicts.is_empty() { Vec::new() } else { locate_findings(&parsed.text, conflicts) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATABASE: &str = "[[group]]\nname = \"db\"\n[[group.resource]]\nname = \"pg\"\ntype = \"postgresql\"\n\
                            data_directory = \"/srv/db\"\n";
    const PROBE: &str = "[[group.resource]]\nname = \"probe\"\ntype = \"load-balancer-probe\"\n";

    fn probe_group(name: &str, keys: &str, parameters: &str) -> String {
        format!("[[group]]\nname = \"{name}\"\n{keys}\n{PROBE}{parameters}\n")
    }

    fn parse_groups(groups: &str) -> Result<Parsed, Vec<Diagnostic>> {
        crate::parse(&format!("[cluster]\nname = \"c\"\n{groups}"))
    }

    #[track_caller]
    fn assert_one_error(groups: &str, expected: &str) {
        let found = parse_groups(groups).unwrap_err();
        let errors: Vec<_> = found.iter().filter(|found| found.severity == Severity::Error).collect();
        assert!(errors.len() == 1 && errors[0].message.contains(expected), "{found:?}");
    }

    #[test]
    fn port_must_be_valid_and_unique() {
        assert_one_error(&probe_group("a", "", ""), "is missing `port`");
        for port in ["0", "65536", "\"http\""] {
            assert_one_error(&probe_group("a", "", &format!("port = {port}")), "`port` of resource `probe`");
        }
        let (first, conflict) =
            (probe_group("a", "", "port = 5432"), "give each load balancer probe its own `port`");
        assert_one_error(
            &format!("{first}{}", probe_group("b", "never_with = [\"a\"]", "port = 5432")),
            conflict,
        );
        assert_one_error(&format!("{first}{DATABASE}"), conflict);
        let site = "[[group.resource]]\nname = \"site\"\ntype = \"web-site\"\nroot = \"/srv\"\n";
        assert_one_error(&format!("{first}{site}listen = \"[fd00::1]:5432\"\n"), conflict);
        assert_eq!(
            parse_groups(&format!("{first}{}", probe_group("b", "", "port = 81"))).unwrap().warnings,
            []
        );
    }

    #[test]
    fn replica_probe_requires_a_clone_and_a_synchronous_database() {
        let probe = |keys: &str, target: &str| {
            probe_group("read", keys, &format!("port = 81\nreplica_of = \"{target}\""))
        };
        let clone = "[group.clones]";
        assert_eq!(parse_groups(&format!("{DATABASE}{}", probe(clone, "db"))).unwrap().warnings, []);
        assert_one_error(&format!("{DATABASE}{}", probe("", "db")), "add `[group.clones]`");
        assert_one_error(&format!("{DATABASE}{}", probe(clone, "dc")), "unknown group `dc`");
        assert_one_error(&probe(clone, "read"), "no resource of type `postgresql`");
        assert_one_error(
            &format!("{DATABASE}synchronous_replicas = 0\n{}", probe(clone, "db")),
            "ever current",
        );
    }

    #[test]
    fn probe_with_replicas_or_an_ephemeral_port_or_without_a_gate_causes_a_warning() {
        let warning = |groups: &str| parse_groups(groups).unwrap().warnings.remove(0).message;
        assert!(warning(&probe_group("a", "", "port = 40000")).contains("outgoing connection"));
        assert!(warning(&format!("{DATABASE}{PROBE}port = 81")).contains("[\"db:primary\"]"));
        assert!(
            warning(&probe_group("a", "", "port = 81\nexclusive = \"none\"")).contains("two nodes at once")
        );
    }

    #[test]
    fn daemon_port_and_older_protocol_are_refused() {
        let parsed = parse_groups(&probe_group("a", "possible_owners = [\"n1\"]", "port = 7400")).unwrap();
        let [n1, n2]: [NodeName; 2] = ["n1", "n2"].map(|name| name.parse().unwrap());
        assert_eq!(check_probe_ports(&parsed, &[(&n1, 7401), (&n2, 7400)]), []);
        let found = check_probe_ports(&parsed, &[(&n1, 7400)]);
        assert!(
            found[0].severity == Severity::Error && found[0].message.contains("daemon of n1"),
            "{found:?}"
        );
        assert!(
            crate::check_protocol(&parsed, 2)[0].message.contains("`load-balancer-probe`, which requires")
        );
        assert_eq!(crate::check_protocol(&parsed, 3), []);
    }
}
