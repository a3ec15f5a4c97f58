//! Renames of the workload's groups and resources.
//!
//! A new name is the example's name with the suffix `-rN`. The oracles remove the suffix, so they recognize a group
//! whether or not a node has applied the latest rename.

use std::fmt;

use crate::workload::Workload;

const SUFFIX: &str = "-r";

/// Follows the name of a group in the name of the replicas of its volume.
pub(crate) const VOLUME_SUFFIX: &str = ".volume";

/// The part of the workload that a step renames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rename {
    /// The group that has the virtual IP.
    Group,
    /// The group that has the data. Without replication, that is the same group.
    LeadingGroup,
    Resources,
    Everything,
}

/// The numbers of the steps that gave the current names; `None` for the names of the example.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Names {
    group: Option<u32>,
    leading_group: Option<u32>,
    resources: Option<u32>,
}

impl Names {
    #[must_use]
    pub(crate) fn renamed(self, rename: Rename, step: u32) -> Self {
        let step = Some(step);
        match rename {
            Rename::Group => Self { group: step, ..self },
            Rename::LeadingGroup => Self { leading_group: step, ..self },
            Rename::Resources => Self { resources: step, ..self },
            Rename::Everything => Self { group: step, leading_group: step, resources: step },
        }
    }

    /// Puts these names into the configuration of `workload`, including the references to its primary.
    pub(crate) fn apply_to(self, workload: &Workload, text: &str) -> String {
        let suffix = |step: Option<u32>| step.map(|step| format!("{SUFFIX}{step}")).unwrap_or_default();
        let group_suffix = |name: &str| {
            let served = self.group.filter(|_| name == workload.group);
            suffix(served.max(self.leading_group.filter(|_| name == workload.leading_group())))
        };
        let mut section = "";
        let lines = text.lines().map(|line| {
            if line.starts_with('[') {
                section = line;
            }
            let name = line.strip_prefix("name = ").and_then(|value| value.split(['"', '\'']).nth(1));
            match (section, name) {
                ("[[group]]", Some(name)) => format!("name = \"{name}{}\"\n", group_suffix(name)),
                ("[[group.resource]]", Some(name)) => {
                    format!("name = \"{name}{}\"\n", suffix(self.resources))
                }
                ("[[group.resource]]", None) if line.starts_with("depends_on = ") => {
                    let renamed = |name: &str| format!("{name}{}", suffix(self.resources));
                    let parts = line.split('"').enumerate();
                    let parts = parts
                        .map(|(index, part)| if index % 2 == 1 { renamed(part) } else { part.to_owned() });
                    parts.collect::<Vec<_>>().join("\"") + "\n"
                }
                _ => format!("{line}\n"),
            }
        });
        let leading = workload.leading_group();
        let primary = format!("\"{leading}{}:primary\"", group_suffix(leading));
        lines.collect::<String>().replace(&format!("\"{leading}:primary\""), &primary)
    }
}

/// The name in the example.
pub(crate) fn original(name: &str) -> String {
    if let Some(service) = name.strip_suffix(VOLUME_SUFFIX) {
        return original(service) + VOLUME_SUFFIX;
    }
    let renamed = name.rsplit_once(SUFFIX).filter(|(_, step)| step.parse::<u32>().is_ok());
    renamed.map_or(name, |(original, _)| original).to_owned()
}

impl fmt::Display for Rename {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Group => "the group with the virtual IP",
            Self::LeadingGroup => "the group with the service",
            Self::Resources => "the resources",
            Self::Everything => "the groups and their resources",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The quoted values of the lines that name or refer to something.
    fn names_in(workload: &str, names: Names) -> String {
        let workload = Workload::by_name(workload).unwrap();
        let text = names.apply_to(workload, &workload.example_configuration().unwrap());
        let keys = ["name =", "runs_with =", "start_after =", "depends_on ="];
        let lines = text.lines().filter(|line| keys.iter().any(|key| line.starts_with(key)));
        lines.map(|line| line.split('"').nth(1).unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn renames_accumulate_and_update_references() {
        let names = Names::default().renamed(Rename::LeadingGroup, 3);
        assert_eq!(
            names_in("postgresql", names),
            "shop db-r3 postgres db-address db-r3:primary db-r3:primary ip"
        );
        let names = names.renamed(Rename::Resources, 5).renamed(Rename::Group, 8);
        assert_eq!(
            names_in("drbd", names),
            "shop data-r3 drbd-r5 data-address-r8 data-r3:primary data-r3:primary disk-r5 ip-r5 records-r5"
        );
    }

    #[test]
    fn only_group_is_renamed_as_either_kind() {
        let names = Names::default().renamed(Rename::Group, 2);
        assert_eq!(names_in("process", names), "shop web-r2 ip app check app");
        assert_eq!(
            names_in("process", names.renamed(Rename::LeadingGroup, 4)),
            "shop web-r4 ip app check app"
        );
        assert_eq!(
            names_in("haproxy", names.renamed(Rename::Resources, 3)),
            "shop web-r2 ip-r3 proxy-r3 check-r3 proxy-r3"
        );
    }

    #[test]
    fn original_name_lacks_only_the_suffix() {
        assert_eq!(
            ["web-r12", "db-address-r3", "web", "db-replica", "db-r4.volume"].map(original),
            ["web", "db-address", "web", "db-replica", "db.volume"]
        );
    }
}
