//! Warns of services without a health check.

use crate::{Diagnostic, Parsed, ResourceFinding, Severity, locate_findings};
use model::desired::ClusterSpec;
use resource_api::ResourceId;

/// The warning names at most this many services.
const NAMED_MAX: usize = 3;

/// Returns one warning for all services whose hang nothing would detect. Some programs cannot be checked, so groups
/// whose resources are the same in `before` are not mentioned again.
pub fn check_unchecked_services(parsed: &Parsed, before: &ClusterSpec) -> Vec<Diagnostic> {
    let changed = parsed.spec.groups.iter().filter(|group| {
        before.group(&group.name).is_none_or(|known| {
            let mut pairs = group.resources.iter().zip(&known.resources);
            known.resources.len() != group.resources.len()
                || pairs.any(|(new, old)| !new.runs_like(old) || new.depends_on != old.depends_on)
        })
    });
    let services = changed.flat_map(|group| {
        let services = group.unchecked_services();
        services.map(|service| ResourceId { group: group.name.clone(), resource: service.name.clone() })
    });
    let services: Vec<ResourceId> = services.collect();
    let Some(first) = services.first() else { return Vec::new() };
    let mut names: Vec<String> = services.iter().take(NAMED_MAX).map(|id| format!("`{id}`")).collect();
    names.extend((services.len() > NAMED_MAX).then(|| format!("and {} more", services.len() - NAMED_MAX)));
    let message = format!(
        "no health check detects a hang of {}; add a `health-check` resource with `depends_on = [\"{}\"]`",
        names.join(", "),
        first.resource
    );
    let finding = ResourceFinding { id: first.clone(), severity: Severity::Warning, message };
    locate_findings(&parsed.text, vec![finding])
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::Exclusive;

    const CHECK: &str = "type = 'health-check'\nurl = 'http://127.0.0.1/'";

    fn parse_group(resources: &[&str]) -> Parsed {
        let section = |(index, keys)| format!("[[group.resource]]\nname = 'r{index}'\n{keys}\n");
        let sections: String = resources.iter().enumerate().map(section).collect();
        crate::parse(&format!("[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n{sections}")).unwrap()
    }

    fn warnings(resources: &[&str]) -> Vec<String> {
        let found = check_unchecked_services(&parse_group(resources), &ClusterSpec::default());
        found.into_iter().map(|warning| warning.message).collect()
    }

    #[test]
    fn service_without_a_check_is_mentioned_when_its_group_changes() {
        let container = "type = 'container'\nimage = 'localhost/app:1'";
        for service in ["type = 'systemd:haproxy'", "type = 'process'\ncommand = ['/bin/app']", container] {
            assert!(warnings(&[service])[0].contains("a hang of `web/r0`;"), "{service}");
            assert_eq!(warnings(&[service, CHECK]).len(), 1, "the check does not name the service");
            assert_eq!(warnings(&[service, &format!("{CHECK}\ndepends_on = ['r0']")]), [""; 0]);
            let parsed = parse_group(&[service]);
            assert_eq!(check_unchecked_services(&parsed, &parsed.spec), []);
        }
        for other in [
            "type = 'ocf:heartbeat:nginx'",
            "type = 'systemd:backup.timer'",
            "type = 'systemd:haproxy'\nunmanaged = true",
            "type = 'web-site'\nroot = '/srv'\nlisten = '0.0.0.0:80'",
            &format!("{container}\nhealth_command = ['/bin/true']"),
        ] {
            assert_eq!(warnings(&[other]), [""; 0], "{other}");
        }
    }

    #[test]
    fn network_checks_and_names_are_not_exclusive_since_protocol_4() {
        let name = "type = 'network-name'\nhost_name = 'a.example.org'\naddress = '10.0.0.9'\n\
                    server = '10.0.0.53:53'\nkey_file = '/etc/key'";
        for (keys, expected) in [
            (CHECK, Exclusive::None),
            ("type = 'health-check'\ntcp = '127.0.0.1:80'", Exclusive::None),
            (name, Exclusive::None),
            ("type = 'health-check'\ncommand = ['/bin/true']", Exclusive::Process),
            (&format!("{CHECK}\nexclusive = 'process'"), Exclusive::Process),
        ] {
            let spec = parse_group(&[keys, "type = 'ip-address'\naddress = '10.0.0.9/24'"]).spec;
            let exclusive = |version| spec.clone().for_protocol(version).groups[0].resources[0].exclusive;
            assert_eq!((exclusive(3), exclusive(4)), (Exclusive::Process, expected), "{keys}");
        }
    }
}
