//! Communication between nodes.
//!
//! * [`network`]: streams and datagrams, through the kernel or in memory.
//! * [`tls`]: certificates, the cluster CA and encrypted connections.
//! * [`MemberDirectory`]: the members, with their addresses and certificates.
//! * [`admission`]: the client side of a join request.
//! * [`Links`]: requests to members, with failover between networks.
//! * [`peer_endpoints`]: the peer requests for membership and consensus.
//!
//! Authorization is left to the daemon's routes.

pub mod admission;
pub mod links;
pub mod member_directory;
pub mod network;
pub mod peer_endpoints;
pub mod tls;

pub use links::{CallError, Links};
pub use member_directory::MemberDirectory;
