//! Helpers that check whether a datagram from one host reaches another.

#![allow(dead_code, reason = "each test file uses a part")]

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use lab::{Host, LabError};

/// Generous, because the machine may be heavily loaded.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout for one datagram. Delivery takes microseconds, and a late datagram only causes
/// a retry.
const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(50);

/// Returns whether a datagram sent from `from` arrives at `address` on `to`. No reply is sent, so
/// one-way cuts can be detected.
pub(crate) fn datagram_arrives(from: &Host, to: &Host, address: impl Into<IpAddr>) -> Result<bool, LabError> {
    let address = address.into();
    let receiver = to.within(|| UdpSocket::bind((address, 0)).expect("the address is the host's"))?;
    let target = receiver.local_addr().expect("bound");
    receiver.set_read_timeout(Some(DATAGRAM_TIMEOUT)).expect("not zero");
    let any: IpAddr = if target.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
    let sender = from.within(|| UdpSocket::bind((any, 0)).expect("any port"))?;
    match sender.send_to(b"hello", target) {
        Ok(_) => {}
        // An earlier address resolution failed, or the link is down.
        Err(error) if matches!(error.kind(), ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => {
            return Ok(false);
        }
        Err(error) => panic!("send to {target}: {error}"),
    }
    match receiver.recv_from(&mut [0; 16]) {
        Ok(_) => Ok(true),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Ok(false),
        Err(error) => panic!("receive on {target}: {error}"),
    }
}

/// Waits until datagrams arrive.
#[track_caller]
pub(crate) fn assert_reachable(from: &Host, to: &Host, address: impl Into<IpAddr> + Copy) {
    let what = format!("a datagram from {} to {} at {}", from.name(), to.name(), address.into());
    lab::eventually(&what, WAIT_TIMEOUT, || datagram_arrives(from, to, address).expect("both are up"));
}

/// Waits until three datagrams in a row do not arrive.
#[track_caller]
pub(crate) fn assert_unreachable(from: &Host, to: &Host, address: impl Into<IpAddr> + Copy) {
    let what = format!("silence from {} to {} at {}", from.name(), to.name(), address.into());
    lab::eventually(&what, WAIT_TIMEOUT, || {
        (0..3).all(|_| !datagram_arrives(from, to, address).expect("both are up"))
    });
}
