//! `steadfast apply`: applies a cluster configuration.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::out::Out;
use crate::paint::sanitize;
use crate::render::apply::{diff, interruptions, render_errors, warnings};
use crate::render::protection;
use api::client::{Client, ClientError};
use api::{ApplyRequest, ApplyResponse, ChangeResult, ChangeState, WaitRequest};
use std::path::PathBuf;
use std::time::Duration;

/// Apply a cluster configuration file
///
/// The file is validated against the current cluster, and each changed resource on the nodes that run it. It is then
/// applied atomically. Without --wait, the command returns when the change is committed. Anything that the file omits
/// is removed from the cluster, as the printed diff shows. The command does not ask for confirmation.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Cluster configuration file, or `-` for standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    options: ApplyOptions,
}

/// The options that `apply` and `config rollback` share.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("waits").multiple(true).conflicts_with("dry_run"))]
pub(crate) struct ApplyOptions {
    /// Show the changes without applying them; exit with code 3 if there are any
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Wait until the affected groups run; exit with code 1 and the cause if one fails
    #[arg(long, group = "waits")]
    wait: bool,
    /// Like --wait, and restore the previous version after a failure or a timeout
    #[arg(long, group = "waits")]
    rollback_on_failure: bool,
    /// Maximum time to wait [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout, requires = "waits")]
    timeout: Option<Duration>,
    /// Do not validate changed resources on the nodes that run them
    #[arg(long)]
    pub(super) skip_validation: bool,
    #[command(flatten)]
    format: Format,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = super::duration(text)?;
    if timeout > WaitRequest::TIMEOUT_MAX { Err("the maximum is 24h".to_owned()) } else { Ok(timeout) }
}

impl ApplyOptions {
    fn should_wait(&self) -> bool {
        self.wait || self.rollback_on_failure
    }
}

/// The JSON output.
#[derive(serde::Serialize)]
struct Output<'o> {
    #[serde(flatten)]
    response: &'o ApplyResponse,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait: Option<&'o ChangeResult>,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (text, name) = files::read_cluster_config(&args.file)?;
    let (client, options) = (context.client()?.if_revision(None), &args.options);
    if options.should_wait() {
        // A cluster of an older version cannot wait. Find that out before the change is made.
        client.config_versions().await?;
    }
    let ApplyOptions { dry_run, skip_validation, .. } = *options;
    let request = ApplyRequest { text, dry_run, if_revision: context.if_revision(), skip_validation };
    let response = client.apply(&request).await;
    report_and_wait(context, options, &name, response).await
}

/// Prints the response to an apply request, and waits if the options say so. `name` names the text in diagnostics.
pub(super) async fn report_and_wait(
    context: &mut Context<'_>,
    options: &ApplyOptions,
    name: &str,
    response: Result<ApplyResponse, ClientError>,
) -> Result<Exit, CliError> {
    let response = response.map_err(|error| rejection_error(error, name))?;
    let client = context.client()?.if_revision(None);
    let out = &mut *context.out;
    if let Some(warning) = &response.stale_read {
        out.print_warning(warning);
    }
    out.message_block(&warnings(name, &response.warnings));
    if !options.format.json {
        print_changes(out, options, &response)?;
    }
    let result = match options.should_wait() {
        true => Some(wait_for_change(&client, out, options, &response).await?),
        false => None,
    };
    if options.format.json {
        out.json(&Output { response: &response, wait: result.as_ref() })?;
    } else if response.changed && !response.protection.is_empty() {
        print_state_left_behind(&client, out, &response).await;
    }
    match result {
        Some(result) if result.state != ChangeState::Done => return Err(change_error(&result)),
        Some(result) if !options.format.json => {
            result.details().iter().for_each(|line| out.message(&sanitize(line)));
            out.message(&result.headline());
        }
        _ => {}
    }
    Ok(if options.dry_run && response.changed { Exit::WouldChange } else { Exit::Done })
}

fn print_changes(out: &mut Out, options: &ApplyOptions, response: &ApplyResponse) -> Result<(), CliError> {
    let printed =
        out.data(&diff(&response.diff)).and_then(|()| out.data(&interruptions(&response.interrupts)));
    // A closed pipe must not end the command before it has requested the wait and its rollback.
    if !options.should_wait() {
        printed?;
    }
    if response.changed {
        let groups = response.protection.iter().map(|(name, protection)| (name.as_str(), protection));
        let forecast = protection::summary(groups, out.width());
        if !forecast.is_empty() {
            out.message_block(&format!("Forecast, once the groups have started:\n{forecast}"));
        }
    }
    out.message_block(&summary(options, response));
    Ok(())
}

/// The configuration has been applied, so a status that cannot be read is no error of this command.
async fn print_state_left_behind(client: &Client, out: &mut Out, response: &ApplyResponse) {
    let Ok(mut status) = client.status().await else { return };
    status.groups.retain(|group| response.protection.contains_key(&group.name));
    out.message_block(&crate::render::groups::state_left_behind(&status.groups, out.width()));
}

async fn wait_for_change(
    client: &Client,
    out: &mut Out,
    options: &ApplyOptions,
    response: &ApplyResponse,
) -> Result<ChangeResult, CliError> {
    if !options.format.json {
        out.message("waiting until the affected groups run");
    }
    let request = WaitRequest {
        revision: Some(response.revision),
        timeout_ms: options.timeout.and_then(|timeout| timeout.as_millis().try_into().ok()),
        // If this command changed nothing, the previous version is not the state from before the command.
        rollback_on_failure: options.rollback_on_failure && response.changed,
    };
    client.config_wait(&request).await.map_err(|error| {
        let failure =
            CliError::from(error).because("the configuration was applied, but its result is unknown");
        failure.next("steadfast config history")
    })
}

fn change_error(result: &ChangeResult) -> CliError {
    let failed = result.groups.iter().find(|group| group.state == ChangeState::Failed);
    let logs =
        failed.map(|group| format!("`steadfast logs {}` shows the output of its resources", group.group));
    let lines = result.details().into_iter().chain(logs);
    let failure = lines.fold(CliError::new(result.headline()), CliError::because);
    failure.next(match (&result.rollback, result.state) {
        (None, ChangeState::Failed) => "steadfast config rollback".to_owned(),
        (None, ChangeState::Pending) => "steadfast status".to_owned(),
        (Some(rollback), _) if rollback.error.is_none() => {
            format!("steadfast config diff {}", result.version)
        }
        _ => "steadfast config history".to_owned(),
    })
}

/// Converts a client error. Diagnostics replace the server's message, which would only repeat them.
fn rejection_error(error: ClientError, name: &str) -> CliError {
    match error {
        ClientError::Problem(problem) if !problem.diagnostics.is_empty() => {
            let errors = match problem.diagnostics.len() {
                1 => "1 error".to_owned(),
                several => format!("{several} errors"),
            };
            let failure = CliError::new(format!("{name} has {errors}; nothing was changed"));
            let failure = failure.with_diagnostics(render_errors(name, &problem.diagnostics));
            problem.next.into_iter().fold(failure, CliError::next)
        }
        error => error.into(),
    }
}

fn summary(options: &ApplyOptions, response: &ApplyResponse) -> String {
    let revision = response.revision;
    match (response.changed, options.dry_run) {
        (true, true) => format!("nothing was changed: the cluster is at revision {revision}\n"),
        (true, false) => format!("applied: the cluster is at revision {revision}\n"),
        // The printed diff is sufficient in this case.
        (false, _) if !response.diff.is_empty() => String::new(),
        (false, _) => {
            format!("nothing to change: the cluster matches the file at revision {revision}\n")
        }
    }
}
