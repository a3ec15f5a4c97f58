//! Tests that need crate internals: program names, leaked kernel objects, and interference by other programs.

use super::*;
use crate::{Choice, Gate};
use std::collections::BTreeSet;
use std::os::fd::AsFd as _;
use std::time::Duration;

/// Creates a lab with one host. Skips the test if eBPF is not permitted.
fn host(test: &str) -> Option<lab::Lab> {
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
fn left(node: &str) -> BTreeSet<String> {
    let own = name_of(node).0;
    call::all_names().unwrap().into_iter().filter(|name| name.starts_with(&own)).collect()
}

#[test]
fn what_is_taken_away_is_gone_also_after_a_crash() {
    let Some(lab) = host("what_is_taken_away_is_gone_also_after_a_crash") else { return };
    let n1 = &lab.hosts()[0];
    // Programs and maps are listed machine-wide, so the node name must be unique.
    let node = format!("leftovers-{}", std::process::id());
    for choice in [Choice::Best, Choice::BpfByTrafficControl] {
        let cgroup = "/sys/fs/cgroup/crashed";
        let open = || Gate::open_or_adopt(&node, choice, None).unwrap().0;
        let crashed = || {
            let mut gate = open();
            std::fs::create_dir_all(cgroup).unwrap();
            gate.set_cgroup(Path::new(cgroup), 0).unwrap();
            gate.close("10.99.0.100".parse().unwrap()).unwrap();
        };
        n1.within(crashed).unwrap();
        assert_eq!(left(&node).len(), 4, "expected the names of two programs, the address map and the cgroup gate");
        n1.within(|| open().dismantle()).unwrap().unwrap();
        // A cgroup's gate is freed with the cgroup. Detached programs are freed once no packet is using them.
        n1.within(|| std::fs::remove_dir(cgroup)).unwrap().unwrap();
        lab::eventually("all objects are freed", Duration::from_secs(20), || left(&node).is_empty());
    }
    n1.within(|| drop(Gate::open_or_adopt(&node, Choice::Best, None).unwrap())).unwrap();
    assert!(!left(&node).is_empty());
    drop(lab);
    lab::eventually("all objects are freed with the host", Duration::from_secs(20), || left(&node).is_empty());
}

#[test]
fn what_strangers_take_away_is_put_back_and_ours_is_first() {
    let Some(lab) = host("what_strangers_take_away_is_put_back_and_ours_is_first") else { return };
    lab.hosts()[0].within(strangers).unwrap();
}

fn strangers() {
    let mut gate = BpfGate::open_or_adopt("n1", false).unwrap();
    let programs = gate.borders();
    let mut programs = programs.lock().unwrap();
    let Border::Tcx = programs.border else {
        return lab::kernel_lacks("what_strangers_take_away_is_put_back_and_ours_is_first", "tcx");
    };
    let eth0 =
        interfaces::all(&mut programs.route).unwrap().into_iter().find(|interface| interface.name == "eth0").unwrap();
    let foreign = address_gate(Direction::In, Framing::Bare, gate.addresses.descriptor());
    let foreign = call::load(ProgramKind::Interface, &foreign, "stranger").and_then(call::described).unwrap();
    let hook = call::Hook::InterfaceIn;
    call::attach(eth0.index, hook, foreign.descriptor.as_fd(), call::Beside::First).unwrap();
    let added: BTreeSet<_> = programs.cover().unwrap().added.into_iter().collect();
    assert!(added.is_superset(&["eth0", "eth1", "lo"].map(str::to_owned).into()), "{added:?}");
    let ids = call::query(eth0.index, hook).unwrap();
    assert_eq!((ids.len(), ids[1]), (2, foreign.id), "our program runs first");

    let ours = call::program(ids[0]).unwrap().unwrap();
    call::detach(eth0.index, hook, ours.descriptor.as_fd()).unwrap();
    assert_eq!(programs.cover().unwrap().added, ["eth0"]);
    assert_eq!(call::query(eth0.index, hook).unwrap(), ids);

    // A program attached before ours could accept packets without running ours.
    for _ in 0..3 {
        call::detach(eth0.index, hook, foreign.descriptor.as_fd()).unwrap();
        call::attach(eth0.index, hook, foreign.descriptor.as_fd(), call::Beside::First).unwrap();
        assert_eq!(programs.cover().unwrap().added, ["eth0"]);
        let ids = call::query(eth0.index, hook).unwrap();
        assert_eq!((ids.len(), ids[1]), (2, foreign.id), "our program runs first again and is attached once");
        assert_eq!(programs.cover().unwrap(), Coverage::default());
    }
    let ids = call::query(eth0.index, hook).unwrap();

    assert_eq!(ids.len(), 2);

    let cgroup = Path::new("/sys/fs/cgroup/mended");
    std::fs::create_dir_all(cgroup).unwrap();
    gate.set_cgroup(cgroup, 0).unwrap();
    let dir = std::fs::File::open(cgroup).unwrap();
    let target = std::os::fd::AsRawFd::as_raw_fd(&dir).cast_unsigned();
    let ids = call::query(target, call::Hook::CgroupOut).unwrap();
    let ours = call::program(ids[0]).unwrap().unwrap();
    call::detach(target, call::Hook::CgroupOut, ours.descriptor.as_fd()).unwrap();
    assert_eq!(gate.mend_cgroups(), 1);
    assert_eq!(call::query(target, call::Hook::CgroupOut).unwrap(), ids);
    assert_eq!(gate.mend_cgroups(), 0);
}

#[test]
fn a_gate_that_is_full_says_so() {
    let Some(lab) = host("a_gate_that_is_full_says_so") else { return };
    let fill = || {
        let gate = BpfGate::open_or_adopt("n1", false).unwrap();
        let address = |number: u32| IpAddr::V4(number.into());
        let error = (0..).map(address).find_map(|address| gate.set(address, 0).err()).unwrap();
        assert!(matches!(error, GateError::Full { room: ROOM, .. }), "{error}");
        gate.set(address(0), u64::MAX).expect("an existing entry can be renewed");
        gate.remove(address(1)).unwrap();
        gate.set(address(ROOM), 0).expect("the map has a free entry again");
        assert_eq!(gate.standing().unwrap().len(), ROOM as usize);
    };
    lab.hosts()[0].within(fill).unwrap();
}

#[test]
fn names_fit_the_kernel_and_tell_nodes_apart() {
    let names: Vec<_> = ["n1", "n2", "a-node.with.a.long.name"].map(|node| name_of(node).0).into();
    for (index, name) in names.iter().enumerate() {
        assert!(program_name(name, Direction::Out).len() < 16, "{name}");
        assert!(!names[index + 1..].contains(name));
    }
}

#[test]
fn addresses_are_keys_and_back() {
    for address in ["10.0.0.1", "fd00::1"] {
        let address: IpAddr = address.parse().unwrap();
        assert_eq!(Ipv6Addr::from(key(address)).to_canonical(), address);
    }
}
