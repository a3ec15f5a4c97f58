//! A minimal standalone resource monitor. If an OCF agent invokes it under the name of a Pacemaker tool, it acts as
//! that tool; otherwise it serves the daemon on its standard input. The agent tests use it as the Pacemaker tools.

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let name = args.next().unwrap_or_default();
    monitor::shim::run(&name, args).unwrap_or_else(monitor::run)
}
