//! `steadfast resource`: manages individual resources.

use super::{Format, not_found};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::groups;
use api::{GroupStatus, ResourceStatus, ResourceVerb};
use model::{GroupName, ResourceName};
use serde::Serialize;

/// The `resource` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the resources of all groups
    List(Format),
    /// Show a resource
    Show {
        /// Resource name, or GROUP/RESOURCE if the name is ambiguous
        #[arg(value_name = "RESOURCE")]
        name: String,
        #[command(flatten)]
        format: Format,
    },
    /// Inject a resource failure, as if a health check had detected it
    Fail {
        /// Resource name, or GROUP/RESOURCE if the name is ambiguous
        #[arg(value_name = "RESOURCE")]
        name: String,
        #[command(flatten)]
        format: Format,
    },
    /// Clear the failures of a resource, so that it is retried on all eligible nodes
    Clear {
        /// Resource name, or GROUP/RESOURCE if the name is ambiguous
        #[arg(value_name = "RESOURCE")]
        name: String,
        #[command(flatten)]
        format: Format,
    },
    /// Restart a resource and its dependents on their current node
    ///
    /// For `postgresql`, only the servers restart: the replicas one at a time, then the primary.
    Restart {
        /// Resource name, or GROUP/RESOURCE if the name is ambiguous
        #[arg(value_name = "RESOURCE")]
        name: String,
        #[command(flatten)]
        format: Format,
    },
}

/// A resource with its group and owner.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct ResourceEntry<'a> {
    /// The name of the group.
    pub(crate) group: &'a str,
    /// The node that owns the group, or a comma-separated list for a clone.
    pub(crate) owner: Option<&'a str>,
    /// The resource.
    #[serde(flatten)]
    pub(crate) resource: &'a ResourceStatus,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let groups = context.groups().await?;
    let all = list_resources(&groups);
    let width = context.out.width();
    match command {
        Command::List(Format { json: true }) => context.out.json(&all)?,
        Command::List(_) => context.out.data(&groups::resources(&all, width))?,
        Command::Fail { name, format } => {
            send_action(find_resource(&all, &name)?, ResourceVerb::Fail, format, context).await?;
        }
        Command::Clear { name, format } => {
            send_action(find_resource(&all, &name)?, ResourceVerb::Clear, format, context).await?;
        }
        Command::Restart { name, format } => {
            send_action(find_resource(&all, &name)?, ResourceVerb::Restart, format, context).await?;
        }
        Command::Show { name, format } => {
            let found = find_resource(&all, &name)?;
            if format.json {
                context.out.json(found)?;
            } else {
                context.out.data(&groups::resource(found, width))?;
            }
        }
    }
    Ok(Exit::Done)
}

/// Resolves `RESOURCE` or `GROUP/RESOURCE` to a configured resource.
pub(super) async fn resolve_name(
    given: &str,
    context: &Context<'_>,
) -> Result<(GroupName, ResourceName), CliError> {
    let groups = context.groups().await?;
    let all = list_resources(&groups);
    let found = find_resource(&all, given)?;
    let names = found.group.parse().ok().zip(found.resource.name.parse().ok());
    names.ok_or_else(|| CliError::new("the response has no valid resource name"))
}

async fn send_action(
    found: &ResourceEntry<'_>,
    verb: ResourceVerb,
    format: Format,
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    let done = context.client()?.resource_action(found.group, &found.resource.name, verb).await?;
    if let Some(warning) = &done.stale_read {
        context.out.print_warning(warning);
    }
    context.out.message(&done.text);
    format.print_if_json(&done, context.out)
}

fn list_resources<'a>(groups: &'a [GroupStatus]) -> Vec<ResourceEntry<'a>> {
    let entries_of = |group: &'a GroupStatus| {
        let GroupStatus { name, owner, resources, .. } = group;
        resources.iter().map(|resource| ResourceEntry { group: name, owner: owner.as_deref(), resource })
    };
    groups.iter().flat_map(entries_of).collect()
}

fn find_resource<'a>(all: &'a [ResourceEntry<'a>], given: &str) -> Result<&'a ResourceEntry<'a>, CliError> {
    let matches = |entry: &&ResourceEntry<'_>| match given.split_once('/') {
        Some((group, name)) => entry.group == group && entry.resource.name == name,
        None => entry.resource.name == given,
    };
    let found: Vec<_> = all.iter().filter(matches).collect();
    match found[..] {
        [only] => Ok(only),
        [] => {
            let names = all.iter().map(|entry| entry.resource.name.as_str());
            Err(not_found("resource", given, names, "steadfast resource list"))
        }
        [first, ..] => {
            let groups: Vec<_> = found.iter().map(|entry| entry.group).collect();
            Err(CliError::new(format!(
                "several groups have a resource named `{given}`: {}",
                groups.join(", ")
            ))
            .next(format!("steadfast resource show {}/{given}", first.group)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::samples;

    #[test]
    fn ambiguous_resource_name_requires_group() {
        let mut groups = samples::three_nodes().groups;
        let single = groups.clone();
        assert_eq!(find_resource(&list_resources(&single), "ip").unwrap().group, "web");
        groups.push(GroupStatus { name: "mail".to_owned(), ..groups[0].clone() });
        let several = find_resource(&list_resources(&groups), "ip").unwrap_err().render();
        assert!(several.contains("web, mail") && several.contains("web/ip"), "{several}");
        assert_eq!(find_resource(&list_resources(&groups), "mail/ip").unwrap().group, "mail");
        let missing = find_resource(&list_resources(&single), "sit").unwrap_err().render();
        assert!(missing.contains("did you mean `site`?"), "{missing}");
    }
}
