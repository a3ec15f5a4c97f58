//! A synchronous netlink client: messages, requests, dumps, batches and subscriptions.
//!
//! Routing, traffic control, nftables and socket diagnostics share one format: a netlink header, a fixed
//! family-specific header, and a list of attributes, which may be nested. The kernel processes a request during the
//! system call that sends it, so the response is available as soon as that call returns.
//!
//! | File | Contents |
//! |---|---|
//! | `message.rs` | Encoding of messages and attributes |
//! | `reply.rs` | Parsing of datagrams and attributes |
//! | `socket.rs` | Requests, dumps and batches |
//! | `subscription.rs` | Multicast notifications |
//! | `route.rs` | The interface and address messages of rtnetlink |
//!
//! **Real-time callers.** The lease gate renews deadlines through this crate. It therefore has no threads, locks or
//! global state, and sends only the messages that the caller passes. In particular, opening a socket does not take the
//! kernel's RTNL lock. Whether a request waits for that lock depends on its protocol (see [`Protocol`]).
//!
//! No netlink library is used: the available crates bring hundreds of types and a background task for a format that
//! is stable and small.

mod message;
mod reply;
pub mod route;
mod socket;
mod subscription;

pub use message::{AttributeList, Message, NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
pub use reply::{Reply, attributes, read_string, read_u16, read_u32};
pub use socket::{Protocol, RECEIVE_BUFFER_BYTES, Socket};
pub use subscription::{Subscription, parse_notifications};
