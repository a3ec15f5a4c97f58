//! Explains an event. The catalogue is built in, so no daemon is required.

use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use serde_json::json;

pub(super) fn run(name: &str, format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if let Some((group, _)) = name.split_once('/') {
        return Err(CliError::new(format!("`{name}` is not a group, event or article"))
            .because("a resource is explained with its group")
            .next(format!("steadfast explain {group}")));
    }
    let entry = ::events::find(name).map_err(|error| {
        let nearest = error.nearest;
        CliError::new(format!("unknown event `{}`", error.given))
            .because(format!("the closest match is {} {}", nearest.id, nearest.name))
            .next(format!("steadfast explain {}", nearest.id))
    })?;
    if format.json {
        let fields: Vec<_> = entry
            .fields
            .iter()
            .map(|field| json!({ "name": field.name, "meaning": field.meaning }))
            .collect();
        context.out.json(&json!({
            "id": entry.id, "name": entry.name, "level": entry.level.as_str(), "message": entry.message,
            "cause": entry.cause, "remedy": entry.remedy, "fields": fields,
            "articles": ::articles::for_event(entry.id).map(|article| &article.id).collect::<Vec<_>>(),
        }))?;
    } else {
        let mut text = ::events::explain(name).map_err(|error| CliError::new(error.to_string()))?;
        let mut articles = ::articles::for_event(entry.id).peekable();
        if articles.peek().is_some() {
            text.push_str("\nArticles\n");
        }
        for article in articles {
            ::events::push_paragraph(&mut text, &format!("{} {}", article.id, article.title));
        }
        context.out.data(&text)?;
    }
    Ok(Exit::Done)
}
