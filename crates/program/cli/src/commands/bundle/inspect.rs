//! `steadfast bundle inspect` and `verify`: show the contents of a bundle and check its signatures.

use super::build::now;
use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::render::bundle as render;
use bundle::read::{BundleError, BundleReader, open, verify_blob};
use model::Timestamp;
use model::stored::SignerRecord;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// Show the contents of a bundle without verifying it
///
/// No node is contacted and the signatures are not checked. Use `steadfast bundle verify` to check them.
#[derive(Debug, clap::Args)]
pub(crate) struct Inspect {
    /// Bundle file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    format: Format,
}

/// Verify the integrity of a bundle and that an authorized signer has signed it
#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// Bundle file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Public key to verify against (the contents of NAME.pub) [default: the signers enrolled in the cluster]
    #[arg(long, value_name = "KEY")]
    public_key: Option<String>,
}

type Reader = BufReader<File>;

pub(super) fn open_bundle(path: &Path) -> Result<BundleReader<Reader>, CliError> {
    let file = File::open(path).map_err(|error| {
        let failure = CliError::new(format!("cannot read {}", path.display())).because(error);
        failure.next("steadfast bundle build DIR --key FILE")
    })?;
    open(BufReader::new(file)).map_err(|error| rejection_error(path, &error))
}

fn rejection_error(path: &Path, error: &BundleError) -> CliError {
    CliError::new(format!("bundle {} was rejected", path.display())).because(error)
}

pub(super) fn inspect(args: &Inspect, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let opened = open_bundle(&args.file)?;
    let manifest = opened.unverified_manifest().map_err(|error| rejection_error(&args.file, &error))?;
    let signers =
        opened.signed().signatures.iter().map(|signature| sanitize(&signature.signer)).collect::<Vec<_>>();
    if args.format.json {
        context.out.json(&manifest)?;
    } else {
        let width = context.out.width();
        context.out.data(&render::show(&manifest, &signers, width))?;
    }
    Ok(Exit::Done)
}

pub(super) async fn verify(args: Verify, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let opened = open_bundle(&args.file)?;
    let signers = match &args.public_key {
        Some(key) => {
            baselines::signature::check_public_key(key.trim())
                .map_err(|error| CliError::usage(error.to_string()))?;
            // Accept any signer name: only the key matters.
            let names = opened.signed().signatures.iter().map(|signature| signature.signer.clone());
            names.map(|name| (name, signer_record(key.trim(), None))).collect()
        }
        None => fetch_signers(context).await?,
    };
    let known =
        opened.verified_manifest(&signers, now()).map_err(|error| rejection_error(&args.file, &error))?;
    let (bundle, good) = known;
    opened.read_blobs(&bundle, &mut verify_blob).map_err(|error| rejection_error(&args.file, &error))?;
    let names: Vec<String> = good.iter().map(|name| sanitize(name)).collect();
    context.out.message(&format!(
        "{} {} is intact and signed by {}",
        bundle.name,
        bundle.version,
        names.join(", ")
    ));
    Ok(Exit::Done)
}

fn signer_record(key: &str, expires: Option<Timestamp>) -> SignerRecord {
    let (public_key, added) = (key.to_owned(), Timestamp::from_unix_ms(0));
    SignerRecord { public_key, private_key: None, added, by: String::new(), expires }
}

async fn fetch_signers(context: &Context<'_>) -> Result<BTreeMap<String, SignerRecord>, CliError> {
    let signers = context.client()?.signers().await?;
    let entry = |signer: api::SignerInfo| {
        // An expiry time that this version cannot parse is treated as not yet reached.
        let expires = signer.expires.as_deref().and_then(|at| at.parse().ok());
        (signer.name, signer_record(&signer.public_key, expires))
    };
    Ok(signers.into_iter().map(entry).collect())
}
