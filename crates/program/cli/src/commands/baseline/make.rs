//! The commands that create a baseline: `capture`, `raise`, `rollback`, `waive` and `sign`.
//!
//! The node drafts the text. Personal keys sign it locally and never leave this machine. The cluster adds its own
//! signature when the baseline is installed.

use super::keys::SignerKey;
use crate::commands::{Format, duration, repair, rollout};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::paint::sanitize;
use crate::render::baseline;
use api::{
    BaselineDraftRequest, BaselineInstall, BaselineKind, FloorInfo, OrderInfo, RolloutRequest, SignatureInfo,
    SignedText,
};
use model::stored::SignedBaseline;
use model::{AbsolutePath, NodeName};
use std::path::PathBuf;
use std::time::Duration;

/// The maximum size of a request that a node accepts.
const BASELINE_BYTES_MAX: u64 = 4 << 20;

/// Capture the current components of the nodes as the new baseline
///
/// Capture a baseline when all services work on all nodes; nodes are compared with it from then on. If the nodes
/// differ, the capture is rejected until --from selects the reference node. A downgrade (an older file, or a change
/// whose direction cannot be determined) requires --reason and, once two signers are enrolled, a second signature.
#[derive(Debug, clap::Args)]
pub(crate) struct Capture {
    #[command(flatten)]
    from: SourceNodes,
    #[command(flatten)]
    rules: Rules,
    #[command(flatten)]
    options: SigningOptions,
}

/// Capture a new baseline, provided that no component is downgraded
///
/// Use this command after a routine update. With --file, it installs a baseline that was written with --out and
/// then signed.
#[derive(Debug, clap::Args)]
pub(crate) struct Raise {
    /// Install the baseline and the signatures from this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "right", "out", "dry_run"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    from: SourceNodes,
    #[command(flatten)]
    rules: Rules,
    #[command(flatten)]
    options: SigningOptions,
}

/// Roll back to the files of an earlier baseline
///
/// The files are restored on one node at a time, as in `steadfast repair`, and each node is compared with them from
/// then on. The versions that were rolled back count as withdrawn, although they are newer.
#[derive(Debug, clap::Args)]
pub(crate) struct Rollback {
    /// Baseline to roll back to [default: the most recent earlier baseline with different files]
    #[arg(long, value_name = "NUMBER")]
    to: Option<u64>,
    #[command(flatten)]
    options: SigningOptions,
    /// Time to observe each node before continuing with the next
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "5s")]
    soak: Duration,
    /// Do not wait for the rollback to finish
    #[arg(long)]
    no_wait: bool,
}

/// Temporarily accept differences from the baseline in specific files
#[derive(Debug, clap::Args)]
pub(crate) struct Waive {
    /// Files to which the waiver applies
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<AbsolutePath>,
    /// Limit the waiver to this node
    #[arg(long, value_name = "NODE")]
    node: Option<NodeName>,
    #[command(flatten)]
    options: SigningOptions,
}

/// Sign a baseline that was written with --out
///
/// No node is contacted, so the key does not need to be on a cluster machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Sign {
    /// Baseline file; the signature is added to this file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Private key file of a signer (can be repeated)
    #[arg(long, value_name = "FILE", required = true)]
    key: Vec<PathBuf>,
    #[command(flatten)]
    format: Format,
}

/// The nodes from which a baseline is captured.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct SourceNodes {
    /// Capture from this node (can be repeated) [default: all nodes]
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<NodeName>,
    /// Reference node, whose files are used where the nodes differ
    #[arg(long = "from", value_name = "NODE")]
    right: Option<NodeName>,
}

/// The package rules that are stored with a baseline.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Rules {
    /// Set a floor: the oldest acceptable version of a package
    #[arg(long, value_name = "PACKAGE=VERSION", value_parser = parse_floor)]
    floor: Vec<FloorInfo>,
    /// Remove the floor of a package
    #[arg(long, value_name = "PACKAGE")]
    drop_floor: Vec<String>,
    /// Require package THEN to be installed after package FIRST, because its files are newer
    #[arg(long, value_name = "FIRST,THEN", value_parser = parse_order)]
    order: Vec<OrderInfo>,
    /// Remove an installation order rule
    #[arg(long, value_name = "FIRST,THEN", value_parser = parse_order)]
    drop_order: Vec<OrderInfo>,
}

