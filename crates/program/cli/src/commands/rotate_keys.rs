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
/// keys that you must change yourself. Evict a node that you no longer trust before you run it.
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
        ("these members get a new certificate when they are up:", &rotation.pending),
        (
            "the clients of these credentials need the new CA certificate; revoke any that an evicted node knew:",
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
    text + "passwords in the cluster configuration, in fence device files and of a tiebreaker were not changed\n\
            the CA certificate for clients and browsers is:\n"
        + &rotation.ca_certificate.lines().map(|line| sanitize(line) + "\n").collect::<String>()
}
