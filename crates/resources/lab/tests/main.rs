//! All integration tests of `lab`, in one binary: each more would be linked and loaded by itself.

mod cleanup;
mod common;
mod hosts;
mod network;
mod systemd;
