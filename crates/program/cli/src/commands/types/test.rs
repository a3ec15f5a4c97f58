//! `steadfast type test`: runs a resource through its complete lifecycle, outside any cluster.
//!
//! No daemon is needed: the command starts its own resource monitor and sends it the requests that a daemon would.
//! A resource that was brought online is always taken offline again, even if standard output is closed or a signal
//! interrupts the test.

mod lifecycle;
mod parameters;
mod recorder;
mod report;
mod workspace;

use crate::commands::{Format, duration, with_suggestion};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use api::ObservedUsage;
use lifecycle::LifecycleTest;
use model::TypeName;
use model::desired::Value;
use monitor_client::{Monitor, MonitorLostError, Program};
use recorder::Recorder;
use report::Report;
use resource_api::{Checks, Instance, ResourceId, TypeDescription};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use workspace::Workspace;

/// The timeout for a monitor to list or describe types, which requires running their agents.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(30);

/// Run a conformance test of a resource type through its complete lifecycle
///
/// The test validates a resource, brings it online, checks its health, takes it offline and terminates it. It also
/// repeats operations and tries invalid parameters and a deadline that is too short, all of which eventually occur
/// in a cluster. No daemon or cluster is required. The resource really runs on this machine, so it must not be
/// running anywhere else. One line is printed per step. The exit code is 1 if any step fails.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Resource type name
    #[arg(value_name = "TYPE")]
    kind: TypeName,
    /// Set a resource parameter (can be repeated); write a list in TOML syntax, such as ["a", "b"]
    #[arg(short, long = "set", value_name = "NAME=VALUE", value_parser = parameters::parse_assignment)]
    set: Vec<(String, String)>,
    /// Shared library of the native plug-in that provides the type
    #[arg(long, value_name = "FILE")]
    library: Option<PathBuf>,
    /// Timeout for each step
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration)]
    deadline: Duration,
    /// Record the installed files that are read during the test. The daemon then monitors them on all nodes, in
    /// addition to those found by static analysis. The cluster configuration must contain a resource of this type
    /// with these parameters. Recording adds a few tenths of a second to each operation
    #[arg(long)]
    record: bool,
    #[command(flatten)]
    format: Format,
}

pub(super) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let workspace = Workspace::new()?;
    let program = match &args.library {
        None => Program::built_in(),
        Some(library) => plugin_program(library)?,
    };
    let recorder = args.record.then(Recorder::default);
    let start = || start_monitor(&program, &workspace, recorder.as_ref());
    let monitor = start().await?;
    let description = describe_type(&monitor, &args.kind).await?;
    let given = parameters::parse_parameters(&args.set, &description)?;
    let used = args.record.then(|| usage_record(&args.kind, &given));
    let id = ResourceId { group: parse_name("type-test")?, resource: parse_name("tested")? };
    let instance =
        Instance { id, kind: args.kind, parameters: given, checks: Checks::default(), reserved: false };

    let mut report = Report::new(args.format.json);
    let mut lifecycle = LifecycleTest::new(monitor, start, instance, description, args.deadline);
    let signals = termination_signal()?;
    let done = tokio::select! {
        // Steps are printed as they complete, because some take a minute.
        done = lifecycle.run_all(&mut report, context.out) => Some(done),
        () = signals => None,
    };
    let interrupted = done.is_none();
    if interrupted {
        context.out.message("interrupted; stopping the test resource");
    }
    let cleaned = lifecycle.clean_up(&mut report, context.out).await;
    done.unwrap_or(Ok(()))?;
    cleaned?;
    report.finish(context.out)?;
    if let (Some(recorder), Some(mut used)) = (recorder, used) {
        used.files = recorder.finish().into_iter().collect();
        let changed = context.client()?.report_used_components(&used).await?;
        context.out.message(&changed.text);
    }
    Ok(if interrupted || report.failed_count() > 0 { Exit::Failed } else { Exit::Done })
}

