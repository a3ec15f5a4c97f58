//! The commands. Each module defines the arguments, the requests and the output of one command.

pub(crate) mod adopt;
pub(crate) mod apply;
pub(crate) mod attribute;
pub(crate) mod backup;
pub(crate) mod baseline;
pub(crate) mod bundle;
pub(crate) mod check;
pub(crate) mod cluster;
mod cluster_stop;
pub(crate) mod completion;
pub(crate) mod component;
pub(crate) mod config;
pub(crate) mod console;
pub(crate) mod credential;
pub(crate) mod demo;
pub(crate) mod doctor;
pub(crate) mod drbd;
pub(crate) mod drill;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod files;
mod follow;
pub(crate) mod group;
pub(crate) mod guard;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod init;
pub(crate) mod join;
pub(crate) mod logs;
pub(crate) mod maintenance;
pub(crate) mod man;
mod migrations;
pub(crate) mod node;
pub(crate) mod notify;
mod outage;
pub(crate) mod plan;
pub(crate) mod preview;
mod protocol_features;
pub(crate) mod quorum;
pub(crate) mod repair;
pub(crate) mod report;
pub(crate) mod resource;
pub(crate) mod restore;
pub(crate) mod rollout;
mod rotate_keys;
pub(crate) mod run;
pub(crate) mod secret;
pub(crate) mod session;
mod side_effects;
pub(crate) mod status;
pub(crate) mod token;
pub(crate) mod types;
mod update_os;
pub(crate) mod volume;
mod waiting;
mod watch;
mod working_dir;

use crate::args::Command;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::out::Out;
use crate::paint::sanitize;
use std::time::Duration;

/// Runs a parsed command.
pub(crate) async fn dispatch(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    side_effects::check_command(&command, context).await?;
    run_command(command, context).await
}

async fn run_command(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    match command {
        Command::Init(args) => init::run(args, context).await,
        Command::Join(args) => join::run(args, context).await,
        Command::Console(format) => console::run(format, context).await,
        Command::Token(command) => token::run(command, context).await,
        Command::Status(args) => status::run(args, context).await,
        Command::Apply(args) => apply::run(args, context).await,
        Command::Config(command) => config::run(command, context).await,
        Command::Export => export::run(context).await,
        Command::Cluster(command) => cluster::run(command, context).await,
        Command::Quorum(command) => quorum::run(command, context).await,
        Command::Backup(args) => backup::run(args, context).await,
        Command::Restore(args) => restore::run(args, context).await,
        Command::Node(command) => node::run(command, context).await,
        Command::Group(command) => group::run(command, context).await,
        Command::Resource(command) => resource::run(command, context).await,
        Command::Maintenance(args) => maintenance::run(args, context).await,
        Command::Type(command) => types::run(command, context).await,
        Command::Events(args) => events::run(args, context).await,
        Command::Logs(args) => logs::run(args, context).await,
        Command::Report(args) => report::run(args, context).await,
        Command::History(args) => history::run(args, context).await,
        Command::Plan(args) => plan::run(&args, context).await,
        Command::Preview(args) => preview::run(args, context).await,
        Command::Session(command) => session::run(command, context).await,
        Command::Volume(command) => volume::run(command, context).await,
        Command::Import(args) => import::run(&args, context),
        Command::Adopt(args) => adopt::run(&args, context).await,
        Command::Attribute(command) => attribute::run(command, context).await,
        Command::Secret(command) => secret::run(command, context).await,
        Command::Files(command) => files::run(command, context).await,
        Command::Drill(args) => drill::run(args, context).await,
        Command::Notify(command) => notify::run(command, context).await,
        Command::Check(args) => check::run(&args, context).await,
        Command::Doctor(args) => doctor::run(args, context).await,
        Command::Explain(args) => explain::run(&args, context).await,
        Command::Component(command) => component::run(command, context).await,
        Command::Baseline(command) => baseline::run(command, context).await,
        Command::Bundle(command) => bundle::run(command, context).await,
        Command::Repair(args) => repair::run(args, context).await,
        Command::Rollout(command) => rollout::run(command, context).await,
        Command::Guard(command) => guard::run(command, context),
        Command::Credential(command) => credential::run(command, context).await,
        Command::Completion(args) => completion::run(&args, context),
        Command::Man(args) => man::run(&args, context),
        Command::Run | Command::Witness(_) | Command::Demo(_) | Command::Drbd(_) => Err(not_a_client()),
        Command::Monitor | Command::GateKeeper(_) | Command::Trace(_) => Err(not_a_client()),
    }
}

fn not_a_client() -> CliError {
    CliError::new("this command cannot be run as a client command")
}

/// The output format.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct Format {
    /// Print the output as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl Format {
    /// Prints the result of a change: as JSON, or as a message with the new revision.
    pub(crate) fn print_change(self, changed: &api::Changed, out: &mut Out) -> Result<(), CliError> {
        if !self.json {
            out.message(&format!("{} (revision {})", sanitize(&changed.text), changed.revision));
        }
        self.print_if_json(changed, out)
    }

    /// Prints `result` if JSON was requested. For commands that otherwise print only messages.
    pub(crate) fn print_if_json(self, result: &impl serde::Serialize, out: &mut Out) -> Result<(), CliError> {
        if self.json { out.json(result) } else { Ok(()) }
    }
}

/// Parses a non-zero duration argument such as `15m` or `1h`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    model::desired::parse_duration(text)
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| "expected an integer with a unit, such as 90s, 15m, 1h or 7d".to_owned())
}

/// Builds the error for a name that is not in `known`. `list` is the command that lists the valid names.
pub(crate) fn not_found<'n>(
    kind: &str,
    given: &str,
    known: impl Iterator<Item = &'n str>,
    list: &str,
) -> CliError {
    with_suggestion(CliError::new(format!("no {kind} named `{given}`")).next(list), given, known)
}

/// Adds a "did you mean" suggestion to `failure` if `given` looks like a misspelling of a name in `known`.
pub(crate) fn with_suggestion<'n>(
    failure: CliError,
    given: &str,
    known: impl Iterator<Item = &'n str>,
) -> CliError {
    let distance = |name: &str| strsim::osa_distance(name, given);
    let nearest = known.min_by_key(|name| distance(name));
    // Up to one edit per three characters counts as a typo; more is a different name.
    match nearest.filter(|name| distance(name) <= given.chars().count().div_ceil(3)) {
        Some(nearest) => failure.because(format!("did you mean `{nearest}`?")),
        None => failure,
    }
}
