//! `steadfast bundle build`: builds a signed bundle from a directory.

use crate::commands::Format;
use crate::commands::baseline::SignerKey;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use bundle::source_dir::{self, SourceDirError};
use model::stored::{SignedBundle, Versioned};
use model::{ClusterId, Timestamp};
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

/// Build a signed bundle from a directory
///
/// The directory contains `bundle.toml` (name, version, reason, rules), `files/` (a tree that is installed relative
/// to `/`) and `packages/` (`*.deb`, `*.rpm`). The build is reproducible: the same directory, key and --made
/// produce an identical bundle.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Source directory
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Private key file of a signer (can be repeated)
    #[arg(long, value_name = "FILE", required = true)]
    key: Vec<PathBuf>,
    /// Output file [default: NAME-VERSION.bundle]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// ID of the target cluster, or `any` [default: the cluster of the connected node]
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Creation time to record, in RFC 3339 format [default: now]
    #[arg(long, value_name = "TIME")]
    made: Option<Timestamp>,
    #[command(flatten)]
    format: Format,
}

pub(super) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let keys =
        args.key.iter().map(|path| SignerKey::read(path)).collect::<Result<Vec<SignerKey>, CliError>>()?;
    let cluster = match args.cluster.as_deref() {
        Some("any") => None,
        Some(id) => Some(id.parse().map_err(|error| {
            CliError::usage(format!("invalid cluster ID `{id}`"))
                .because(error)
                .next("steadfast baseline show --signed")
        })?),
        None => Some(fetch_cluster_id(context).await?),
    };
    let made = args.made.unwrap_or_else(now);
    let filled =
        source_dir::read(&args.dir, cluster, made).map_err(|error| source_dir_error(&args.dir, &error))?;
    let text = String::from_utf8_lossy(&Versioned::encode(&filled.manifest)).into_owned();
    let signatures = keys.iter().map(|key| key.sign_bundle(&text)).collect::<Result<_, CliError>>()?;
    let signed = SignedBundle { text, signatures };
    let bundle = &filled.manifest.bundle;
    let name = format!("{}-{}.bundle", bundle.name, bundle.version);
    let out = args.out.unwrap_or_else(|| PathBuf::from(name));
    write_bundle(&out, &signed, &filled)?;
    let (files, packages) = (bundle.files.len(), bundle.packages.len());
    context.out.message(&format!("wrote {}: {files} files, {packages} packages", out.display()));
    context.out.message(&format!("next: steadfast bundle install {} --dry-run", out.display()));
    let result = serde_json::json!({ "file": out.to_string_lossy(), "files": files, "packages": packages });
    args.format.print_if_json(&result, context.out)?;
    Ok(Exit::Done)
}

pub(super) fn now() -> Timestamp {
    Timestamp::from_unix_ms(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0))
}

/// Reads the cluster ID from the current baseline; every baseline contains it.
async fn fetch_cluster_id(context: &Context<'_>) -> Result<ClusterId, CliError> {
    let unknown = |failure: CliError| {
        failure.because("the cluster ID is required; specify --cluster ID or --cluster any")
    };
    let response = context.client()?.baseline(&api::BaselineQuery { generation: None }).await;
    let current = response.map_err(|error| unknown(error.into()))?;
    let signed = model::stored::SignedBaseline { text: current.signed.text, signatures: Vec::new() };
    let baseline =
        signed.baseline().map_err(|error| CliError::new("cannot read the baseline").because(error))?;
    Ok(baseline.cluster)
}

fn source_dir_error(dir: &Path, error: &SourceDirError) -> CliError {
    CliError::new(format!("cannot build a bundle from {}", dir.display())).because(error)
}

/// Writes a temporary file and renames it, so that `out` never holds a partial bundle. Its mode is 0600, because a
/// bundle is not encrypted and may contain private keys.
fn write_bundle(
    out: &Path,
    signed: &SignedBundle,
    filled: &source_dir::BundleSource,
) -> Result<(), CliError> {
    let failed = |error: &dyn std::fmt::Display| {
        CliError::new(format!("cannot write {}", out.display())).because(error)
    };
    let dir = out.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(dir).map_err(|error| failed(&error))?;
    let mut buffer = BufWriter::new(file.as_file_mut());
    let mut open = |hash: &model::ContentHash| {
        let path = filled
            .sources
            .get(hash)
            .ok_or_else(|| std::io::Error::other(format!("no source file for {hash}")))?;
        Ok(Box::new(File::open(path)?) as Box<dyn std::io::Read>)
    };
    let written = bundle::write::write(signed, &mut buffer, &mut open).and_then(|()| buffer.flush());
    written.map_err(|error| failed(&error))?;
    drop(buffer);
    file.persist(out).map_err(|error| failed(&error))?;
    Ok(())
}
