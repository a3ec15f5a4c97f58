//! The link of a virtual IP: its interface, its gateway, and the frames that query and announce addresses on it.
//!
//! The resource monitor uses it for the type `ip-address`, and the daemon for the groups that run without quorum.

pub mod frames;
pub mod gateway;
pub mod interfaces;
pub mod wire;
