//! Address lifetimes: the kernel removes an address that is not renewed.

use crate::common::*;
use lease_gate::{BackendChoice, set_lifetime};
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

#[test]
#[ignore = "cargo xtask test"]
fn address_expires_unless_lifetime_is_renewed() {
    let Some(lab) = two_host_lab("address_expires_unless_lifetime_is_renewed", BackendChoice::Best) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    let show_address = |own: &str| run_shell(n1, &format!("ip addr show dev eth0 to {own}"));
    let set = |own: &str, lifetime| n1.within(|| set_lifetime(address(own), lifetime)).expect("n1 is up");
    for own in ADDRESSES {
        assert!(show_address(own).contains("valid_lft forever"));
        assert_eq!(set(own, Duration::from_millis(1)).expect("set"), 1);
        assert_eq!(set(own, LONG_LEASE).expect("renewed"), 1);
        let listing = show_address(own);
        assert!(listing.contains("valid_lft 601sec") || listing.contains("valid_lft 600sec"), "{listing}");
        assert_eq!(set(own, Duration::from_millis(1500)).expect("set"), 1);
        lab::eventually("the address expires", WAIT_TIMEOUT, || show_address(own).is_empty());
        assert_eq!(set(own, LONG_LEASE).expect("no error"), 0, "the address is on no interface");
    }
    for (own, expected) in
        host_addresses(n1).map(|own| own.to_string()).into_iter().zip(["forever", "forever"])
    {
        assert!(show_address(&own).contains(expected), "the host address {own} must be unchanged");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn node_route_and_source_address_are_unchanged() {
    let name = "node_route_and_source_address_are_unchanged";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let n1 = &lab.hosts()[0];
    let own = host_addresses(n1)[1];
    let set = |lifetime| {
        n1.within(|| set_lifetime(address(ADDRESSES[1]), lifetime)).expect("n1 is up").expect("set");
    };
    let check = |when: &str| {
        let route = run_shell(n1, "ip -6 route get fd99::7");
        assert!(route.contains(&format!("src {own} ")) && !route.contains("expires"), "{when}: {route}");
        let routes = run_shell(n1, "ip -6 route show fd99::/64");
        assert!(routes.contains("dev eth0") && !routes.contains("expires"), "{when}: {routes}");
    };
    set(LONG_LEASE);
    check("after the first renewal");
    set(Duration::from_millis(1));
    check("after the second renewal");
    lab::eventually("the address expires", WAIT_TIMEOUT, || {
        run_shell(n1, "ip addr show dev eth0 to fd99::100").is_empty()
    });
    check("after the address expired");
}

#[test]
#[ignore = "cargo xtask test"]
fn renewals_cause_few_address_notifications() {
    let name = "renewals_cause_few_address_notifications";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let n1 = &lab.hosts()[0];
    let mut monitor =
        n1.command("ip").args(["monitor", "address"]).stdout(Stdio::piped()).spawn().expect("ip");
    let mut output = BufReader::new(monitor.stdout.take().expect("a pipe")).lines();
    let mut next = || output.next().expect("`ip monitor` is running").expect("text");
    // Change a marker address until `ip monitor` reports it, which proves that it has subscribed.
    let marker = n1
        .command("sh")
        .args([
            "-c",
            "while ip addr add 10.99.0.77/32 dev lo && ip addr del 10.99.0.77/32 dev lo; do sleep 0.1; done",
        ])
        .stdout(Stdio::null())
        .spawn();
    let mut marker = marker.expect("sh");
    while !next().contains("10.99.0.77") {}
    marker.kill().expect("ended");
    marker.wait().expect("ended");
    for own in ADDRESSES {
        for _ in 0..20 {
            let set = n1.within(|| set_lifetime(address(own), LONG_LEASE)).expect("n1 is up");
            assert_eq!(set.expect("set"), 1);
        }
    }
    run_shell(n1, "ip addr add 10.99.0.78 dev lo");
    let mut events = Vec::new();
    while !events.last().is_some_and(|line: &String| line.contains("10.99.0.78")) {
        events.push(next());
    }
    monitor.kill().expect("ended");
    monitor.wait().expect("ended");
    for own in ADDRESSES {
        let changes = events.iter().filter(|line| line.contains(&format!("{own}/"))).count();
        assert!((1..=3).contains(&changes), "{changes} changes of {own} in twenty renewals");
    }
}
