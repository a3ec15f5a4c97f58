//! `steadfast bundle install`: uploads a bundle to one node, shows the resulting changes, and starts the rollout.

use super::inspect;
use crate::commands::baseline::SignerKey;
use crate::commands::rollout::{self, RolloutOptions};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::render::baseline;
use api::{BaselineInstall, BundleInstall, SignatureInfo, SignedText};
use std::path::PathBuf;

/// Install a bundle on all nodes, one at a time
///
/// Nodes are updated as in `steadfast repair`. The bundle is rejected before any change is made if no authorized
/// signer has signed it, if this or a later version is already installed, if it violates the installation order, if
/// any of its contents is below a floor, or if it would overwrite a newer version with an older one.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Bundle file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Also sign the resulting baseline with this private key file (can be repeated)
    #[arg(long, value_name = "FILE")]
    key: Vec<PathBuf>,
    /// Do not add the cluster's own signature
    #[arg(long)]
    without_cluster: bool,
    #[command(flatten)]
    options: RolloutOptions,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    // Reject a file that is not a bundle before uploading it.
    inspect::open_bundle(&args.file)?;
    let keys =
        args.key.iter().map(|path| SignerKey::read(path)).collect::<Result<Vec<SignerKey>, CliError>>()?;
    let client = context.client()?;
    let offered = client.upload_bundle(&api::client::Upload::File(args.file)).await?;
    let title = format!("{} {}", sanitize(&offered.name), sanitize(&offered.version));
    context.out.message(&format!(
        "{title}: {} (signed by {})",
        sanitize(&offered.reason),
        offered.signers.iter().map(|name| sanitize(name)).collect::<Vec<_>>().join(", ")
    ));
    let width = context.out.width();
    if !args.options.format.json {
        context.out.data(&baseline::draft(&offered.draft, width))?;
    }
    if args.options.dry_run {
        args.options.format.print_if_json(&offered, context.out)?;
        context.out.message("nothing was changed");
        return Ok(Exit::WouldChange);
    }
    crate::commands::working_dir::check_drain(&[], context).await?;
    let mut signed = SignedText { text: offered.draft.text, signatures: Vec::new() };
    for key in keys {
        let signature = key.sign(&signed.text)?;
        signed.signatures.push(SignatureInfo { signer: signature.signer, signature: signature.signature });
    }
    let target = BaselineInstall { signed, cluster_signs: !args.without_cluster };
    let request = BundleInstall { bundle: offered.signed, target, soak_s: args.options.soak.as_secs() };
    let started = client.bundle_install(&request).await?;
    context.out.message(&sanitize(&started.text));
    args.options.format.print_if_json(&started, context.out)?;
    match started.id {
        Some(_) if !args.options.no_wait => rollout::follow(context).await,
        _ => Ok(Exit::Done),
    }
}
