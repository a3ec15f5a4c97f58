//! Why a group is where it is.

use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::offline::{Given, Question};
use crate::render::groups;
use crate::render::plan::explained;
use planner::answer::Explained;

pub(super) async fn run(
    what: &str,
    given: &Given,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, Failure> {
    let question = Question::ask(given, context).await?;
    let group = question.group(what)?;
    let plan = planner::plan(&question.spec, &question.view);
    let report = planner::explain(&question.spec, &question.view, &group.name)
        .ok_or_else(|| Failure::new(format!("there is no group named `{what}`")))?;
    let width = context.out.width();
    let is_now = given.file.is_none() && given.at.is_none() && given.suppose.is_empty() && !format.json;
    let takeover = if is_now { takeover(what, width, context).await } else { String::new() };
    let out = &mut *context.out;
    out.say_block(&question.remarks);
    if format.json {
        out.json(&Explained::new(group, &report, &plan))?;
    } else {
        let mut text = explained(&question, &report, &plan, width);
        text.push_str(&takeover);
        out.data(&text)?;
    }
    Ok(Exit::Done)
}

/// The group's forecast, and the terms of its takeover wait. Empty if no node responds.
async fn takeover(what: &str, width: Option<u16>, context: &Context<'_>) -> String {
    let Ok(client) = context.client() else { return String::new() };
    let groups = client.groups().await.unwrap_or_default();
    let Some(group) = groups.iter().find(|group| group.name == what) else { return String::new() };
    let wait = groups::takeover(group, width);
    let wait = if wait.is_empty() { wait } else { format!("\nlease wait before a takeover:\n{wait}") };
    groups::forecast(group, width) + &wait
}
