//! `steadfast resource`: manages individual resources.

use super::{Format, not_found};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::render::groups;
use api::{GroupShown, ResourceShown, ResourceVerb};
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
    },
    /// Clear the failures of a resource, so that it is retried on all eligible nodes
    Clear {
        /// Resource name, or GROUP/RESOURCE if the name is ambiguous
        #[arg(value_name = "RESOURCE")]
        name: String,
    },
    /// Restart a resource and its dependents on their current node
    Restart {
        /// Resource name, or GROUP/RESOURCE if the name is ambiguous
        #[arg(value_name = "RESOURCE")]
        name: String,
    },
}

/// A resource with its group and owner.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Placed<'a> {
    /// The name of the group.
    pub(crate) group: &'a str,
    /// The node that owns the group, or a comma-separated list for a clone.
    pub(crate) owner: Option<&'a str>,
    /// The resource.
    #[serde(flatten)]
    pub(crate) resource: &'a ResourceShown,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let groups = context.groups().await?;
    let all = placed(&groups);
    let width = context.out.width();
    match command {
        Command::List(Format { json: true }) => context.out.json(&all)?,
        Command::List(_) => context.out.data(&groups::resources(&all, width))?,
        Command::Fail { name } => act(find(&all, &name)?, ResourceVerb::Fail, context).await?,
        Command::Clear { name } => act(find(&all, &name)?, ResourceVerb::Clear, context).await?,
        Command::Restart { name } => act(find(&all, &name)?, ResourceVerb::Restart, context).await?,
        Command::Show { name, format } => {
            let found = find(&all, &name)?;
            if format.json {
                context.out.json(found)?;
            } else {
                context.out.data(&groups::resource(found, width))?;
            }
        }
    }
    Ok(Exit::Done)
}

async fn act(found: &Placed<'_>, verb: ResourceVerb, context: &mut Context<'_>) -> Result<(), Failure> {
    let done = context.client()?.resource_act(found.group, &found.resource.name, verb).await?;
    context.out.say(&done.text);
    Ok(())
}

fn placed<'a>(groups: &'a [GroupShown]) -> Vec<Placed<'a>> {
    let entries_of = |group: &'a GroupShown| {
        let GroupShown { name, owner, resources, .. } = group;
        resources.iter().map(|resource| Placed { group: name, owner: owner.as_deref(), resource })
    };
    groups.iter().flat_map(entries_of).collect()
}

fn find<'a>(all: &'a [Placed<'a>], given: &str) -> Result<&'a Placed<'a>, Failure> {
    let matches = |entry: &&Placed<'_>| match given.split_once('/') {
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
            Err(Failure::new(format!(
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
    fn a_resource_is_found_by_its_name_and_by_its_group_where_that_is_not_enough() {
        let mut groups = samples::three_nodes().groups;
        let single = groups.clone();
        assert_eq!(find(&placed(&single), "ip").unwrap().group, "web");
        groups.push(GroupShown { name: "mail".to_owned(), ..groups[0].clone() });
        let several = find(&placed(&groups), "ip").unwrap_err().render();
        assert!(several.contains("web, mail") && several.contains("web/ip"), "{several}");
        assert_eq!(find(&placed(&groups), "mail/ip").unwrap().group, "mail");
        let missing = find(&placed(&single), "sit").unwrap_err().render();
        assert!(missing.contains("did you mean `site`?"), "{missing}");
    }
}
