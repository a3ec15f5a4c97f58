//! `steadfast volume`: the replicas of volumes on this machine. It needs no daemon, so it also works after a purge.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::table::table;
use model::{AbsolutePath, VolumeName};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use volume_storage::backing::Storage;
use volume_storage::{LocalVolume, ReplicaState, Standing};

/// The time for which a command waits for the resource monitor or for another command.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// The `volume` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the replicas on this machine, including those of removed resources
    List(Format),
    /// Copy the files of a replica that is not in use to a new directory
    Export {
        /// The volume, as `volume list` shows it
        name: VolumeName,
        /// The directory to create
        #[arg(value_name = "DIR")]
        target: PathBuf,
        /// Copy this one of `other_directories` instead of the mount point
        #[arg(long, value_name = "PATH")]
        directory: Option<AbsolutePath>,
        #[command(flatten)]
        consent: ExportConsent,
        #[command(flatten)]
        format: Format,
    },
    /// Delete a replica that is not in use, and free its storage
    Delete {
        /// The volume, as `volume list` shows it
        name: VolumeName,
        /// Confirm the deletion
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        format: Format,
    },
}

/// The defects of a replica that an export accepts.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportConsent {
    /// Copy the replica although it may lack acknowledged writes
    #[arg(long)]
    allow_stale: bool,
    /// Copy the replica although its synchronization has not finished, so that its files may be corrupt
    #[arg(long)]
    allow_incomplete: bool,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if !context.is_local() || !rustix::process::geteuid().is_root() {
        return Err(CliError::new("`steadfast volume` works on the files of this machine")
            .next("run it as root on the node, without --server"));
    }
    match command {
        Command::List(format) => print_replicas(format, context).await?,
        Command::Export { name, target, directory, consent, format } => {
            export_replica(&name, directory.as_ref().map(AbsolutePath::as_path), &target, &consent).await?;
            context.out.message(&format!("copied volume {name} to {}", target.display()));
            format.print_if_json(
                &serde_json::json!({ "name": name, "exported_to": target.to_string_lossy() }),
                context.out,
            )?;
        }
        Command::Delete { name, accept_data_loss, format } => {
            let failure = || CliError::new(format!("cannot delete volume {name}"));
            let (volume, storage, _lock) = open_unused(&name, failure).await?;
            if !accept_data_loss {
                let next = format!("steadfast volume delete {name} --accept-data-loss");
                return Err(failure().because("this replica may be the only copy of its data").next(next));
            }
            storage.delete(&volume).await.map_err(|error| failure().because(error))?;
            context.out.message(&format!("deleted this machine's replica of volume {name}"));
            format.print_if_json(&serde_json::json!({ "name": name, "deleted": true }), context.out)?;
        }
    }
    Ok(Exit::Done)
}

async fn list_replicas() -> io::Result<Vec<(VolumeName, ReplicaState, bool, String)>> {
    let mut replicas = Vec::new();
    for volume in LocalVolume::list()? {
        if let Some(storage) = Storage::find(&volume).await? {
            let (state, is_in_use) =
                (volume.read_state().await?.unwrap_or(ReplicaState::BLANK), volume.is_in_use()?);
            replicas.push((volume.name, state, is_in_use, storage.data_path().display().to_string()));
        }
    }
    Ok(replicas)
}

async fn print_replicas(format: Format, context: &mut Context<'_>) -> Result<(), CliError> {
    let replicas =
        list_replicas().await.map_err(|error| CliError::new("cannot list the volumes").because(error))?;
    if format.json {
        let entries = replicas.iter().map(|(name, state, is_in_use, path)| {
            serde_json::json!({
                "name": name, "state": state.standing_name(), "version": state.position.offset, "in_use": is_in_use,
                "storage": path,
            })
        });
        return context.out.json(&entries.collect::<Vec<_>>());
    }
    let rows = replicas.iter().map(|(name, state, is_in_use, path)| {
        let (version, usage) = (state.position.offset.to_string(), if *is_in_use { "yes" } else { "no" });
        [name.as_str(), state.standing_name(), &version, usage, path].map(sanitize).to_vec()
    });
    context.out.data(&table(
        &["VOLUME", "STATE", "VERSION", "IN USE", "STORAGE"],
        rows.collect(),
        context.out.width(),
    ))
}

/// Returns the replica with its lock.
async fn open_unused(
    name: &VolumeName,
    failure: impl Fn() -> CliError,
) -> Result<(LocalVolume, Storage, fs::File), CliError> {
    let (volume, to_error) = (LocalVolume::new(name), |error: io::Error| failure().because(error));
    let storage = Storage::find(&volume).await.map_err(to_error)?;
    let storage = storage
        .ok_or_else(|| failure().because("this machine has no such replica").next("steadfast volume list"))?;
    match tokio::time::timeout(LOCK_TIMEOUT, volume.lock()).await {
        Ok(lock) if !volume.is_in_use().map_err(to_error)? => Ok((volume, storage, lock.map_err(to_error)?)),
        _ => Err(failure()
            .because("the replica is in use")
            .next("remove the resource from the cluster configuration, or run `steadfast node drain NODE`")),
    }
}

async fn export_replica(
    name: &VolumeName,
    directory: Option<&Path>,
    target: &Path,
    consent: &ExportConsent,
) -> Result<(), CliError> {
    let failure = || CliError::new(format!("cannot export volume {name} to {}", target.display()));
    let to_error = |error: io::Error| failure().because(error);
    let (volume, storage, _lock) = open_unused(name, failure).await?;
    let state = volume.read_state().await.map_err(to_error)?.unwrap_or(ReplicaState::BLANK);
    if state.standing != Standing::Current && !consent.allow_incomplete {
        let refuse = |defect: &str, option: &str| {
            Err(failure()
                .because(format!("this replica {defect}"))
                .next(format!("run the command on the other node, or add {option}")))
        };
        match storage
            .is_consistent()
            .await
            .map(|is_consistent| is_consistent && state.standing != Standing::Creating)
        {
            Ok(true) if consent.allow_stale => {}
            Ok(true) => {
                return refuse(
                    &format!("is {}, and may lack acknowledged writes", state.standing_name()),
                    "--allow-stale",
                );
            }
            Ok(false) => return refuse("is incomplete, so its files may be corrupt", "--allow-incomplete"),
            Err(error) => return refuse(&format!("may be incomplete: {error}"), "--allow-incomplete"),
        }
    }
    if fs::exists(target).map_err(to_error)? {
        return Err(failure().because("it exists").next("rename it, or choose another directory"));
    }
    volume_storage::export(&volume, &storage, directory, &std::path::absolute(target).map_err(to_error)?)
        .await
        .map_err(to_error)
}
