//! `steadfast plan --history`: lists earlier plans.

use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::paint::{Tone, clean, tone};
use crate::render::plan::history;
use api::PlansQuery;

pub(super) async fn run(
    limit: Option<u32>,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, Failure> {
    let found = context.client()?.plans(&PlansQuery { limit }).await?;
    let out = &mut *context.out;
    if format.json {
        out.json(&found.plans)?;
    } else {
        let width = out.width();
        out.data(&history(&found.plans, width))?;
    }
    for silent in &found.silent {
        let prefix = tone("warning:", Tone::Doubt);
        let text = format!("the plans of {} are missing because it did not respond: {}", silent.node, silent.reason);
        out.say(&format!("{prefix} {}", clean(&text)));
    }
    Ok(Exit::Done)
}
