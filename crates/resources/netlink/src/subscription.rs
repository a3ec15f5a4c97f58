//! Subscriptions to rtnetlink notifications. The caller polls the descriptor, so this crate needs no async runtime.

use crate::reply::{Reply, parse_datagram};
use crate::socket::{Protocol, open_descriptor};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SocketFlags};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// A non-blocking socket that becomes readable when a notification arrives.
///
/// Either call [`Subscription::drain`], or read the descriptor and call [`parse_notifications`]. A read fails with
/// `ENOBUFS` if notifications were lost.
#[derive(Debug)]
pub struct Subscription(OwnedFd);

impl Subscription {
    /// Subscribes to `groups`, a bit mask of the `RTMGRP_*` constants in [`crate::route`], in the network namespace of
    /// the calling thread.
    pub fn open(groups: u32) -> io::Result<Self> {
        open_descriptor(Protocol::Route, SocketFlags::NONBLOCK, groups).map(Self)
    }

    /// Discards all pending notifications, and returns whether there were any. An overflow counts as a notification.
    pub fn drain(&self) -> io::Result<bool> {
        let mut was_notified = false;
        loop {
            match rustix::net::recv(&self.0, &mut [0; 1][..], RecvFlags::empty()) {
                Ok(_) | Err(Errno::NOBUFS) => was_notified = true,
                Err(Errno::AGAIN) => return Ok(was_notified),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl AsFd for Subscription {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl From<Subscription> for OwnedFd {
    fn from(subscription: Subscription) -> Self {
        subscription.0
    }
}

/// Parses a datagram that was read from a subscription. Stops at the first truncated or malformed message.
pub fn parse_notifications(datagram: &[u8]) -> Vec<Reply> {
    parse_datagram(datagram).into_iter().map(|received| received.reply).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Message;
    use crate::route::RTM_GETLINK;
    use rustix::net::SendFlags;

    #[test]
    fn drain_discards_pending_messages_without_blocking() {
        // Without groups, the only messages are the responses to the requests below.
        let subscription = Subscription::open(0).unwrap();
        assert!(!subscription.drain().unwrap());
        let request = Message::new(RTM_GETLINK, 0, &[0; 16]).encode(1, 0).unwrap();
        for _ in 0..2 {
            rustix::net::send(&subscription, &request, SendFlags::empty()).unwrap();
        }
        assert!(subscription.drain().unwrap());
        assert!(!subscription.drain().unwrap());
    }
}
