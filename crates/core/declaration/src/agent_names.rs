//! Detects misspellings of the OCF agents that distributions ship.
//!
//! Only the nodes know which agents are installed, but a file can also be checked offline.

use model::TypeName;
use model::catalogue::{AgentName, KNOWN_AGENTS};

/// A suggested correction for a type name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AgentSuggestion {
    pub(crate) name: String,
    /// Whether the names differ only in case, hyphens or underscores.
    pub(crate) differs_only_in_style: bool,
}

/// Suggests a correction for an `ocf:` type that looks like a misspelling of a well-known agent.
pub(crate) fn suggest_agent(kind: &TypeName) -> Option<AgentSuggestion> {
    let (provider, AgentName(agent)) = kind.agent()?;
    let known_provider = KNOWN_AGENTS.iter().find(|(name, _)| *name == provider);
    match known_provider {
        Some((_, agents)) if agents.contains(&agent) => return None,
        Some((_, agents)) => {
            if let Some(same) = agents.iter().find(|known| normalize_name(known) == normalize_name(agent)) {
                return Some(AgentSuggestion {
                    name: format!("ocf:{provider}:{same}"),
                    differs_only_in_style: true,
                });
            }
        }
        // Any provider name is valid. It is suspicious only if it is one edit away from a well-known one.
        None if !KNOWN_AGENTS.iter().any(|(name, _)| strsim::osa_distance(name, provider) <= 1) => {
            return None;
        }
        None => {}
    }
    let name = find_known_agent(agent).or_else(|| find_similar_agent(agent))?;
    Some(AgentSuggestion { name, differs_only_in_style: false })
}

/// Returns the type of the well-known agent with this name, ignoring case, hyphens and underscores.
pub(crate) fn find_known_agent(agent: &str) -> Option<String> {
    let found = |provider: &str, agents: &[&str]| {
        let same = agents.iter().find(|known| normalize_name(known) == normalize_name(agent))?;
        Some(format!("ocf:{provider}:{same}"))
    };
    KNOWN_AGENTS.iter().find_map(|(provider, agents)| found(provider, agents))
}

/// Returns the type of a well-known agent whose name is one edit away. Different digits denote a different
/// version (`apache2`), not a typo. Short names are skipped, because they all resemble each other.
fn find_similar_agent(agent: &str) -> Option<String> {
    let digits = |name: &str| name.chars().filter(char::is_ascii_digit).collect::<String>();
    let is_typo = |known: &&&str| {
        known.len() >= 5
            && digits(known) == digits(agent)
            && strsim::osa_distance(&normalize_name(known), &normalize_name(agent)) == 1
    };
    KNOWN_AGENTS.iter().find_map(|(provider, agents)| {
        agents.iter().find(is_typo).map(|known| format!("ocf:{provider}:{known}"))
    })
}

fn normalize_name(name: &str) -> String {
    name.to_lowercase().replace(['-', '_'], "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggestion_for(kind: &str) -> Option<(String, bool)> {
        suggest_agent(&kind.parse().unwrap()).map(|meant| (meant.name, meant.differs_only_in_style))
    }

    #[test]
    fn only_misspelt_agents_get_suggestions() {
        for (given, name, is_same_word) in [
            ("ocf:heartbeat:ipaddr2", "ocf:heartbeat:IPaddr2", true),
            ("ocf:heartbeat:lvm_activate", "ocf:heartbeat:LVM-activate", true),
            ("ocf:heartbeat:Filesytem", "ocf:heartbeat:Filesystem", false),
            ("ocf:heartbeat:ping", "ocf:pacemaker:ping", false),
            ("ocf:hearbeat:IPaddr2", "ocf:heartbeat:IPaddr2", false),
        ] {
            assert_eq!(suggestion_for(given), Some((name.to_owned(), is_same_word)), "{given}");
        }
        for other in
            ["ocf:heartbeat:IPaddr2", "ocf:heartbeat:apache2", "ocf:home:ipaddr2", "systemd:nginx", "dummy"]
        {
            assert_eq!(suggestion_for(other), None, "{other}");
        }
    }
}