/// Returns a future that completes on the first SIGINT, SIGTERM or SIGHUP.
fn termination_signal() -> Result<impl Future<Output = ()>, CliError> {
    let watch =
        |kind| signal(kind).map_err(|error| CliError::new("cannot install signal handlers").because(error));
    let mut interrupt = watch(SignalKind::interrupt())?;
    let (mut terminate, mut hangup) = (watch(SignalKind::terminate())?, watch(SignalKind::hangup())?);
    Ok(async move {
        tokio::select! { _ = interrupt.recv() => {} _ = terminate.recv() => {} _ = hangup.recv() => {} }
    })
}

async fn start_monitor(
    program: &Program,
    workspace: &Workspace,
    recorder: Option<&Recorder>,
) -> Result<Monitor, CliError> {
    // Unsolicited monitor events are not part of the test, so the receiver is dropped.
    let (events, _) = monitor_client::event_channel();
    let monitor = Monitor::start(program, workspace.place(), None, events)
        .await
        .map_err(|error| CliError::new("cannot start the resource monitor").because(error))?;
    recorder.map_or(Ok(()), |recorder| recorder.trace(monitor.pid()))?;
    Ok(monitor)
}

/// Builds the usage record for `--record`. The caller fills in the files.
fn usage_record(kind: &TypeName, given: &BTreeMap<String, Value>) -> ObservedUsage {
    let parameters = match serde_json::to_value(given) {
        Ok(serde_json::Value::Object(parameters)) => parameters,
        _ => serde_json::Map::new(),
    };
    ObservedUsage { kind: kind.to_string(), parameters, files: Vec::new() }
}

fn parse_name<T: std::str::FromStr<Err: std::fmt::Display>>(text: &str) -> Result<T, CliError> {
    text.parse().map_err(|error: T::Err| CliError::new("cannot start the test").because(error))
}

/// Returns the plug-in host command for `library`. The library's files are checked before any of its code runs.
fn plugin_program(library: &Path) -> Result<Program, CliError> {
    // The plug-in host runs in `/`.
    let library = std::path::absolute(library).unwrap_or_else(|_| library.to_owned());
    let program = Program::plugin_host().with_library(&library);
    let check = elf::check_in(&elf::Search::of_this_machine(), Some(&program.path), &library);
    // If the plug-in host is missing, starting it fails with installation instructions.
    if check.is_loadable() || !program.path.exists() {
        return Ok(program);
    }
    let failure = CliError::new(format!("cannot load the plug-in {}", library.display()));
    let failure = check.problems.iter().fold(failure, CliError::because);
    Err(failure.next("repair the named file or reinstall its package; no plug-in code was run"))
}

/// Builds the error for a monitor that exited, including its plug-in load errors if it reported any.
async fn monitor_exit_error(monitor: &Monitor, kind: &TypeName, error: MonitorLostError) -> CliError {
    let failure = CliError::new(format!("cannot test {kind}"));
    match tokio::time::timeout(DESCRIBE_TIMEOUT, monitor.wait_for_exit()).await {
        Ok(end) => match &end.load_failure {
            Some(why) => why.problems.iter().fold(failure, CliError::because),
            None => failure.because(error),
        },
        Err(_) => failure.because(error),
    }
}

/// Fetches the metadata of the type. An unknown type is reported as a probable typo.
async fn describe_type(monitor: &Monitor, kind: &TypeName) -> Result<TypeDescription, CliError> {
    let why = match monitor.describe(kind, DESCRIBE_TIMEOUT).await {
        Ok(Ok(description)) => return Ok(description),
        Ok(Err(error)) => error.to_string(),
        Err(error) => return Err(monitor_exit_error(monitor, kind, error).await),
    };
    let known = match monitor.types(DESCRIBE_TIMEOUT).await {
        Ok(known) => known,
        Err(error) => return Err(monitor_exit_error(monitor, kind, error).await),
    };
    if known.iter().any(|entry| entry.name == *kind) {
        return Err(CliError::new(format!("cannot read the metadata of {kind}")).because(why));
    }
    let names = known.iter().map(|entry| entry.name.as_str());
    // The monitor's message already names the unknown type and the available ones.
    let failure = with_suggestion(CliError::new(why).next("steadfast type list"), kind.as_str(), names);
    Err(failure.into_usage())
}
