//! The client of a resource monitor: starts the process, sends requests and detects its exit.
//!
//! A monitor runs third-party code, so it is not trusted:
//!
//! * Its frames are limited in size and treated as data. A malformed frame gets it killed.
//! * It is pinged periodically, and killed if it does not respond.
//! * If a call has no response shortly after its deadline, the client reports a timeout and kills the monitor.
//! * Its unsolicited events are held in a bounded queue, which keeps only the latest for each resource.
//! * Its output is logged with a rate limit.
//!
//! Every call gets a result, which is [`Failure::Crashed`](resource_api::Failure) if the monitor exits first. The exit
//! of a monitor does not affect its running resources.
//!
//! Restarting a monitor and restoring its resources is left to the caller: the daemon's supervisor or
//! `steadfast type test`.

mod calls;
mod event_queue;
pub mod fuzzing;
mod lifecycle;
mod monitor;
mod output;
mod program;

pub use event_queue::{EventReceiver, EventSender, MonitorEvent, event_channel};
pub use lifecycle::{MonitorExit, PluginLoadFailure};
pub use monitor::{Monitor, MonitorLostError, NoDescriptionError};
pub use program::{Program, StartError};
