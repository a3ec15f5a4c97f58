//! `steadfast component`: the files that resources depend on, compared with the baseline.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::components;
use api::{Components, NodeComponents};
use model::{AbsolutePath, NodeName};
use std::collections::BTreeSet;

/// The `component` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Rescan the components on all nodes and summarize what depends on them
    ///
    /// A component is a file that a resource needs on a node: its agent or plug-in, the programs that it calls, and
    /// the libraries that those programs load. Components are discovered by static analysis; nothing is executed.
    /// The daemon monitors them continuously, so a manual scan is needed only to confirm its results.
    Scan(NodeFilter),
    /// List the components that the daemon has found on each node
    List(NodeFilter),
    /// Show the state of a component on each node and the resources that depend on it
    Show {
        /// Absolute path of the component
        #[arg(value_name = "PATH")]
        path: AbsolutePath,
        #[command(flatten)]
        format: Format,
    },
    /// Compare nodes with the baseline, or two nodes with each other
    ///
    /// The exit code is 3 if there are differences.
    Diff {
        /// Node to compare [default: all nodes]
        #[arg(value_name = "NODE")]
        one: Option<NodeName>,
        /// Compare with this node instead of the baseline
        #[arg(value_name = "OTHER")]
        other: Option<NodeName>,
        #[command(flatten)]
        format: Format,
    },
}

/// The node filter and the output format.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeFilter {
    /// Show only this node
    #[arg(long, value_name = "NODE")]
    node: Option<NodeName>,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let width = context.out.width();
    let fresh = matches!(command, Command::Scan(_));
    let mut found = context.client()?.components(&api::ComponentsQuery { fresh: Some(fresh) }).await?;
    let silent = found.silent.clone();
    let mut exit = Exit::Done;
    match command {
        Command::Scan(filter) | Command::List(filter) => {
            retain_node(&mut found, filter.node.as_ref(), &silent)?;
            if filter.format.json {
                context.out.json(&found)?;
            } else if fresh {
                context.out.data(&components::scan(&found, width))?;
            } else {
                context.out.data(&components::list(&found, width))?;
            }
        }
        Command::Show { path, format } => {
            let path = path.to_string();
            let is_known = |node: &NodeComponents| node.components.iter().any(|file| file.path == path);
            if !found.nodes.iter().any(is_known) {
                let what = format!("no resource in this cluster depends on {path}");
                return Err(CliError::new(what).next("steadfast component list"));
            }
            if format.json {
                context.out.json(&components::collect_component(&found, &path))?;
            } else {
                context.out.data(&components::show(&found, &path, width))?;
            }
        }
        Command::Diff { one, other, format } => {
            let differs = diff(&mut found, one.as_ref(), other.as_ref(), &silent, format, context)?;
            if differs {
                exit = Exit::WouldChange;
            }
        }
    }
    for silent in &silent {
        context.out.message(&format!("{} did not respond: {}", silent.node, silent.reason));
    }
    Ok(exit)
}

/// Removes all nodes except `node` from `found`, if a node is given.
fn retain_node(
    found: &mut Components,
    node: Option<&NodeName>,
    silent: &[api::UnresponsiveNode],
) -> Result<(), CliError> {
    let Some(node) = node else { return Ok(()) };
    find_node(found, node, silent)?;
    found.nodes.retain(|entry| entry.node == node.as_str());
    Ok(())
}

fn find_node<'f>(
    found: &'f Components,
    node: &NodeName,
    silent: &[api::UnresponsiveNode],
) -> Result<&'f NodeComponents, CliError> {
    found.nodes.iter().find(|entry| entry.node == node.as_str()).ok_or_else(|| {
        match silent.iter().find(|entry| entry.node == node.as_str()) {
            Some(silent) => CliError::new(format!("{node} did not respond")).because(&silent.reason),
            None => CliError::new(format!("there is no node {node}")).next("steadfast node list"),
        }
    })
}

fn diff(
    found: &mut Components,
    first: Option<&NodeName>,
    other: Option<&NodeName>,
    silent: &[api::UnresponsiveNode],
    format: Format,
    context: &mut Context<'_>,
) -> Result<bool, CliError> {
    let width = context.out.width();
    if let (Some(first), Some(other)) = (first, other) {
        let (first, other) = (find_node(found, first, silent)?, find_node(found, other, silent)?);
        let differences = components::compare_nodes(first, other);
        if format.json {
            context.out.json(&differences)?;
        } else {
            context.out.data(&components::differences(first, other, &differences, width))?;
        }
        return Ok(!differences.is_empty());
    }
    retain_node(found, first, silent)?;
    if found.baseline.is_none() {
        let what = "there is no baseline to compare with";
        return Err(CliError::new(what)
            .because("no baseline has been captured yet")
            .next("steadfast baseline capture"));
    }
    if format.json {
        let rows: Vec<_> =
            found.nodes.iter().map(|entry| (entry.node.clone(), entry.findings.clone())).collect();
        context.out.json(&rows.into_iter().collect::<std::collections::BTreeMap<_, _>>())?;
    } else {
        context.out.data(&components::findings(found, width))?;
    }
    let differing: BTreeSet<&str> =
        found.nodes.iter().filter(|entry| entry.differ > 0).map(|entry| entry.node.as_str()).collect();
    Ok(!differing.is_empty())
}
