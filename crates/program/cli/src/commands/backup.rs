//! `steadfast backup`: saves the cluster database to a file.

use super::Format;
use crate::context::Context;
use crate::encryption::{self, EncryptOptions};
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::paint::sanitize;
use api::{BackupInfo, BackupQuery, backup_file};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The number of bytes that are read from an existing file to recognize a backup.
const HEADER_BYTES_MAX: u64 = encryption::ENCRYPTED_BACKUP_BYTES_MIN;

/// Save the cluster database to a file, for `steadfast restore`
///
/// The backup contains the cluster configuration and all secrets, so only the owner can read the file. With a
/// public key or a passphrase, it is encrypted in the age format. It contains no application data. An existing backup
/// is replaced atomically. An encrypted backup also replaces an age file that resembles one; any other file is left
/// unchanged.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Backup file to write, or - for standard output
    file: PathBuf,
    /// Back up this node's copy of the database, which may lack the latest changes. For root on the node, it needs no quorum
    #[arg(long)]
    allow_stale: bool,
    #[command(flatten)]
    encryption: EncryptOptions,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let is_stdout = args.file.as_os_str() == "-";
    if is_stdout && (args.format.json || context.out.is_terminal()) {
        return Err(CliError::usage("a backup is not written to a terminal, or together with --json")
            .next("steadfast backup FILE"));
    }
    let is_encrypted = args.encryption.are_given();
    if !is_stdout {
        require_replaceable(&args.file, &args.encryption)?;
    }
    let encryptor = args.encryption.encryptor(context.out)?;
    let file = context.client()?.download_backup(&BackupQuery { allow_stale: args.allow_stale }).await?;
    let backup = backup_file::decode(&file)
        .map_err(|error| CliError::new("cannot verify the backup that the node sent").because(error))?;
    let file = match encryptor {
        Some(encryptor) => encryption::encrypt(encryptor, &file)
            .map_err(|error| CliError::new("cannot encrypt the backup").because(error))?,
        None => file.to_vec(),
    };
    match is_stdout {
        // A pipeline whose reader has exited has no backup, so a broken pipe is not a success here.
        true => context.out.bytes(&file).map_err(|error| match error {
            CliError::BrokenPipe => {
                CliError::new("cannot write the backup").because("standard output is closed")
            }
            other => other,
        })?,
        false => replace_file(&args.file, &file).map_err(|error| write_error(&args.file).because(error))?,
    }
    let info = BackupInfo::from(&backup);
    match args.format.json {
        true => context.out.json(&info)?,
        false if is_encrypted => {
            context.out.message(&format!("encrypted and saved {}", describe_backup(&info)));
        }
        false => context.out.message(&format!("saved {}; it is not encrypted", describe_backup(&info))),
    }
    Ok(Exit::Done)
}

/// Summarizes a backup in one line.
pub(super) fn describe_backup(info: &BackupInfo) -> String {
    let BackupInfo { cluster, revision, created, by, .. } = info;
    let (nodes, groups) = (info.nodes.join(", "), info.groups.len());
    sanitize(&format!(
        "a backup of cluster {cluster} at revision {revision}, created {created} by {by} (nodes: {nodes}; groups: \
         {groups})"
    ))
}

fn write_error(path: &Path) -> CliError {
    CliError::new(format!("cannot write the backup to {}", path.display()))
}

/// Accepts a path that does not exist, an empty regular file, or an earlier backup. An encrypted file can only be
/// recognized by its format, and is not replaced by plaintext.
fn require_replaceable(path: &Path, options: &EncryptOptions) -> Result<(), CliError> {
    let is_replaceable = match std::fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            files::existing_parent_dir(path).map(|_| true)
        }
        Err(error) => Err(error),
        Ok(metadata) if !metadata.is_file() => {
            let next = "specify a file name, or - for standard output";
            return Err(write_error(path).because("it is not a regular file").next(next));
        }
        Ok(_) => match File::open(path).and_then(|file| files::read_bounded(file, HEADER_BYTES_MAX)) {
            Ok(start) if encryption::is_encrypted(&start) && !options.are_given() => {
                let next = "add --recipient KEY or --passphrase, or choose another name";
                return Err(write_error(path).because("the existing file is encrypted").next(next));
            }
            Ok(start) if encryption::is_encrypted(&start) && !options.may_have_written(&start) => {
                let why = "the existing file is encrypted, and may be a private key instead of a backup";
                return Err(write_error(path).because(why).next("choose another name, or remove the file"));
            }
            read => read.map(|start| {
                start.is_empty() || backup_file::has_header(&start) || encryption::is_encrypted(&start)
            }),
        },
    };
    match is_replaceable.map_err(|error| write_error(path).because(error))? {
        true => Ok(()),
        false => {
            Err(write_error(path).because("the file exists and is not a backup").next("choose another name"))
        }
    }
}

/// Writes a file with mode 0600. After a failure or a crash, the path has either its old or its new contents.
fn replace_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let dir = files::existing_parent_dir(path)?;
    // The errors of `tempfile` name the temporary file, which means nothing to the user.
    let mut file = tempfile::NamedTempFile::new_in(dir).map_err(|error| {
        io::Error::other(format!("cannot create a file in {}: {}", dir.display(), error.kind()))
    })?;
    file.as_file_mut().write_all(contents)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(dir)?.sync_all()
}