/// The options for justifying, signing and installing a baseline.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct SigningOptions {
    /// Reason for the change, recorded in the baseline
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Validity period of the downgrades and waivers, such as 7d [default: 30d]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    hold: Option<Duration>,
    /// Also sign with this private key file (can be repeated)
    #[arg(long, value_name = "FILE")]
    key: Vec<PathBuf>,
    /// Do not add the cluster's own signature
    #[arg(long)]
    without_cluster: bool,
    /// Write the baseline to this file for signing instead of installing it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Show the changes without applying them; exit with code 3 if there are any
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: Format,
}

fn parse_floor(text: &str) -> Result<FloorInfo, String> {
    match text.split_once('=') {
        Some((package, version)) if !package.is_empty() && !version.is_empty() => {
            Ok(FloorInfo { package: package.to_owned(), version: version.to_owned() })
        }
        _ => Err("expected PACKAGE=VERSION, such as libhelper4=4.0-1".to_owned()),
    }
}

fn parse_order(text: &str) -> Result<OrderInfo, String> {
    match text.split_once(',') {
        Some((first, then)) if !first.is_empty() && !then.is_empty() => {
            Ok(OrderInfo { first: first.trim().to_owned(), then: then.trim().to_owned() })
        }
        _ => Err("expected FIRST,THEN, such as option-pack,service-pack".to_owned()),
    }
}

fn draft_request(
    kind: BaselineKind,
    from: SourceNodes,
    rules: Rules,
    options: &SigningOptions,
) -> BaselineDraftRequest {
    BaselineDraftRequest {
        nodes: from.nodes.iter().map(ToString::to_string).collect(),
        right: from.right.map(|node| node.to_string()),
        reason: options.reason.clone(),
        hold_s: options.hold.map(|hold| hold.as_secs()),
        floors: rules.floor,
        drop_floors: rules.drop_floor,
        order: rules.order,
        drop_order: rules.drop_order,
        ..BaselineDraftRequest::new(kind)
    }
}

pub(super) async fn capture(args: Capture, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let request = draft_request(BaselineKind::Capture, args.from, args.rules, &args.options);
    draft_and_install(request, args.options, context).await
}

pub(super) async fn raise(args: Raise, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if let Some(file) = &args.file {
        let mut signed = read_baseline_file(file)?;
        add_signatures(&mut signed, &args.options.key)?;
        return install(signed, &args.options, context).await;
    }
    let request = draft_request(BaselineKind::Raise, args.from, args.rules, &args.options);
    draft_and_install(request, args.options, context).await
}

pub(super) async fn rollback(args: Rollback, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let mut rollback =
        draft_request(BaselineKind::Rollback, SourceNodes::default(), Rules::default(), &args.options);
    rollback.to = args.to;
    let target = match draft_and_sign(rollback, &args.options, context).await? {
        DraftOutcome::Signed(signed) => {
            BaselineInstall { signed, cluster_signs: !args.options.without_cluster }
        }
        DraftOutcome::Finished(exit) => return Ok(exit),
    };
    let options = rollout::RolloutOptions {
        soak: args.soak,
        no_wait: args.no_wait,
        dry_run: false,
        format: args.options.format,
    };
    let request =
        RolloutRequest { target: Some(target), soak_s: options.soak.as_secs(), ..RolloutRequest::default() };
    repair::start_rollout(&request, &options, context).await
}

pub(super) async fn waive(args: Waive, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let mut request =
        draft_request(BaselineKind::Rules, SourceNodes::default(), Rules::default(), &args.options);
    request.waive = args.paths.iter().map(ToString::to_string).collect();
    request.waive_on = args.node.map(|node| node.to_string());
    draft_and_install(request, args.options, context).await
}

async fn draft_and_install(
    request: BaselineDraftRequest,
    options: SigningOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    match draft_and_sign(request, &options, context).await? {
        DraftOutcome::Signed(signed) => install(signed, &options, context).await,
        DraftOutcome::Finished(exit) => Ok(exit),
    }
}

/// The result of drafting a baseline.
enum DraftOutcome {
    /// The draft is ready to be installed.
    Signed(SignedText),
    /// The command is complete: a dry run, `--out`, or nothing to change.
    Finished(Exit),
}

