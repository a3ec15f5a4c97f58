//! Tests that run a monitor in this process, with the test acting as its daemon.

mod calls;
mod client;
mod file_share;
mod health_check;
mod looks;
mod network_name;
mod ocf;
mod process;
mod scripted;
mod tables;
mod web_site;
