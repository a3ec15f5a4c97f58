//! The resource monitor: the process that starts, checks and stops resources.
//!
//! The daemon makes the decisions and never blocks on an agent; the monitor runs the operations and decides nothing.
//! They communicate over a socket pair, which is the monitor's standard input (crate `resource-api`).
//!
//! * `session` dispatches each message from `inbox` to its resource. Unsent messages wait in `outbox`,
//!   which keeps only the latest state change of each resource.
//! * `deadlines` is the dead man's switch: it stops groups whose lease has expired, even without a daemon.
//! * `resource` runs one resource: one call at a time, each with a deadline. While the resource is watched, it runs
//!   periodic health checks and waits for kernel notifications where they are available.
//! * `kind` defines the traits of a resource type; `types/` has one module for each type.
//! * [`shim`] is this program's behaviour when an OCF agent invokes it under the name of a Pacemaker tool.
//!
//! A monitor keeps no state across a restart. Its successor receives every resource again and probes it, so a type
//! must be able to find everything that it started from the instance alone.
//!
//! The monitor does not decide placement or restart policy, and does not communicate with other nodes.

mod deadlines;
mod degradation;
pub mod fuzzing;
mod inbox;
mod kind;
mod outbox;
mod resource;
mod session;
pub mod shim;
mod types;

#[cfg(test)]
mod tests;

#[cfg(test)]
use test_support::golden;

pub use session::serve;
pub use types::Registry;
pub use types::drbd::handlers as drbd_handlers;
pub use types::load_balancer_probe::responder::run_probe_responder_if_requested;

use std::os::fd::AsFd;
use std::process::ExitCode;
use tokio::net::UnixStream;

/// Serves the daemon on standard input until it disconnects or sends `Quit`.
pub fn run() -> ExitCode {
    run_with(Registry::for_this_machine)
}

/// Like [`run`], with the types of another registry.
pub fn run_with(registry: fn() -> Registry) -> ExitCode {
    let served = || -> std::io::Result<()> {
        let socket = std::os::unix::net::UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
        socket.set_nonblocking(true)?;
        // The daemon has already reported it if the kernel denies real-time priority. Agents and services run at normal
        // priority either way.
        let make_real_time = || drop(scheduling::make_real_time());
        make_real_time();
        scheduling::start_throttle()?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().on_thread_start(make_real_time).build()?;
        let served = runtime.block_on(async { serve(UnixStream::from_std(socket)?, registry()).await });
        // Do not wait for threads that may be blocked on a dead disk.
        runtime.shutdown_background();
        served
    };
    match served() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "the resource monitor is exiting: cannot communicate with the daemon");
            ExitCode::FAILURE
        }
    }
}
