//! `steadfast type`: resource types and their availability on each node.

mod test;

use super::{Format, not_found};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::out::Out;
use crate::paint::{Tone, clean, tone};
use crate::render::types;
use api::client::{Client, ClientError};
use api::{ProblemKind, Silent};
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

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let width = context.out.width();
    match command {
        Command::Test(args) => return test::run(args, context).await,
        Command::List(format) => {
            let found = context.client()?.types(format.json).await?;
            if format.json {
                context.out.json(&found.types)?;
            } else {
                context.out.data(&types::list(&found.types, width))?;
            }
            name_silent(&found.silent, context.out);
        }
        Command::Show { name, format } => {
            let client = context.client()?;
            let info = match client.resource_type(&name).await {
                Ok(info) => info,
                Err(error) => return Err(with_nearest(&client, &name, error).await),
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
fn name_silent(silent: &[Silent], out: &mut Out) {
    for Silent { node, reason } in silent {
        let text = format!("the resource types of {node} are unknown because it did not respond: {reason}");
        out.say(&format!("{} {}", tone("warning:", Tone::Doubt), clean(&text)));
    }
}

/// Converts `error`, and suggests a similar name if no node knows the type.
async fn with_nearest(client: &Client, name: &TypeName, error: ClientError) -> Failure {
    let is_unknown = matches!(&error, ClientError::Problem(why) if why.kind == ProblemKind::NotFound);
    match client.types(false).await {
        Ok(known) if is_unknown && known.silent.is_empty() => {
            let names = known.types.iter().map(|info| info.name.as_str());
            not_found("resource type", name.as_str(), names, "steadfast type list")
        }
        _ => error.into(),
    }
}
