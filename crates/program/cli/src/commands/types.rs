//! `steadfast type`: resource types and their availability on each node.

mod test;

use super::{Format, not_found};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::out::Out;
use crate::paint::{Tone, sanitize, tone};
use crate::render::types;
use api::client::{Client, ClientError};
use api::{ProblemKind, UnresponsiveNode};
use model::TypeName;

/// The `type` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the resource types and the nodes on which each is available
    ///
    /// With --json, the output includes the metadata of every type. This runs each agent and takes several seconds.
    List(Format),
    /// Show the parameters of a resource type and its availability on each node
    Show {
        /// Resource type name
        #[arg(value_name = "TYPE")]
        name: TypeName,
        #[command(flatten)]
        format: Format,
    },
    Test(test::Args),
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let width = context.out.width();
    match command {
        Command::Test(args) => return test::run(args, context).await,
        Command::List(format) => {
            let found = context.client()?.types(&api::TypeQuery { described: Some(format.json) }).await?;
            if format.json {
                context.out.json(&found.types)?;
            } else {
                context.out.data(&types::list(&found.types, width))?;
            }
            warn_unresponsive(&found.silent, context.out);
        }
        Command::Show { name, format } => {
            let client = context.client()?;
            let info = match client.resource_type(&name).await {
                Ok(info) => info,
                Err(error) => return Err(type_lookup_error(&client, &name, error).await),
            };
            if format.json {
                context.out.json(&info)?;
            } else {
                context.out.data(&types::show(&info, width))?;
            }
        }
    }
    Ok(Exit::Done)
}

/// Prints a warning for each node whose resource types are unknown.
fn warn_unresponsive(silent: &[UnresponsiveNode], out: &mut Out) {
    for UnresponsiveNode { node, reason } in silent {
        let text = format!("the resource types of {node} are unknown because it did not respond: {reason}");
        out.message(&format!("{} {}", tone("warning:", Tone::Warning), sanitize(&text)));
    }
}

/// Converts `error`, and suggests a similar name if no node knows the type.
async fn type_lookup_error(client: &Client, name: &TypeName, error: ClientError) -> CliError {
    let is_unknown = matches!(&error, ClientError::Problem(why) if why.kind == ProblemKind::NotFound);
    match client.types(&api::TypeQuery { described: Some(false) }).await {
        Ok(known) if is_unknown && known.silent.is_empty() => {
            let names = known.types.iter().map(|info| info.name.as_str());
            not_found("resource type", name.as_str(), names, "steadfast type list")
        }
        _ => error.into(),
    }
}
