//! The cluster configuration of a run: the workload's example, and what the test adds to it or changes.

use std::collections::BTreeSet;

use crate::condition::Edit;
use crate::error::Error;
use crate::names::Names;
use crate::topology::Gate;
use crate::workload::Workload;

/// Where the example plug-in is installed on the nodes.
pub(crate) const PLUGIN_LIBRARY: &str = "/usr/local/lib/example_plugin.so";

/// The group whose resource a plug-in host serves. No client uses it.
pub(crate) const PLUGIN_GROUP: &str = "flag";

/// The address of the group that runs without quorum. No client uses it.
pub(crate) const ARBITRATED_IP: std::net::Ipv4Addr = std::net::Ipv4Addr::new(10, 99, 0, 150);

#[derive(Debug, Default)]
pub(crate) struct Configuration {
    pub(crate) edits: BTreeSet<Edit>,
    pub(crate) names: Names,
    pub(crate) gate: Gate,
    pub(crate) has_plugin: bool,
    pub(crate) without_quorum: bool,
}

impl Configuration {
    pub(crate) fn text(&self, workload: &Workload) -> Result<String, Error> {
        let mut text = self.names.apply_to(workload, &workload.example_configuration()?);
        text.extend(self.edits.iter().map(|edit| edit_text(*edit)));
        if self.gate == Gate::Nftables {
            text = text.lines().map(without_exclusive_process).collect();
        }
        if self.has_plugin {
            text += &format!(
                "[[type]]\nname = 'flag-file'\nlibrary = '{PLUGIN_LIBRARY}'\n[[group]]\nname = '{PLUGIN_GROUP}'\n\
                 [[group.resource]]\nname = 'file'\ntype = 'flag-file'\nexclusive = 'none'\n\
                 [group.resource.parameters]\npath = '/run/chaos-flag'\n"
            );
        }
        if self.without_quorum {
            text += &format!(
                "[[group]]\nname = 'edge'\nwithout_quorum = 'run'\n\
                 [[group.resource]]\nname = 'edge-ip'\ntype = 'ip-address'\naddress = '{ARBITRATED_IP}/24'\n"
            );
        }
        Ok(text)
    }
}

/// nftables gates only addresses, so an exclusive process would prevent every takeover.
fn without_exclusive_process(line: &str) -> String {
    let is_process = line.starts_with("type = ") && (line.contains("process") || line.contains("systemd:"));
    format!("{line}\n{}", if is_process { "exclusive = 'none'\n" } else { "" })
}

fn edit_text(edit: Edit) -> &'static str {
    match edit {
        Edit::MissingDisk => {
            "[[group.resource]]\nname = 'missing'\ntype = 'physical-disk'\n\
             device = '/dev/disk/by-id/steadfast-chaos-missing'\nmount_point = '/srv/missing'\n"
        }
        Edit::FailingProcess => {
            "[[group.resource]]\nname = 'failing'\ntype = 'process'\ncommand = ['/bin/false']\n"
        }
        Edit::ExtraProcess => {
            "[[group.resource]]\nname = 'extra'\ntype = 'process'\ncommand = ['/bin/sleep', 'infinity']\n"
        }
        Edit::ExtraGroup => {
            "[[group]]\nname = 'batch'\n\
             [[group.resource]]\nname = 'job'\ntype = 'process'\ncommand = ['/bin/sleep', 'infinity']\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(configuration: &Configuration) -> String {
        configuration.text(Workload::by_name("haproxy").unwrap()).unwrap()
    }

    #[test]
    fn added_resources_go_into_the_served_group_and_not_into_an_added_one() {
        let edits = [Edit::ExtraGroup, Edit::MissingDisk].into();
        let text = text(&Configuration { edits, has_plugin: true, ..Configuration::default() });
        for group in ["'batch'", "'flag'"] {
            assert!(text.find("physical-disk").unwrap() < text.find(group).unwrap());
        }
    }

    #[test]
    fn with_nftables_only_the_address_is_exclusive() {
        let edits = [Edit::ExtraProcess].into();
        let text = text(&Configuration { edits, gate: Gate::Nftables, ..Configuration::default() });
        assert_eq!(text.matches("exclusive = 'none'").count(), 2, "{text}");
        assert!(text.contains("type = \"ip-address\"\naddress"), "{text}");
    }
}
