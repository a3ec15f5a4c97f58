//! `steadfast secret`: values that the cluster configuration refers to by name.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::paint::sanitize;
use crate::prompt::read_without_echo;
use crate::table::table;
use api::{SecretInfo, SecretRequest};
use model::stored::SECRET_BYTES_MAX;
use model::{Secret, SecretName};
use std::io::{self, IsTerminal as _};

/// The size limit of the input: a value and its line ending.
const INPUT_BYTES_MAX: u64 = SECRET_BYTES_MAX as u64 + 2;

/// The `secret` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the secrets and their users, without the values
    List(Format),
    /// Create or change a secret, reading the value from standard input
    ///
    /// On a terminal, the command prompts for one line and does not echo it. Otherwise it reads all input, and removes
    /// one final line ending. Refer to the secret as `{ secret = "NAME" }` in the cluster configuration.
    Set(Target),
    /// Remove a secret that the cluster configuration does not refer to
    Remove(Target),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// Secret name
    name: SecretName,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let (done, format) = match command {
        Command::List(format) => return print_secrets(&client.list_secrets().await?, format, context),
        Command::Set(Target { name, format }) => {
            let request = SecretRequest { value: read_value(&name, context)?, name: name.into() };
            (client.set_secret(&request).await?, format)
        }
        Command::Remove(Target { name, format }) => (client.remove_secret(&name).await?, format),
    };
    match format.json {
        true => context.out.json(&done)?,
        false => context.out.message(&format!("{} (revision {})", sanitize(&done.text), done.revision)),
    }
    Ok(Exit::Done)
}

fn read_value(name: &SecretName, context: &mut Context<'_>) -> Result<Secret, CliError> {
    let input = match io::stdin().is_terminal() {
        true => prompt_without_echo(name, context)?,
        false => files::read_stdin("the value", INPUT_BYTES_MAX)?,
    };
    Ok(Secret::new(input.strip_suffix("\r\n").or_else(|| input.strip_suffix('\n')).unwrap_or(&input)))
}

fn prompt_without_echo(name: &SecretName, context: &mut Context<'_>) -> Result<String, CliError> {
    read_without_echo(&format!("enter the value of secret {name}:"), context.out)?.ok_or_else(|| {
        CliError::new(format!("secret `{name}` was not set"))
            .because("the input was interrupted or is not UTF-8")
    })
}

fn print_secrets(all: &[SecretInfo], format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let row = |secret: &SecretInfo| {
        [&secret.name, &secret.changed, &secret.by, &secret.used_by.join(", ")]
            .map(|cell| sanitize(cell))
            .to_vec()
    };
    match format.json {
        true => context.out.json(&all)?,
        false => {
            let (rows, width) = (all.iter().map(row).collect(), context.out.width());
            context.out.data(&table(&["NAME", "CHANGED", "BY", "USED BY"], rows, width))?;
        }
    }
    Ok(Exit::Done)
}
