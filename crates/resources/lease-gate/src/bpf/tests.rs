//! Tests that need crate internals: program names, leaked kernel objects, and interference by other programs.

use super::*;
use crate::{BackendChoice, Gate};
use std::collections::BTreeSet;
use std::os::fd::AsFd as _;
use std::time::Duration;

/// Creates a lab with one host. Skips the test if eBPF is not permitted.
fn bpf_lab(test: &str) -> Option<lab::Lab> {
    let lab = lab::or_skip(test, 1)?;
    match lab.hosts()[0].within(crate::probe).expect("n1 is up").addresses {
        Ok(()) => Some(lab),
        Err(refusal) => {
            lab::skip(test, &refusal.to_string());
            None
        }
    }
}

/// The names of this node's programs and maps that are loaded in the kernel.
fn loaded_objects(node: &str) -> BTreeSet<String> {
    let own = name_and_handle(node).0;
    syscall::all_names().unwrap().into_iter().filter(|name| name.starts_with(&own)).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn uninstall_frees_kernel_objects_after_crash() {
    let Some(lab) = bpf_lab("uninstall_frees_kernel_objects_after_crash") else { return };
    let n1 = &lab.hosts()[0];
    // Programs and maps are listed machine-wide, so the node name must be unique.
    let node = format!("leftovers-{}", std::process::id());
    for choice in [BackendChoice::Best, BackendChoice::BpfClsact] {
        let cgroup = "/sys/fs/cgroup/crashed";
        let open = || Gate::open_or_adopt(&node, choice, None).unwrap().0;
        let crashed = || {
            let mut gate = open();
            std::fs::create_dir_all(cgroup).unwrap();
            gate.set_cgroup_deadline(Path::new(cgroup), 0).unwrap();
            gate.close("10.99.0.100".parse().unwrap()).unwrap();
        };
        n1.within(crashed).unwrap();
        assert_eq!(
            loaded_objects(&node).len(),
            4,
            "expected the names of two programs, the address map and the cgroup gate"
        );
        n1.within(|| open().uninstall()).unwrap().unwrap();
        // A cgroup's gate is freed with the cgroup. Detached programs are freed once no packet is using them.
        n1.within(|| std::fs::remove_dir(cgroup)).unwrap().unwrap();
        lab::eventually("all objects are freed", Duration::from_secs(20), || {
            loaded_objects(&node).is_empty()
        });
    }
    n1.within(|| drop(Gate::open_or_adopt(&node, BackendChoice::Best, None).unwrap())).unwrap();
    assert!(!loaded_objects(&node).is_empty());
    drop(lab);
    lab::eventually("all objects are freed with the host", Duration::from_secs(20), || {
        loaded_objects(&node).is_empty()
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn detached_or_displaced_programs_are_reattached_first() {
    let Some(lab) = bpf_lab("detached_or_displaced_programs_are_reattached_first") else { return };
    lab.hosts()[0].within(check_repair_after_interference).unwrap();
}

fn check_repair_after_interference() {
    let mut gate = BpfGate::open_or_adopt("n1", false).unwrap();
    let programs = gate.interface_programs();
    let mut programs = programs.lock();
    let TcAttachment::Tcx = programs.attachment else {
        return lab::kernel_lacks("detached_or_displaced_programs_are_reattached_first", "tcx");
    };
    let eth0 = list_links(&mut programs.route)
        .unwrap()
        .into_iter()
        .find(|interface| interface.name == "eth0")
        .unwrap();
    let foreign = address_gate(Direction::Ingress, Framing::RawIp, gate.addresses.descriptor());
    let foreign = syscall::load_program(ProgramKind::SchedCls, &foreign, "stranger")
        .and_then(syscall::describe_program)
        .unwrap();
    let hook = syscall::Hook::TcxIngress;
    syscall::attach(eth0.index, hook, foreign.descriptor.as_fd(), syscall::AttachPosition::First).unwrap();
    let added: BTreeSet<_> = programs.attach_missing().unwrap().added.into_iter().collect();
    assert!(added.is_superset(&["eth0", "eth1", "lo"].map(str::to_owned).into()), "{added:?}");
    let ids = syscall::query_program_ids(eth0.index, hook).unwrap();
    assert_eq!((ids.len(), ids[1]), (2, foreign.id), "our program runs first");

    let ours = syscall::open_program(ids[0]).unwrap().unwrap();
    syscall::detach(eth0.index, hook, ours.descriptor.as_fd()).unwrap();
    assert_eq!(programs.attach_missing().unwrap().added, ["eth0"]);
    assert_eq!(syscall::query_program_ids(eth0.index, hook).unwrap(), ids);

    // A program attached before ours could accept packets without running ours.
    for _ in 0..3 {
        syscall::detach(eth0.index, hook, foreign.descriptor.as_fd()).unwrap();
        syscall::attach(eth0.index, hook, foreign.descriptor.as_fd(), syscall::AttachPosition::First)
            .unwrap();
        assert_eq!(programs.attach_missing().unwrap().added, ["eth0"]);
        let ids = syscall::query_program_ids(eth0.index, hook).unwrap();
        assert_eq!((ids.len(), ids[1]), (2, foreign.id), "our program runs first again and is attached once");
        assert_eq!(programs.attach_missing().unwrap(), Coverage::default());
    }
    let ids = syscall::query_program_ids(eth0.index, hook).unwrap();

    assert_eq!(ids.len(), 2);

    let cgroup = Path::new("/sys/fs/cgroup/mended");
    std::fs::create_dir_all(cgroup).unwrap();
    gate.set_cgroup_deadline(cgroup, 0).unwrap();
    let dir = std::fs::File::open(cgroup).unwrap();
    let target = std::os::fd::AsRawFd::as_raw_fd(&dir).cast_unsigned();
    let ids = syscall::query_program_ids(target, syscall::Hook::CgroupInetEgress).unwrap();
    let ours = syscall::open_program(ids[0]).unwrap().unwrap();
    syscall::detach(target, syscall::Hook::CgroupInetEgress, ours.descriptor.as_fd()).unwrap();
    assert_eq!(gate.repair_cgroups(), 1);
    assert_eq!(syscall::query_program_ids(target, syscall::Hook::CgroupInetEgress).unwrap(), ids);
    assert_eq!(gate.repair_cgroups(), 0);
}

#[test]
#[ignore = "cargo xtask test"]
fn full_map_reports_error() {
    let Some(lab) = bpf_lab("full_map_reports_error") else { return };
    let fill = || {
        let gate = BpfGate::open_or_adopt("n1", false).unwrap();
        let address = |number: u32| IpAddr::V4(number.into());
        let error = (0..).map(address).find_map(|address| gate.set_deadline(address, 0).err()).unwrap();
        assert!(matches!(error, GateError::Full { room: ADDRESSES_MAX, .. }), "{error}");
        gate.set_deadline(address(0), u64::MAX).expect("an existing entry can be renewed");
        gate.remove(address(1)).unwrap();
        gate.set_deadline(address(ADDRESSES_MAX), 0).expect("the map has a free entry again");
        assert_eq!(gate.entries().unwrap().len(), ADDRESSES_MAX as usize);
    };
    lab.hosts()[0].within(fill).unwrap();
}

#[test]
fn program_names_fit_kernel_limit_and_differ_by_node() {
    let names: Vec<_> = ["n1", "n2", "a-node.with.a.long.name"].map(|node| name_and_handle(node).0).into();
    for (index, name) in names.iter().enumerate() {
        assert!(program_name(name, Direction::Egress).len() < 16, "{name}");
        assert!(!names[index + 1..].contains(name));
    }
}

#[test]
fn map_keys_round_trip() {
    for address in ["10.0.0.1", "fd00::1"] {
        let address: IpAddr = address.parse().unwrap();
        assert_eq!(Ipv6Addr::from(map_key(address)).to_canonical(), address);
    }
}
