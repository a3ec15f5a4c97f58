//! `steadfast cluster rotate-keys`: replaces the cluster CA, the certificates of the members and the cluster's keys.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use api::KeyRotationStatus;

/// Replace the cluster CA, the certificates of all members and the cluster's keys
///
/// No group is interrupted. A member that is down gets its new certificate when it returns. Console sessions and unused
/// join tokens end. The command lists the clients that need the new CA certificate, and the secrets and published
/// keys that you must change yourself. First evict a node that you no longer trust, and revoke the credentials that it
/// knew.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Show the state of the latest rotation and what remains to do, without starting one
    #[arg(long)]
    status: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let rotation = if args.status { client.key_rotation().await? } else { client.rotate_keys().await? };
    if rotation.stale && args.status && !args.format.json {
        context
            .out
            .message("warning: this node has no quorum, so this state may be stale; see `steadfast status`");
    }
    match args.format.json {
        true => context.out.json(&rotation)?,
        false => context.out.data(&render_rotation(&rotation))?,
    }
    if args.status || rotation.complete {
        return Ok(Exit::Done);
    }
    Err(CliError::new("the rotation is not complete yet")
        .because("it continues by itself while the cluster has quorum")
        .next("steadfast cluster rotate-keys --status"))
}

fn render_rotation(rotation: &KeyRotationStatus) -> String {
    let (Some(began), Some(by)) = (&rotation.began, &rotation.by) else {
        return "the keys of this cluster have not been rotated\n".to_owned();
    };
    let state = match rotation.complete {
        true => "is complete: the previous keys are rejected",
        false => "is in progress: the previous heartbeat key is still accepted",
    };
    let mut text = sanitize(&format!("the rotation that {by} began at {began} {state}")) + "\n";
    let keys = rotation.published_keys.iter().map(|key| format!("{} of group {}", key.path, key.group));
    for (heading, items) in [
        (
            "these members keep their previous certificate until they are up and can store a new one:",
            &rotation.pending,
        ),
        (
            "the clients of these credentials need the new CA certificate; if an evicted node knew one, run \
             `steadfast credential revoke NAME` and rotate again:",
            &rotation.credentials,
        ),
        ("change these secrets (`steadfast secret set NAME`):", &rotation.secrets),
        ("replace these private keys (`steadfast files publish GROUP`):", &keys.collect()),
    ] {
        if !items.is_empty() {
            text.extend([heading, "\n"]);
            text.extend(items.iter().map(|item| format!("  {}\n", sanitize(item))));
        }
    }
    text + "also change the passwords in the cluster configuration, in published files, in databases, in fence device \
            files and of a tiebreaker\n\
            then run `steadfast backup FILE`: earlier backups restore the previous secrets and signing key\n\
            the CA certificate for clients (--ca accepts a file with this entire output) is:\n"
        + &rotation.ca_certificate.lines().map(|line| sanitize(line) + "\n").collect::<String>()
}
