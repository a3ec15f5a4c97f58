//! `steadfast guard`: the guard that keeps package managers on this node from installing older components.

mod hook;
mod system;

pub(crate) use hook::run as hook;

use super::{Format, duration};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use model::Timestamp;
use model::stored::{GuardDeed, GuardNote, PackageScheme, Permit};
use package_guard::Change;
use package_guard::decision;
use package_guard::guard_dir::{GuardDir, PolicyError};
use serde::Serialize;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The `guard` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show the guard's hooks, pins, shield and active overrides on this node
    Status(Format),
    /// Check whether the guard would block packages, without installing them
    ///
    /// The exit code is 1 if any package would be blocked.
    Check {
        /// Package files to check
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Temporarily allow a blocked package on this node
    ///
    /// Requires root on this node. The override is logged as an event on every node. The components that the package
    /// installs are still compared with the baseline, so the node is not ready for resources that depend on them.
    Allow {
        /// Package to allow; without a version, all versions are allowed
        #[arg(value_name = "PACKAGE[=VERSION]")]
        package: String,
        /// Reason for the override, recorded in the event log
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Validity period of the override
        #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = duration)]
        how_long: Duration,
        #[command(flatten)]
        format: Format,
    },
    /// Write apt preferences that prevent apt from selecting blocked versions
    ///
    /// This runs automatically after `apt update` and whenever the baseline changes.
    Pins {
        /// Print only errors
        #[arg(long)]
        quiet: bool,
        #[command(flatten)]
        format: Format,
    },
    /// Build the shield package, which conflicts with blocked versions so that dpkg itself rejects them
    ///
    /// Rebuild the shield whenever the baseline changes. A rollout rebuilds it on nodes where it is installed.
    Shield {
        /// Install the package
        #[arg(long, conflicts_with = "out")]
        install: bool,
        /// Write the package to this file
        #[arg(long, value_name = "FILE", required_unless_present = "install")]
        out: Option<PathBuf>,
        #[command(flatten)]
        format: Format,
    },
    /// Run the pre-installation hook (internal; called by package managers)
    #[command(hide = true)]
    Hook {
        /// Calling package manager
        caller: hook::Caller,
    },
}

pub(crate) fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let dir = GuardDir::in_data_dir(&context.data_dir()?);
    match command {
        Command::Status(format) => status(&dir, format, context),
        Command::Check { files } => check(&dir, &files, context),
        Command::Allow { package, reason, how_long, format } => {
            allow(&dir, &package, reason, how_long, format, context)
        }
        Command::Pins { quiet, format } => system::pins(&dir, quiet, format, context),
        Command::Shield { install, out, format } => {
            system::shield(&dir, install, out.as_deref(), format, context)
        }
        Command::Hook { .. } => Err(CliError::usage("this hook can be called only by a package manager")),
    }
}

