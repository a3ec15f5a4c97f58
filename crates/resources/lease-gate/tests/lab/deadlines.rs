//! A gate is open until its deadline and closed afterwards, even if the writer stalls.

use crate::common::*;
use crate::roles::{Helper, Step};
use lease_gate::{BackendChoice, GateError};

#[test]
#[ignore = "cargo xtask test"]
fn packets_pass_only_until_deadline() {
    // The cases run in parallel on separate hosts, because they mostly wait.
    std::thread::scope(|scope| {
        for choice in CHOICES {
            scope.spawn(move || check_deadline(choice));
        }
    });
}

fn check_deadline(choice: BackendChoice) {
    let Some(lab) = two_host_lab("packets_pass_only_until_deadline", choice) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, choice);
    let ungated = host_addresses(n1).map(|own| EchoServer::start(n1, own));
    let gated = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
    for echo in &gated {
        echo.assert_reachable(n2, "before it is gated");
        gate.close(echo.address.ip()).expect("closed");
        echo.assert_unreachable(n2, "while closed");
    }
    for round in ["first", "second"] {
        let deadline = deadline_after(LEASE);
        for echo in &gated {
            gate.close(echo.address.ip()).expect("closed");
            gate.set_deadline(echo.address.ip(), deadline).expect("set");
        }
        for (echo, responses) in gated.iter().zip(poll_past_deadline(n2, &gated, deadline)) {
            assert!(responses > 0, "{choice:?}: {} was never open ({round} time)", echo.address);
        }
        ungated.iter().for_each(|ungated| ungated.assert_reachable(n2, "which is not gated"));
    }
    for echo in &gated {
        gate.remove(echo.address.ip()).expect("removed");
        echo.assert_reachable(n2, "after its gate was removed");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn renewed_address_stays_open() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("renewed_address_stays_open", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        let gated = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
        let first = deadline_after(LEASE);
        while lease_gate::boot_now_ns() < first {
            let next = deadline_after(LEASE);
            for echo in &gated {
                gate.set_deadline(echo.address.ip(), next).expect("renewed");
                echo.assert_reachable(n2, "while it is renewed");
            }
        }
        for echo in &gated {
            gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("renewed");
            echo.assert_reachable(n2, "when its first deadline has passed");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn late_write_does_not_open_gate() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("late_write_does_not_open_gate", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            let deadline = deadline_after(std::time::Duration::from_millis(1));
            wait_past(deadline);
            gate.set_deadline(echo.address.ip(), deadline).expect("written");
            echo.assert_unreachable(n2, "after a late write");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn late_nftables_renewal_is_rejected() {
    let name = "late_nftables_renewal_is_rejected";
    let Some(lab) = two_host_lab(name, BackendChoice::Nftables) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Nftables);
    for own in ADDRESSES {
        let echo = EchoServer::start(n1, address(own));
        let deadline = deadline_after(LEASE);
        gate.set_deadline(echo.address.ip(), deadline).expect("opened");
        echo.assert_reachable(n2, "while open");
        wait_past(deadline + 200_000_000);
        let error = gate
            .set_deadline(echo.address.ip(), deadline_after(LONG_LEASE))
            .expect_err("the element has expired");
        assert!(matches!(error, GateError::Expired { .. }), "{error}");
        echo.assert_unreachable(n2, "after a refused renewal");
        gate.close(echo.address.ip()).expect("closed");
        gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("reopened");
        echo.assert_reachable(n2, "after it was reopened");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn writer_stalled_past_deadline_does_not_open_gate() {
    let name = "writer_stalled_past_deadline_does_not_open_gate";
    for choice in CHOICES {
        // The cases run in parallel on separate hosts, because they mostly wait.
        std::thread::scope(|scope| {
            for step in Step::ALL {
                scope.spawn(move || check_stalled_writer(name, choice, step));
            }
        });
    }
}

fn check_stalled_writer(name: &str, choice: BackendChoice, step: Step) {
    let Some(lab) = two_host_lab(name, choice) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    // Close the addresses first, so that those which the writer does not reach are gated too.
    let mut gate = open_gate(n1, choice);
    let echoes = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
    for echo in &echoes {
        gate.close(echo.address.ip()).expect("closed");
    }
    drop(gate);

    let mut writer = Helper::start_writer(n1, choice, step);
    let deadline = writer.stop_at_step();
    if step.is_open() {
        for echo in &echoes {
            echo.assert_reachable(n2, &format!("while the writer is stalled at {step:?} ({choice:?})"));
        }
    }
    wait_past(deadline + u64::try_from(EPSILON.as_nanos()).expect("fits in a u64"));
    for echo in &echoes {
        echo.assert_unreachable(
            n2,
            &format!("past its deadline, the writer stopped at {step:?} ({choice:?})"),
        );
    }
    writer.resume_and_wait();
    for echo in &echoes {
        echo.assert_unreachable(n2, &format!("after the writer resumed from {step:?} ({choice:?})"));
    }
}
