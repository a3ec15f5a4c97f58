//! `steadfast baseline signer`: signers and their keys.

use crate::commands::{Format, duration};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files::{self, NewFiles};
use crate::paint::sanitize;
use crate::table::table;
use api::{SignerInfo, SignerRequest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baselines::signature;
use model::stored::BaselineSignature;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The `baseline signer` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Generate a key pair for a signer
    ///
    /// The files are readable only by their owner, and no node is contacted. Keep NAME.key private, and pass the
    /// contents of NAME.pub to `steadfast baseline signer add`.
    New {
        /// Signer name
        #[arg(value_name = "NAME")]
        name: String,
        /// Directory in which to write the key files
        #[arg(long, value_name = "DIR", default_value = ".")]
        out: PathBuf,
        #[command(flatten)]
        format: Format,
    },
    Add(Add),
    /// List the enrolled signers
    List(Format),
    /// Remove a signer
    Remove {
        /// Signer name
        #[arg(value_name = "NAME")]
        name: String,
        #[command(flatten)]
        format: Format,
    },
}

/// Enrol a signer
///
/// The cluster itself is enrolled as the first signer when the first baseline is installed. Once two signers are
/// enrolled, a downgrade requires both signatures.
#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    /// Signer name
    #[arg(value_name = "NAME")]
    name: String,
    /// Public key of the signer (the contents of NAME.pub)
    #[arg(long, value_name = "KEY")]
    public_key: String,
    /// Validity period, such as 365d [default: until the signer is removed]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    format: Format,
}

/// A signer's private key. The file format is `NAME SEED`.
pub(crate) struct SignerKey {
    name: String,
    seed: String,
}

impl SignerKey {
    pub(crate) fn read(path: &Path) -> Result<Self, CliError> {
        let hint = "steadfast baseline signer new NAME";
        let text = files::read_text(path, "the key", 4 << 10).map_err(|failure| failure.next(hint))?;
        let failed = |why: &str| {
            CliError::new(format!("{} is not a signer key", path.display())).because(why).next(hint)
        };
        let (name, seed) = text.trim().split_once(' ').ok_or_else(|| failed("expected a name and a key"))?;
        signature::public_key(seed).map_err(|error| failed(&error.to_string()))?;
        Ok(Self { name: name.to_owned(), seed: seed.to_owned() })
    }

    /// Signs the text of a bundle.
    pub(crate) fn sign_bundle(&self, text: &str) -> Result<BaselineSignature, CliError> {
        signature::sign_bundle(&self.name, &self.seed, text).map_err(|error| CliError::new(error.to_string()))
    }

    pub(crate) fn sign(&self, text: &str) -> Result<BaselineSignature, CliError> {
        signature::sign(&self.name, &self.seed, text).map_err(|error| CliError::new(error.to_string()))
    }
}

pub(super) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let width = context.out.width();
    match command {
        Command::New { name, out, format } => return generate_key_pair(&name, &out, format, context),
        Command::Add(Add { name, public_key, ttl, format }) => {
            let ttl_s = ttl.map(|ttl| ttl.as_secs());
            let done = context.client()?.signer_add(&SignerRequest { name, public_key, ttl_s }).await?;
            format.print_change(&done, context.out)?;
        }
        Command::List(format) => {
            let signers = context.client()?.signers().await?;
            if format.json {
                context.out.json(&signers)?;
            } else {
                context.out.data(&render_signers(&signers, width))?;
            }
        }
        Command::Remove { name, format } => {
            let done = context.client()?.signer_remove(&name).await?;
            format.print_change(&done, context.out)?;
        }
    }
    Ok(Exit::Done)
}

fn generate_key_pair(
    name: &str,
    out: &Path,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '@');
    if name.is_empty() || name.len() > 64 || name.starts_with('.') || !name.chars().all(is_plain) {
        return Err(CliError::usage(format!("invalid signer name `{name}`"))
            .because("expected 1 to 64 letters, digits, `.`, `_`, `-` and `@`"));
    }
    let mut seed = [0_u8; 32];
    let failed = |error: &dyn std::fmt::Display| CliError::new("cannot generate a key").because(error);
    let filled = rustix::rand::getrandom(&mut seed, rustix::rand::GetRandomFlags::empty());
    if filled.map_err(|error| failed(&std::io::Error::from(error)))? != seed.len() {
        return Err(failed(&"the kernel returned too few random bytes"));
    }
    let seed = STANDARD.encode(seed);
    let public_key = signature::public_key(&seed).map_err(|error| failed(&error))?;
    let (private, public) = (format!("{name}.key"), format!("{name}.pub"));
    let files = NewFiles::create(out, &[&private, &public])?;
    let wrote = files.fill(&[format!("{name} {seed}\n"), format!("{public_key}\n")])?;
    let paths: Vec<_> = wrote.iter().map(|path| path.display().to_string()).collect();
    for path in &paths {
        context.out.message(&format!("wrote {path}"));
    }
    format.print_if_json(
        &serde_json::json!({ "name": name, "public_key": public_key, "files": paths }),
        context.out,
    )?;
    context.out.message(&format!("next: steadfast baseline signer add {name} --public-key {public_key}"));
    Ok(Exit::Done)
}

/// Returns whether the timestamp `at` has passed, according to the local clock.
fn has_expired(at: &str) -> bool {
    at.parse::<jiff::Timestamp>().is_ok_and(|at| at <= jiff::Timestamp::now())
}

fn render_signers(signers: &[SignerInfo], width: Option<u16>) -> String {
    if signers.is_empty() {
        return "no signers; the cluster is enrolled when the first baseline is installed\n".to_owned();
    }
    let row = |signer: &SignerInfo| {
        let key = if signer.held_by_cluster { "cluster" } else { "personal" };
        let expires = match &signer.expires {
            None => "never".to_owned(),
            Some(at) if has_expired(at) => format!("expired {}", sanitize(at)),
            Some(at) => sanitize(at),
        };
        vec![
            sanitize(&signer.name),
            key.to_owned(),
            expires,
            sanitize(&signer.by),
            sanitize(&signer.public_key),
        ]
    };
    table(&["NAME", "KEY", "EXPIRES", "ENROLLED BY", "PUBLIC KEY"], signers.iter().map(row).collect(), width)
}