/// The current wall-clock time.
fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_unix_ms(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Loads the guard policy of this node.
fn load_policy(dir: &GuardDir) -> Result<package_guard::guard_dir::Policy, CliError> {
    dir.policy().map_err(|error| {
        let failure = CliError::new("cannot load the guard policy of this node").because(&error);
        match error {
            PolicyError::None => failure.next("steadfast baseline capture, on any node of the cluster"),
            PolicyError::Unreadable { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                failure.next("run the command again as root")
            }
            _ => failure.next("run `systemctl restart steadfast`; the daemon rewrites the policy"),
        }
    })
}

/// The output of `guard status`.
#[derive(Serialize)]
struct GuardStatus {
    cluster: String,
    baseline: u64,
    hooks: system::Hooks,
    shield: Option<String>,
    permits: Vec<Permit>,
}

fn status(dir: &GuardDir, format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let policy = load_policy(dir)?;
    let now = now();
    let status = GuardStatus {
        cluster: policy.cluster.to_string(),
        baseline: policy.baseline.generation.0,
        hooks: system::Hooks::detect(Path::new("/")),
        shield: system::installed_shield(Path::new("/")),
        permits: dir.permits().into_iter().filter(|permit| now < permit.until).collect(),
    };
    if format.json {
        context.out.json(&status)?;
        return Ok(Exit::Done);
    }
    let mut text = format!("guards    baseline {} of cluster {}\n", status.baseline, status.cluster);
    let has_database = |scheme| packages::has_database(Path::new("/"), scheme);
    let has_dpkg = has_database(PackageScheme::Dpkg);
    if status.hooks.rpm || !has_dpkg || has_database(PackageScheme::Rpm) {
        text.push_str(&format!("rpm       {}\n", hook_status(status.hooks.rpm, ".rpm")));
    }
    if has_dpkg {
        text.push_str(&dpkg_status(&status, &package_guard::shield::version(&policy.baseline)));
    }
    for Permit { package, version, until, reason, by } in &status.permits {
        let version = version.as_ref().map(|version| format!(" {version}")).unwrap_or_default();
        text.push_str(&format!("allowed until {until}: {package}{version} ({by}: {reason})\n"));
    }
    context.out.data(&text)?;
    Ok(Exit::Done)
}

fn hook_status(is_installed: bool, format: &str) -> String {
    if is_installed { "yes".to_owned() } else { format!("no; install the steadfast {format} package") }
}

/// Formats the status of the parts for apt and dpkg. `expected` is the shield version for the current baseline.
fn dpkg_status(status: &GuardStatus, expected: &str) -> String {
    let [apt, dpkg] = [status.hooks.apt, status.hooks.dpkg].map(|hook| hook_status(hook, ".deb"));
    let pins = if status.hooks.pins { "yes" } else { "none (not needed or not written)" };
    let shield = match &status.shield {
        Some(version) if version == expected => format!("for baseline {version}"),
        Some(version) => {
            format!("for baseline {version}; `steadfast guard shield --install` updates it to {expected}")
        }
        None => "none; `steadfast guard shield --install` adds one".to_owned(),
    };
    format!("apt       {apt}\ndpkg      {dpkg}\npins      {pins}\nshield    {shield}\n")
}

fn check(dir: &GuardDir, files: &[PathBuf], context: &mut Context<'_>) -> Result<Exit, CliError> {
    if let Some(file) = files.iter().find(|file| !file.is_file()) {
        return Err(CliError::new(format!("{} is not a file", file.display())));
    }
    load_policy(dir)?;
    let change =
        |file: &PathBuf| Change { name: None, installed: None, version: None, file: Some(file.clone()) };
    let changes: Vec<Change> = files.iter().map(change).collect();
    let decision = decision::decide(dir, &changes, Path::new("/"), now());
    context.out.message_block(&decision.text());
    if decision.refused.is_empty() && !decision.problems.is_empty() {
        return Err(CliError::new("not all packages could be checked")
            .because("the guard does not block a package that it cannot read")
            .next("fetch the files that are named above again, and repeat this command"));
    }
    if decision.refused.is_empty() {
        context.out.message("No package would be blocked.");
        return Ok(Exit::Done);
    }
    Ok(Exit::Failed)
}

fn allow(
    dir: &GuardDir,
    package: &str,
    reason: String,
    how_long: Duration,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let policy = load_policy(dir)?;
    if reason.trim().is_empty() {
        return Err(CliError::usage("--reason must not be empty: it is recorded in the event log"));
    }
    let (name, version) = match package.split_once('=') {
        Some((name, version)) => (name, Some(version.to_owned())),
        None => (package, None),
    };
    if name.is_empty() || version.as_ref().is_some_and(String::is_empty) {
        return Err(CliError::usage(format!("invalid package `{package}`: expected NAME or NAME=VERSION")));
    }
    let now = now();
    let permit = Permit {
        package: name.to_owned(),
        version,
        until: now.plus(how_long),
        reason,
        by: format!("root on {}", policy.node),
    };
    let failed = |error: io::Error| {
        CliError::new("cannot save the override").because(format!("{}: {error}", dir.path().display()))
    };
    dir.change_permits(now, |permits| permits.push(permit.clone())).map_err(failed)?;
    let note =
        GuardNote { at: now, installer: "steadfast".to_owned(), what: GuardDeed::Allowed(permit.clone()) };
    dir.write_note(&note).map_err(failed)?;
    context.out.message(&format!("{package} may be installed on this node until {}.", permit.until));
    let is_named = |file: &model::stored::Component| file.package.as_ref().is_some_and(|it| it.name == name);
    if !policy.baseline.components.values().any(is_named) && !policy.baseline.floors.contains_key(name) {
        context.out.message(&format!(
            "warning: the baseline has no package `{name}`, so this has an effect only if that package replaces a file \
             of the baseline; to name a version, write NAME=VERSION"
        ));
    }
    format.print_if_json(&permit, context.out)?;
    if system::installed_shield(Path::new("/")).is_some() {
        context
            .out
            .message("The shield still blocks the package. Rebuild it: steadfast guard shield --install");
    }
    Ok(Exit::Done)
}
