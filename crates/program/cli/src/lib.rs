//! The command-line client, with one module per command.
//!
//! All cluster access goes through [`api::client`], over the local socket or TLS, so any other program can do
//! what this client does. With `--file`, it plans locally (`offline`) with the same planner that the nodes use.
//! `run`, `demo`, `drbd`, `monitor`, `gate-keeper` and `trace` are delegated to the caller of [`main`], because this crate
//! does not depend on the daemon, the lab, any resource type or the kernel interfaces.
//!
//! Data goes to standard output and messages go to standard error, all through one writer (`out`). An error states
//! what failed, why, and the next command (`failure`). There are five exit codes (`exit`). All global options,
//! environment variables and defaults are declared in `settings`.
//!
//! Start with `args` for the command tree, and `commands/status.rs` for a typical command.

mod args;
mod commands;
mod context;
mod encryption;
mod exit;
mod failure;
mod files;
pub mod fuzzing;
#[cfg(test)]
mod golden;
mod help;
mod invocation;
mod layout;
mod offline;
mod out;
mod paint;
mod prompt;
#[cfg(test)]
mod quoted_commands;
#[cfg(test)]
mod reference;
mod render;
mod settings;
mod table;

pub use commands::demo::DemoArgs;
pub use commands::drbd::DrbdHandler;
pub use commands::run::RunArgs;

use args::{Cli, Command};
use clap::FromArgMatches;
use context::Context;
use exit::Exit;
use failure::CliError;
use out::Out;
use std::path::Path;
use std::process::ExitCode;

/// Parses the program's arguments and runs the command.
///
/// The callbacks implement the commands that are not clients: `run` is the daemon, `witness` the witness, `demo`
/// the demo and `monitor` the resource monitor. `gate_keeper` holds the gate's table and takes a socket path, and
/// `trace` records the files that a process tree reads. `drbd` runs a handler of DRBD.
/// Each is called before any runtime or thread is started.
pub fn main(
    run: fn(RunArgs) -> ExitCode,
    witness: fn(RunArgs) -> ExitCode,
    demo: fn(DemoArgs) -> ExitCode,
    monitor: fn() -> ExitCode,
    gate_keeper: fn(&Path) -> ExitCode,
    trace: fn(u32) -> ExitCode,
    drbd: fn(DrbdHandler) -> ExitCode,
) -> ExitCode {
    let cli = match help::command().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => return args::print_usage(&error).into(),
    };
    let mut out = Out::from_stdio(cli.global.color);
    match cli.command {
        Command::Run => run(commands::run::daemon_args(&cli.global)),
        Command::Witness(args::WitnessCommand::Run) => witness(commands::run::witness_args(&cli.global)),
        Command::Demo(args) => demo(args),
        Command::Monitor => monitor(),
        Command::Drbd(handler) => drbd(handler),
        Command::GateKeeper(args) => gate_keeper(&args.socket),
        Command::Trace(args) => trace(args.process),
        Command::Guard(commands::guard::Command::Hook { caller }) => {
            commands::guard::hook(caller, &cli.global)
        }
        command => {
            let done = run_client_command(command, &mut Context::new(&mut out, &cli.global));
            done.unwrap_or_else(|failure| out.report_error(&failure)).into()
        }
    }
}

/// Runs a client command on a single-threaded runtime, which is enough for its requests and starts quickly.
fn run_client_command(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .enable_time()
        .build()
        .map_err(|error| CliError::new("cannot start the async runtime").because(error))?;
    runtime.block_on(commands::dispatch(command, context))
}
