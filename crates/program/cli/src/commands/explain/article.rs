//! Explains an article. The articles are built in, so no daemon is required.

use crate::commands::{Format, with_suggestion};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use serde_json::json;

/// Returns whether `name` is a Steadfast or Microsoft article ID. An unknown Microsoft ID counts as a mistyped
/// article only if it is in upper case, which group names never are.
pub(super) fn is_article_id(name: &str) -> bool {
    let is_numbered = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count() >= 5;
    name.to_ascii_uppercase().starts_with("SF-")
        || ::articles::find(name).is_some()
        || ["Q", "KB"].iter().any(|prefix| name.strip_prefix(prefix).is_some_and(is_numbered))
}

pub(super) fn run(name: &str, format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let Some(article) = ::articles::find(name) else {
        let all = ::articles::all().iter();
        let known = all.flat_map(|article| article.microsoft.as_deref().into_iter().chain([&*article.id]));
        let failure = CliError::new(format!("there is no article `{name}`")).next("steadfast doctor --list");
        return Err(with_suggestion(failure, &name.to_ascii_uppercase(), known));
    };
    if format.json {
        let step = |step: &::articles::Step| {
            let command =
                step.run.as_ref().or(step.decide.as_ref()).map(|command| format!("steadfast {command}"));
            json!({ "text": step.text, "command": command, "fix": step.run.is_some() })
        };
        context.out.json(&json!({
            "article": article.id, "title": article.title, "microsoft": article.microsoft,
            "applies_to": article.applies_to, "symptoms": article.symptoms, "cause": article.cause,
            "resolution": article.resolution.iter().map(step).collect::<Vec<_>>(), "events": article.events,
        }))?;
    } else {
        context.out.data(&::articles::explain(article))?;
    }
    Ok(Exit::Done)
}