async fn draft_and_sign(
    request: BaselineDraftRequest,
    options: &SigningOptions,
    context: &mut Context<'_>,
) -> Result<DraftOutcome, CliError> {
    let width = context.out.width();
    let draft = context.client()?.baseline_draft(&request).await?;
    // An additional signature on identical content still counts as a change.
    if draft.needless
        && options.key.is_empty()
        && options.out.is_none()
        && request.kind != BaselineKind::Rollback
    {
        let current = draft.generation.saturating_sub(1);
        context.out.message(&format!("baseline {current} is already up to date; nothing was changed"));
        options.format.print_if_json(&draft, context.out)?;
        return Ok(DraftOutcome::Finished(Exit::Done));
    }
    match options.format.json {
        false => context.out.data(&baseline::draft(&draft, width))?,
        true if options.dry_run || options.out.is_some() => context.out.json(&draft)?,
        // The only document is the result of the installation.
        true => {}
    }
    if options.dry_run {
        context.out.message("nothing was changed");
        let changes = !draft.changes.is_empty() || !draft.lowered.is_empty();
        return Ok(DraftOutcome::Finished(if changes { Exit::WouldChange } else { Exit::Done }));
    }
    let mut signed = SignedText { text: draft.text, signatures: Vec::new() };
    add_signatures(&mut signed, &options.key)?;
    if let Some(path) = &options.out {
        write_baseline_file(path, &signed)?;
        context.out.message(&format!(
            "wrote baseline {} to {}; nothing is installed yet",
            draft.generation,
            path.display()
        ));
        context.out.message(&format!(
            "next: steadfast baseline sign {0} --key FILE, then steadfast baseline raise --file {0}",
            path.display()
        ));
        return Ok(DraftOutcome::Finished(Exit::Done));
    }
    Ok(DraftOutcome::Signed(signed))
}

async fn install(
    signed: SignedText,
    options: &SigningOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let request = BaselineInstall { signed, cluster_signs: !options.without_cluster };
    let done = context.client()?.baseline_install(&request).await?;
    options.format.print_change(&done, context.out)?;
    Ok(Exit::Done)
}

fn add_signatures(signed: &mut SignedText, keys: &[PathBuf]) -> Result<(), CliError> {
    for path in keys {
        let key = SignerKey::read(path)?;
        let signature = key.sign(&signed.text)?;
        signed.signatures.retain(|existing| existing.signer != signature.signer);
        signed.signatures.push(SignatureInfo { signer: signature.signer, signature: signature.signature });
    }
    Ok(())
}

fn read_baseline_file(path: &std::path::Path) -> Result<SignedText, CliError> {
    let text = files::read_text(path, "the baseline", BASELINE_BYTES_MAX)?;
    let failed = || {
        CliError::new(format!("{} is not a valid baseline file", path.display()))
            .next("steadfast baseline capture --out FILE")
    };
    let signed: SignedText =
        serde_json::from_slice(text.as_bytes()).map_err(|error| failed().because(error))?;
    // Only the format is checked here. The node validates the content.
    let inner = SignedBaseline { text: signed.text.clone(), signatures: Vec::new() };
    inner.baseline().map_err(|error| failed().because(error))?;
    Ok(signed)
}

fn write_baseline_file(path: &std::path::Path, signed: &SignedText) -> Result<(), CliError> {
    let failed = |error: &dyn std::fmt::Display| {
        CliError::new(format!("cannot write {}", path.display())).because(error)
    };
    let text = serde_json::to_string_pretty(signed).map_err(|error| failed(&error))?;
    // Write a temporary file and rename it, so that an interrupted write cannot lose earlier signatures.
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(std::path::Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(dir).map_err(|error| failed(&error))?;
    std::io::Write::write_all(&mut file, format!("{text}\n").as_bytes()).map_err(|error| failed(&error))?;
    file.persist(path).map_err(|error| failed(&error))?;
    Ok(())
}

pub(super) fn sign(args: &Sign, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let mut signed = read_baseline_file(&args.file)?;
    add_signatures(&mut signed, &args.key)?;
    write_baseline_file(&args.file, &signed)?;
    let names: Vec<String> = signed.signatures.iter().map(|signature| sanitize(&signature.signer)).collect();
    context.out.message(&format!("{} is signed by {}", args.file.display(), names.join(", ")));
    let result = serde_json::json!({ "file": args.file.to_string_lossy(), "signers": names });
    args.format.print_if_json(&result, context.out)?;
    Ok(Exit::Done)
}
