//! Matches articles against facts, and derives the evidence and the commands for this cluster.

use crate::article::{Article, Step};
use crate::facts::Facts;
use crate::library;
use crate::rule::Evidence;
use std::fmt;

/// An article that matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnosis {
    /// The article that matches.
    pub article: &'static Article,
    /// The facts that matched; never empty.
    pub evidence: Vec<Evidence>,
    /// The resolution steps for this cluster, in order.
    pub actions: Vec<Action>,
}

/// A resolution step with its commands filled in for this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Action {
    /// The instruction for the administrator.
    pub text: &'static str,
    /// The commands to run; empty if the step has none.
    pub commands: Vec<Command>,
    /// Whether the commands need an administrator's decision.
    pub needs_decision: bool,
}

/// The arguments of a `steadfast` command line.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Command(pub Vec<String>);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "steadfast {}", self.0.join(" "))
    }
}

/// Returns the matching articles, ordered by id.
pub fn diagnose(facts: &Facts) -> Vec<Diagnosis> {
    library::all().iter().filter_map(|article| Diagnosis::for_article(article, facts)).collect()
}

impl Diagnosis {
    fn for_article(article: &'static Article, facts: &Facts) -> Option<Self> {
        let mut evidence: Vec<Evidence> = Vec::new();
        for found in article.when.iter().flat_map(|rule| rule.find_evidence(facts)) {
            // Two rules may match the same fact.
            if !evidence.iter().any(|known| known.fact == found.fact) {
                evidence.push(found);
            }
        }
        let actions = article.resolution.iter().map(|step| step.to_action(&evidence)).collect();
        (!evidence.is_empty()).then_some(Self { article, evidence, actions })
    }
}

impl Step {
    fn to_action(&'static self, evidence: &[Evidence]) -> Action {
        let (template, decide) = match (&self.run, &self.decide) {
            (Some(run), _) => (Some(run), false),
            (None, decide) => (decide.as_ref(), true),
        };
        let mut commands: Vec<Command> = Vec::new();
        for command in
            template.iter().flat_map(|text| evidence.iter().filter_map(|item| expand_command(text, item)))
        {
            if !commands.contains(&command) {
                commands.push(command);
            }
        }
        Action { text: &self.text, commands, needs_decision: decide }
    }
}

/// Substitutes the evidence's fields into the template. Returns `None` if a field is missing, or if a value could be
/// parsed as an option: data reported by nodes must not inject arguments into the command.
fn expand_command(template: &str, evidence: &Evidence) -> Option<Command> {
    let argument = |part: &str| match part.strip_prefix('{').and_then(|part| part.strip_suffix('}')) {
        None => Some(part.to_owned()),
        Some("node") => evidence.fact.node.clone().filter(|value| is_safe_argument(value)),
        Some(word) => evidence.fact.fields.get(word).cloned().filter(|value| is_safe_argument(value)),
    };
    template.split_whitespace().map(argument).collect::<Option<_>>().map(Command)
}

fn is_safe_argument(value: &str) -> bool {
    !value.is_empty()
        && !value.starts_with('-')
        && !value.contains(|c: char| c.is_whitespace() || c.is_control())
}
