//! `steadfast restore`: creates a cluster from a backup.

use super::Format;
use super::backup::describe_backup;
use crate::context::Context;
use crate::encryption::{self, DecryptOptions};
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::out::Out;
use crate::paint::sanitize;
use api::{BackupInfo, RestoreResponse, backup_file};
use std::path::{Path, PathBuf};

/// Create a cluster from a backup, with this node as its first member
///
/// The daemon must be running, and the node must not be a member of a cluster. The restored cluster has a new
/// identity, so the old nodes, the witness and the credentials have no access to it. It starts no group until every
/// old node is confirmed down with `steadfast node confirm-down`. The command for joining another node is printed on
/// standard output.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Backup file from `steadfast backup`, or - for standard input
    file: PathBuf,
    /// Verify and describe the file without restoring it; needs no daemon
    #[arg(long)]
    verify_only: bool,
    #[command(flatten)]
    decryption: DecryptOptions,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (file, info) = read_backup(&args.file, &args.decryption, context.out)?;
    if args.verify_only {
        if args.format.json {
            context.out.json(&info)?;
        } else {
            context.out.data(&format!("verified {}\n", describe_backup(&info)))?;
            print_remarks(context.out, &info);
        }
        return Ok(Exit::Done);
    }
    let response = context.client()?.restore_backup(&api::client::Upload::Bytes(file.into())).await?;
    match args.format.json {
        true => context.out.json(&response)?,
        false => print_next_steps(context.out, &response)?,
    }
    Ok(Exit::Done)
}

/// Reads and verifies a backup, so that an unusable file is reported with its name and without a request.
fn read_backup(
    path: &Path,
    decryption: &DecryptOptions,
    out: &mut Out,
) -> Result<(Vec<u8>, BackupInfo), CliError> {
    // The ASCII form of an encrypted file is 36 % larger than its plaintext.
    let (plaintext_limit, limit) = (backup_file::BYTES_MAX as u64, backup_file::BYTES_MAX as u64 * 3 / 2);
    let (file, name) = match path.as_os_str() == "-" {
        true => (files::read_bounded(std::io::stdin().lock(), limit), "standard input".to_owned()),
        false => {
            let file = std::fs::File::open(path).and_then(|file| files::read_bounded(file, limit));
            (file, path.display().to_string())
        }
    };
    let failure = || CliError::new(format!("cannot read a backup from {name}"));
    let next = "steadfast restore FILE, with a readable file that `steadfast backup FILE` wrote";
    let mut file = file.map_err(|error| failure().because(error).next(next))?;
    if encryption::is_encrypted(&file) {
        file = decryption.decrypt(&file, &name, plaintext_limit, out)?;
    } else if decryption.are_given() && backup_file::has_header(&file) {
        out.message(&format!("warning: the backup from {name} is not encrypted"));
    }
    let next = "steadfast restore --verify-only FILE checks another backup";
    let backup = backup_file::decode(&file).map_err(|error| failure().because(error).next(next))?;
    Ok((file, BackupInfo::from(&backup)))
}

fn print_remarks(out: &mut Out, info: &BackupInfo) {
    for remark in &info.remarks {
        out.message(&format!("after the restore, {}", sanitize(remark)));
    }
}

fn print_next_steps(out: &mut Out, response: &RestoreResponse) -> Result<(), CliError> {
    let RestoreResponse { backup, formed, unconfirmed } = response;
    out.message(&format!("restored {}", describe_backup(backup)));
    print_remarks(out, backup);
    out.message(
        "no group starts until all old nodes are confirmed down; join the new nodes, restore the application data, \
         power off the old machines, and then run:",
    );
    for node in unconfirmed {
        out.message(&format!("  steadfast node confirm-down {node}"));
    }
    let (Some(token), Some(expires)) = (&formed.token, &formed.token_expires) else { return Ok(()) };
    out.message(&format!("start the daemon on the next node and run this there before {expires}:"));
    out.data(&format!("steadfast join {} --token {token}\n", formed.address))
}
