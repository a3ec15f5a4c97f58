//! Translates `node-health-strategy` into rules on the `#health` attributes that agents set.

use super::Translation;
use super::cib::INFINITY;
use crate::draft::{Section, quoted};

pub(super) const HEALTH_PREFIX: &str = "#health";

const STRATEGIES: [&str; 5] = ["none", "custom", "migrate-on-red", "only-green", "progressive"];

/// The attribute that a health agent sets. `id` is the ID of its resource.
pub(super) fn attribute_of_agent(kind: &str, id: &str) -> Option<String> {
    let suffix = match kind {
        "ocf:pacemaker:HealthCPU" => "-cpu",
        "ocf:pacemaker:HealthIOWait" => "-iowait",
        "ocf:pacemaker:HealthSMART" => "-smart",
        "ocf:pacemaker:SysInfo" => "_disk",
        "ocf:heartbeat:storage-mon" => return Some(format!("{HEALTH_PREFIX}-{id}")),
        _ => return None,
    };
    Some(format!("{HEALTH_PREFIX}{suffix}"))
}

impl Translation<'_> {
    /// Adds the rules to every group.
    pub(super) fn add_health_rules(&mut self) {
        let Some(strategy) = self.properties.0.get("node-health-strategy") else { return };
        let (origin, colours) = (strategy.origin(), ["red", "yellow", "green"]);
        let configured = |colour: &str| self.properties.score(&format!("node-health-{colour}"));
        let scores = match strategy.get_keyword("value", &STRATEGIES).unwrap_or_default() {
            "migrate-on-red" => [-INFINITY, 0, 0],
            "only-green" => [-INFINITY, -INFINITY, 0],
            "progressive" => [
                configured("red").unwrap_or(-INFINITY),
                configured("yellow").unwrap_or(0),
                configured("green").unwrap_or(0),
            ],
            _ => return,
        };
        let transient = self.transient_attributes.iter().map(|pair| pair.text("name"));
        let permanent = self.nodes.iter().flat_map(|node| node.attributes.keys().map(String::as_str));
        let names = transient.chain(permanent).filter(|name| name.starts_with(HEALTH_PREFIX));
        self.health_attributes.extend(names.map(str::to_owned));
        for group in self.groups.iter_mut().filter(|group| !group.ignores_health && !group.is_forbidden) {
            for name in &self.health_attributes {
                for (colour, score) in colours.into_iter().zip(scores).filter(|(_, score)| *score != 0) {
                    let mut rule = Section::new("[[group.rule]]", &origin);
                    rule.insert("node", name, quoted(colour), &origin);
                    rule.set("then", if score == -INFINITY { quoted("never") } else { score.to_string() });
                    group.rules.push(rule);
                }
            }
        }
        self.report.differs(
            &origin,
            "each group has rules for the known `#health` attributes and the values red, yellow and green; add rules \
             for other attributes and values, and to new groups",
        );
    }
}
