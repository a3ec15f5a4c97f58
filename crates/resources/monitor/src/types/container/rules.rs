//! Finds the firewall rules that carry the traffic of one container.
//!
//! The rules are recognized by the container's address, not by the names of chains, which differ between Podman's
//! network backends. Rules that come and go with other containers are not included.

use super::endpoint::Endpoint;
use std::collections::{BTreeMap, BTreeSet};

/// The built-in chains that forwarded packets traverse.
const FORWARDING_CHAINS: [&str; 3] = ["PREROUTING", "FORWARD", "POSTROUTING"];

/// The same in nftables, as the declarations of base chains name them.
const FORWARDING_HOOKS: [&str; 3] = [" hook prerouting ", " hook forward ", " hook postrouting "];

/// The rules of a container, as the tools print them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rules(BTreeSet<String>);

impl Rules {
    /// `iptables` is the output of `iptables-save`, and `nftables` that of `nft list ruleset`.
    pub(super) fn find(endpoint: &Endpoint, iptables: &str, nftables: &str) -> Self {
        let address = endpoint.address.to_string();
        let from_subnet = ["-s", "saddr"].map(|key| format!("{key} {} ", endpoint.subnet));
        let is_own = |rule: &&str| {
            rule.split(|c: char| !c.is_ascii_digit() && c != '.').any(|word| word == address)
                || from_subnet.iter().any(|words| rule.contains(words)) && !rule.contains("dport")
        };
        let iptables = iptables.split("\nCOMMIT\n").flat_map(reachable_in_iptables);
        let all = iptables.chain(nftables.split("\ntable ").flat_map(reachable_in_nftables));
        Self(all.filter(is_own).map(|rule| rule.trim().to_owned()).collect())
    }

    /// Reads the result of [`Self::to_text`].
    pub(super) fn from_text(text: &str) -> Self {
        Self(text.lines().map(str::to_owned).collect())
    }

    pub(super) fn to_text(&self) -> String {
        self.0.iter().flat_map(|rule| [rule, "\n"]).collect()
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        self.0.is_superset(&other.0)
    }

    /// Whether the rules forward to the container if it publishes ports, and otherwise whether there are any.
    pub(super) fn are_plausible(&self, has_ports: bool) -> bool {
        self.0.iter().any(|rule| !has_ports || rule.contains("-j DNAT ") || rule.contains("dnat "))
    }
}

/// The rules of a table, by chain.
type Chains<'a> = BTreeMap<&'a str, Vec<&'a str>>;

fn reachable_in_iptables(table: &str) -> Vec<&str> {
    let mut chains = Chains::new();
    for rule in table.lines() {
        if let Some((chain, _)) = rule.strip_prefix("-A ").and_then(|rest| rest.split_once(' ')) {
            chains.entry(chain).or_default().push(rule);
        }
    }
    reachable_rules(chains, FORWARDING_CHAINS.to_vec())
}

fn reachable_in_nftables(table: &str) -> Vec<&str> {
    let (mut chains, mut base_chains, mut chain) = (Chains::new(), Vec::new(), "");
    for line in table.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("chain ").and_then(|rest| rest.strip_suffix(" {")) {
            chain = name;
        } else if FORWARDING_HOOKS.iter().any(|hook| line.contains(hook)) {
            base_chains.push(chain);
        } else {
            chains.entry(chain).or_default().push(line);
        }
    }
    reachable_rules(chains, base_chains)
}

/// The rules that a packet can reach from the chains in `pending`. Flushing one of those leaves the others in place.
fn reachable_rules<'a>(mut chains: Chains<'a>, mut pending: Vec<&'a str>) -> Vec<&'a str> {
    let mut reachable = Vec::new();
    while let Some(chain) = pending.pop() {
        let rules = chains.remove(chain).unwrap_or_default();
        let words = rules.iter().flat_map(|rule| rule.split([' ', ',']));
        pending.extend(words.filter(|word| chains.contains_key(word)));
        reachable.extend(rules);
    }
    reachable
}

#[cfg(test)]
mod tests {
    use super::*;

    const JUMP: &str = "-A PREROUTING -m addrtype --dst-type LOCAL -j PORTS\n";

    const IPTABLES: &str = "*filter\n:FORWARD DROP [7:420]\n-A FORWARD -j OUT\n-A OUT -s 10.88.0.0/16 -j ACCEPT\nCOMMIT\n\
        *nat\n-A PREROUTING -m addrtype --dst-type LOCAL -j PORTS\n-A OUTPUT -j PORTS\n\
        -A PORTS -p tcp --dport 80 -j DN-2\n-A PORTS -p tcp --dport 81 -j DN-23\n\
        -A DN-2 -p tcp --dport 80 -j DNAT --to-destination 10.88.0.2:8080\n\
        -A DN-23 -s 10.88.0.0/16 -p tcp --dport 81 -j MARK\n\
        -A DN-23 -p tcp --dport 81 -j DNAT --to-destination 10.88.0.23:8080\nCOMMIT\n";

    fn find(iptables: &str, nftables: &str) -> Rules {
        Rules::find(&Endpoint::parse("true 10.88.0.2 16 app /hosts").unwrap(), iptables, nftables)
    }

    #[test]
    fn rules_of_other_containers_are_not_included() {
        let rules = find(IPTABLES, "");
        let expected = "-A DN-2 -p tcp --dport 80 -j DNAT --to-destination 10.88.0.2:8080\n-A OUT -s 10.88.0.0/16 -j ACCEPT\n";
        assert_eq!(rules.to_text(), expected);
        assert_eq!(Rules::from_text(expected), rules);
        assert!(rules.are_plausible(true));
    }

    #[test]
    fn rule_that_no_forwarded_packet_reaches_is_missing() {
        let flushed = find(&IPTABLES.replace(JUMP, ""), "");
        assert!(!flushed.includes(&find(IPTABLES, "")) && find(IPTABLES, "").includes(&flushed));
        assert!(!flushed.are_plausible(true) && flushed.are_plausible(false));
        assert!(!find("", "").are_plausible(false));
    }

    #[test]
    fn rules_in_nftables_are_included() {
        let ruleset = "table inet any {\n\tchain first {\n\t\ttype nat hook prerouting priority dstnat; policy accept;\n\
            \t\tjump zones\n\t}\n\tchain zones {\n\t\tip saddr 10.88.0.0/16 goto trusted\n\
            \t\tip saddr 10.88.0.0/16 tcp dport 81 jump mark\n\t\ttcp dport 80 dnat ip to 10.88.0.2:8080\n\t}\n}\n";
        let rules = find("", ruleset);
        assert_eq!(
            rules.to_text(),
            "ip saddr 10.88.0.0/16 goto trusted\ntcp dport 80 dnat ip to 10.88.0.2:8080\n"
        );
        assert!(rules.are_plausible(true));
        assert_eq!(find("", &ruleset.replace("jump zones", "")), Rules::default());
    }
}
