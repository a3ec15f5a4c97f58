//! Fence devices and fencing levels become the device files of each node.

use crate::{remarks, two_nodes};
use importer::Import;

/// Each file as its name and its lines, separated by spaces.
fn files(import: &Import) -> Vec<String> {
    let spec = import.spec.as_ref().unwrap();
    let listed: Vec<_> = spec.nodes.iter().flat_map(|node| &node.fence).map(ToString::to_string).collect();
    assert_eq!(listed, import.fence_files.iter().map(|file| file.path.clone()).collect::<Vec<_>>());
    let name = |path: &str| path.trim_start_matches("/etc/steadfast/").to_owned();
    import
        .fence_files
        .iter()
        .map(|file| format!("{} {}", name(&file.path), file.text.trim().replace('\n', " ")))
        .collect()
}

#[test]
fn controller_fences_only_its_own_node() {
    let import = two_nodes(
        "primitive bmc stonith:fence_redfish params ip=192.0.2.9 password=hunter2 pcmk_host_list=N2 pcmk_delay_max=9",
    );
    assert_eq!(files(&import), ["fence-n2 agent=fence_redfish ip=192.0.2.9 password=CHANGE-ME nodename=n2"]);
    assert!(import.file.contains("\n# agent=fence_redfish\n") && !import.file.contains("hunter2"));
    assert!(remarks(&import, "bmc").iter().any(|remark| remark.contains("`pcmk_delay_max`")));
    assert_eq!(import.losses().count(), 0);
}

#[test]
fn device_with_an_unknown_target_is_assigned_to_no_node() {
    for device in
        ["fence_ipmilan params ip=192.0.2.9", "fence_apc params plug=4", "fence_apc params pcmk_host_list=n7"]
    {
        let import = two_nodes(&format!("primitive off stonith:{device}"));
        assert_eq!((files(&import).len(), import.losses().count()), (0, 1), "{device}");
    }
}

#[test]
fn plugs_and_options_of_the_fencer_are_written_for_each_node() {
    let import = two_nodes(
        "primitive pdu stonith:fence_apc params pcmk_host_map=\"n1:3;n2:4,5\" pcmk_delay_base=\"n1:5s\" \
         pcmk_reboot_retries=3\nproperty stonith-action=off stonith-timeout=1min",
    );
    let rest = "pcmk_off_retries=2 pcmk_reboot_action=off";
    assert_eq!(
        files(&import),
        [
            format!("fence-n1 agent=fence_apc plug=3 nodename=n1 delay=5 pcmk_off_timeout=65 {rest}"),
            format!("fence-n2 agent=fence_apc plug=4,5 nodename=n2 pcmk_off_timeout=60 {rest}"),
        ]
    );
    let storage = two_nodes("primitive scsi stonith:fence_scsi params devices=/dev/sdb");
    assert_eq!(files(&storage)[1], "fence-n2 agent=fence_scsi devices=/dev/sdb plug=n2 nodename=n2 key=2");
}

#[test]
fn levels_become_files_and_an_incomplete_level_is_omitted() {
    let import = two_nodes(
        "primitive dump stonith:fence_kdump\nprimitive bmc stonith:fence_ipmilan params ip=a\n\
         primitive left stonith:fence_apc params plug=1\nprimitive right stonith:fence_apc params plug=2\n\
         fencing_topology n1: dump bmc left,right n2: left,gone",
    );
    assert_eq!(
        files(&import),
        [
            "fence-n1 agent=fence_ipmilan ip=a nodename=n1",
            "fence-n1.2 agent=fence_apc plug=1 nodename=n1 agent=fence_apc plug=2 nodename=n1"
        ]
    );
    assert!(remarks(&import, "fencing_topology")[0].contains("a level of n2 is omitted"));
}

#[test]
fn disabled_devices_are_omitted() {
    for rest in ["meta target-role=Stopped", "\nproperty stonith-enabled=false"] {
        let import = two_nodes(&format!("primitive off stonith:fence_virsh {rest}"));
        assert_eq!((files(&import).len(), import.losses().count()), (0, 0));
        assert!(remarks(&import, "off")[0].contains("disabled"));
    }
}
