//! `steadfast plan --history`: lists earlier plans.

use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::{Tone, sanitize, tone};
use crate::render::plan::history;
use api::PlansQuery;

pub(super) async fn run(
    limit: Option<u32>,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let found = context.client()?.plans(&PlansQuery { limit }).await?;
    let out = &mut *context.out;
    if format.json {
        out.json(&found.plans)?;
    } else {
        let width = out.width();
        out.data(&history(&found.plans, width))?;
    }
    for silent in &found.silent {
        let prefix = tone("warning:", Tone::Warning);
        let text =
            format!("the plans of {} are missing because it did not respond: {}", silent.node, silent.reason);
        out.message(&format!("{prefix} {}", sanitize(&text)));
    }
    Ok(Exit::Done)
}
