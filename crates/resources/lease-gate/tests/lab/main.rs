//! Tests of the gate in the real kernel, on hosts made of namespaces. `n1` has the virtual IPs and the gate, and `n2`
//! is a client on its networks.
//!
//! Each guarantee is tested with every backend, for IPv4 and IPv6. The timing is generous: a packet that passes a
//! second after the deadline is a failure, but the exact time of the last packet is not checked.

mod adoption;
mod common;
mod deadlines;
mod lifetimes;
mod machine;
mod neighbours;
mod orphans;
mod others;
mod paths;
mod processes;
mod roles;
mod rules;
mod sessions;
mod tunnels;
mod watchdog;
