//! Tests that modify the table directly, which only its owner can do.

use super::*;
use crate::interfaces;

fn cover(gate: &mut NftGate) -> Coverage {
    let interfaces = interfaces::all(&mut Netlink::open(None).unwrap()).unwrap();
    gate.cover(interfaces).unwrap()
}

/// Runs `work` on a dedicated lab host. Skips the test if nftables is not permitted.
fn on_a_host(test: &str, work: fn()) {
    let Some(lab) = lab::or_skip(test, 1) else { return };
    let n1 = &lab.hosts()[0];
    if let Err(refusal) = n1.within(crate::probe).expect("n1 is up").nftables {
        return lab::skip(test, &refusal.to_string());
    }
    n1.within(work).unwrap();
}

#[test]
fn a_table_that_is_gone_is_put_back_with_everything_closed() {
    on_a_host("a_table_that_is_gone_is_put_back_with_everything_closed", || {
        let mut gate = NftGate::open_or_adopt("n1", None).unwrap();
        assert_eq!(cover(&mut gate).uncovered, []);
        let addresses = ["10.99.0.100", "fd99::100"].map(|text| text.parse::<IpAddr>().unwrap());
        gate.set(addresses[0], u64::MAX / 2).unwrap();
        gate.set(addresses[1], 0).unwrap();
        gate.transact(vec![gate.table.delete()]).unwrap();

        let added: BTreeSet<_> = cover(&mut gate).added.into_iter().collect();
        assert!(added.is_superset(&["eth0", "eth1", "lo"].map(str::to_owned).into()), "{added:?}");
        let closed = addresses.map(|address| Standing { address, deadline_boot_ns: 0 });
        assert_eq!(gate.standing().unwrap(), closed);
        assert_eq!(cover(&mut gate), Coverage::default(), "nothing is missing");
        gate.set(addresses[0], u64::MAX / 2).unwrap();
        assert!(gate.standing().unwrap()[0].deadline_boot_ns > 0, "the address can be opened again");
    });
}

#[test]
fn a_chain_that_is_not_at_the_interface_of_its_name_is_made_anew() {
    on_a_host("a_chain_that_is_not_at_the_interface_of_its_name_is_made_anew", || {
        let mut gate = NftGate::open_or_adopt("n1", None).unwrap();
        assert_eq!(cover(&mut gate).uncovered, []);
        let expected = gate.chains().unwrap();
        // Reproduce the state that Linux 6.12 leaves when an interface is removed and another one takes its name.
        let [chain, _] = gate.table.chains_at("eth1");
        let hook = crate::netlink::List::default().with_number(1, 0).with_number(2, 0).with_text(3, "eth0");
        let of_table = |verb| {
            words::message(verb, crate::netlink::CREATE).with_text(1, gate.table.name()).with_text(3, &chain)
        };
        let moved = of_table(words::Verb::NewChain).with_list(4, &hook).with_text(7, "filter");
        let messages = vec![of_table(words::Verb::DeleteChain), moved];
        gate.transact(messages).unwrap();
        assert_ne!(gate.chains().unwrap(), expected);
        assert_eq!(cover(&mut gate).added, ["eth1"]);
        assert_eq!(gate.chains().unwrap(), expected);
        assert_eq!(cover(&mut gate), Coverage::default(), "nothing is missing");
    });
}

/// A lease that expires during the test.
const LEASE_MS: u64 = 100;
/// Longer than any test.
const LONG_MS: u64 = 600_000;

#[test]
fn a_table_whose_owner_is_just_ending_is_waited_for_and_one_that_is_owned_is_refused() {
    on_a_host("a_table_whose_owner_is_just_ending_is_waited_for_and_one_that_is_owned_is_refused", || {
        let first = NftGate::open_or_adopt("n1", None).unwrap();
        if !first.is_owned() {
            // Before Linux 6.9, the table has no owner.
            return;
        }
        let refused = NftGate::open_or_adopt("n1", None).unwrap_err();
        assert!(refused.to_string().contains("belongs to another process"), "{refused}");
        let owner_exit = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(100));
            drop(first);
        });
        NftGate::open_or_adopt("n1", None).unwrap();
        owner_exit.join().unwrap();
    });
}

#[test]
fn an_opening_that_stands_still_after_its_announcement_opens_nothing() {
    on_a_host("an_opening_that_stands_still_after_its_announcement_opens_nothing", || {
        let mut gate = NftGate::open_or_adopt("n1", None).unwrap();
        for address in ["10.99.0.100", "fd99::100"].map(|text| text.parse::<IpAddr>().unwrap()) {
            gate.set(address, 0).unwrap();
            let is_open = |gate: &mut NftGate| {
                let entries = gate.standing().unwrap();
                entries.iter().any(|entry| entry.address == address && entry.deadline_boot_ns > 0)
            };
            let refused = |result| matches!(result, Err(GateError::Expired { .. }));

            gate.announce(address, LEASE_MS).unwrap();
            assert!(!is_open(&mut gate), "an announcement opens nothing");
            // The writer stalls here, after it has read the clock.
            std::thread::sleep(std::time::Duration::from_millis(2 * LEASE_MS));
            assert!(refused(gate.open_announced(address, LEASE_MS)), "the announcement has expired");
            assert!(!is_open(&mut gate));
            assert!(refused(gate.open_announced(address, LEASE_MS)), "nothing is announced");
            gate.announce(address, LEASE_MS).unwrap();
            assert!(refused(gate.open_announced(address, 0)), "the grant has expired");

            gate.announce(address, LONG_MS).unwrap();
            gate.open_announced(address, LONG_MS).unwrap();
            assert!(is_open(&mut gate));
            assert!(refused(gate.open_announced(address, LONG_MS)), "an announcement can be used only once");
            gate.set(address, 0).unwrap();
            assert!(!is_open(&mut gate));
            gate.set(address, u64::MAX / 2).unwrap();
            assert!(is_open(&mut gate), "the address is opened again");
        }
    });
}
