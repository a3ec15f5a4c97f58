//! Formats an article for an 80-column terminal.

use crate::article::Article;
use events::push_paragraph;

/// Formats an article as `steadfast explain` prints it.
pub fn explain(article: &Article) -> String {
    let mut out = format!("{} {}\n", article.id, article.title);
    let mut heading = |title: &str, paragraphs: &mut dyn Iterator<Item = String>| {
        out.push_str(&format!("\n{title}\n"));
        paragraphs.for_each(|text| push_paragraph(&mut out, &text));
    };
    heading("Symptoms", &mut article.symptoms.iter().map(|symptom| format!("- {symptom}")));
    heading("Cause", &mut std::iter::once(article.cause.clone()));
    let steps = (1..).zip(&article.resolution).map(|(number, step)| {
        let command = match (&step.run, &step.decide) {
            (Some(command), _) | (None, Some(command)) => format!(" `steadfast {command}`"),
            (None, None) => String::new(),
        };
        format!("{number}. {}{command}", step.text)
    });
    heading("Resolution", &mut { steps });
    heading("Applies to", &mut std::iter::once(article.applies_to.clone()));
    if !article.events.is_empty() {
        let name =
            |id: &u32| events::entry(*id).map_or_else(String::new, |entry| format!("{id} {}", entry.name));
        heading(
            "Events",
            &mut std::iter::once(article.events.iter().map(name).collect::<Vec<_>>().join(", ")),
        );
    }
    if let Some(number) = &article.microsoft {
        let text =
            format!("Microsoft article {number} describes the same failure in Microsoft's cluster server.");
        heading("See also", &mut std::iter::once(text));
    }
    out
}
