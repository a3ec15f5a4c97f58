//! Probing of the permitted backends, and the fallback if some are not permitted.

use crate::common::*;
use crate::roles::Helper;
use lease_gate::{BackendChoice, BackendKind, Gate};

#[test]
#[ignore = "cargo xtask test"]
fn opened_backend_matches_probe() {
    let Some(lab) = lab::or_skip("opened_backend_matches_probe", 1) else { return };
    let n1 = &lab.hosts()[0];
    let permits = n1.within(lease_gate::probe).expect("n1 is up");
    let opened = n1.within(|| Gate::open_or_adopt("n1", BackendChoice::Best, None)).expect("n1 is up");
    let expected = match (&permits.addresses, &permits.nftables) {
        (Ok(()), _) => Some(BackendKind::Bpf),
        (Err(_), Ok(())) => Some(BackendKind::Nftables),
        (Err(_), Err(_)) => None,
    };
    match opened {
        Ok((gate, _)) => {
            assert_eq!(Some(gate.kind()), expected);
            assert!(!gate.limitations().is_empty(), "every backend reports its limitations");
        }
        Err(error) => assert_eq!((expected, error.to_string().contains("not permitted")), (None, true)),
    }
    let tables = run_shell(n1, "nft list tables");
    assert!(!tables.contains("probe"), "the probe left a table behind: {tables}");
}

#[test]
#[ignore = "cargo xtask test"]
fn unprivileged_container_gets_nftables_and_reason_for_no_bpf() {
    let name = "unprivileged_container_gets_nftables_and_reason_for_no_bpf";
    let Some(lab) = lab::or_skip(name, 1) else { return };
    let n1 = &lab.hosts()[0];
    if !n1.command("unshare").args(["-Urn", "true"]).status().is_ok_and(|status| status.success()) {
        return lab::kernel_lacks(name, "user namespaces");
    }
    let probed = |before: &str| {
        Helper::start_with_prefix(n1, before, "probes", BackendChoice::Best).wait_for_line("PROBED")
    };
    let as_root = probed("exec");
    if as_root.matches("Ok(())").count() < 3 {
        return lab::skip(name, &as_root);
    }
    let inside = probed("exec unshare -Urn");
    assert!(
        inside.contains("addresses: Err(ProbeError { reason: \"this process is in a user namespace"),
        "{inside}"
    );
    assert!(inside.contains("nftables: Ok(())"), "{inside}");
    let without = probed("exec setpriv --bounding-set -net_admin,-sys_admin,-bpf");
    assert!(without.contains("lacks CAP_NET_ADMIN, CAP_BPF, CAP_SYS_ADMIN"), "{without}");
    assert!(!without.contains("Ok(())"), "{without}");
}
