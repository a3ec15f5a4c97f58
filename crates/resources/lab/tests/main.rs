//! All integration tests of `lab`, in one binary to save link and load time.

mod cleanup;
mod common;
mod hosts;
mod network;
mod own_kernel;
mod systemd;
