//! `steadfast attribute`: cluster and node attributes, which rules and resource agents use.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::table::table;
use api::Attribute;

/// The `attribute` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the attributes set by commands and resource agents
    List(Format),
    /// Set an attribute; rules see a cluster attribute on every node
    Set {
        #[command(flatten)]
        target: Target,
        /// Attribute value
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Remove an attribute
    Unset(Target),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// Attribute name
    name: String,
    /// Node that the attribute belongs to [default: the whole cluster]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (Target { name, node, format }, value) = match command {
        Command::List(format) => return list(format, context).await,
        Command::Set { target, value } => (target, Some(value)),
        Command::Unset(target) => (target, None),
    };
    let done = context.client()?.set_attribute(&Attribute { name, value, node }).await?;
    format.print_change(&done, context.out)?;
    Ok(Exit::Done)
}

async fn list(format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (all, width) = (context.client()?.attributes().await?, context.out.width());
    let row = |attr: &Attribute| {
        [&attr.name, attr.node.as_deref().unwrap_or("all"), attr.value.as_deref().unwrap_or("")]
            .map(sanitize)
            .to_vec()
    };
    match format.json {
        true => context.out.json(&all)?,
        false => {
            context.out.data(&table(&["NAME", "NODE", "VALUE"], all.iter().map(row).collect(), width))?;
        }
    }
    Ok(Exit::Done)
}
