//! Tests that run a monitor in this process, with the test acting as its daemon.

mod calls;
mod client;
mod deadlines;
mod file_share;
mod health_check;
mod network_name;
mod ocf;
mod periodic_checks;
pub(crate) mod ports;
mod process;
mod scripted;
mod tables;
mod web_site;
