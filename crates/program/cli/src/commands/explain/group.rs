//! Explains the placement of a group.

use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::offline::{Scenario, ScenarioOptions};
use crate::render::groups;
use crate::render::plan::group_explanation;
use planner::json_output::GroupExplanation;

pub(super) async fn run(
    name: &str,
    given: &ScenarioOptions,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let scenario = Scenario::load(given, context).await?;
    let group = scenario.group(name)?;
    let plan = planner::plan(&scenario.spec, &scenario.view);
    let report = planner::explain(&scenario.spec, &scenario.view, &group.name)
        .ok_or_else(|| CliError::new(format!("there is no group named `{name}`")))?;
    let width = context.out.width();
    let is_now = given.file.is_none() && given.at.is_none() && given.suppose.is_empty() && !format.json;
    let takeover = if is_now { render_takeover(name, width, context).await } else { String::new() };
    let out = &mut *context.out;
    out.message_block(&scenario.remarks);
    if format.json {
        out.json(&GroupExplanation::new(group, &report, &plan))?;
    } else {
        let mut text = group_explanation(&scenario, &report, &plan, width);
        text.push_str(&takeover);
        out.data(&text)?;
    }
    Ok(Exit::Done)
}

/// Renders the group's failures, its forecast and the breakdown of its takeover delay. Empty if no node responds.
async fn render_takeover(name: &str, width: Option<u16>, context: &Context<'_>) -> String {
    let Ok(client) = context.client() else { return String::new() };
    let groups = client.groups().await.unwrap_or_default();
    let Some(group) = groups.iter().find(|group| group.name == name) else { return String::new() };
    let wait = groups::takeover(group, width);
    let wait = if wait.is_empty() { wait } else { format!("\nlease wait before a takeover:\n{wait}") };
    groups::failures(std::slice::from_ref(group), width) + &groups::forecast(group, width) + &wait
}
