//! Describes the frames that the switch drops, and renders them as an nftables rule set.
//!
//! Faults apply to frames in the bridge, so they also affect ARP and IPv6, and the hosts receive no
//! error. The whole table is replaced in one transaction, so a fault is never partially applied.

use crate::{Host, Network};

/// Selects the frames that a fault applies to, by host, network and protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "this only selects traffic; pass it to Lab::cut or Lab::lose"]
pub struct Traffic {
    from: Option<String>,
    to: Option<String>,
    both_ways: bool,
    network: Option<Network>,
    protocol: Option<Protocol>,
}

/// A transport protocol, over IPv4 and IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Tcp,
    Udp,
}

impl Traffic {
    /// Selects the traffic between two hosts, in both directions.
    pub fn between(a: &Host, b: &Host) -> Self {
        Self { both_ways: true, ..Self::one_way(a, b) }
    }

    /// Selects the traffic from `from` to `to`, but not the reverse direction.
    pub fn one_way(from: &Host, to: &Host) -> Self {
        Self {
            from: Some(from.name().to_owned()),
            to: Some(to.name().to_owned()),
            both_ways: false,
            network: None,
            protocol: None,
        }
    }

    /// Selects all traffic to and from a host.
    pub fn of_host(host: &Host) -> Self {
        Self { from: Some(host.name().to_owned()), to: None, both_ways: true, network: None, protocol: None }
    }

    /// Restricts the selection to one network.
    pub fn on(self, network: Network) -> Self {
        Self { network: Some(network), ..self }
    }

    /// Restricts the selection to one protocol. ARP and all other protocols pass.
    pub fn only(self, protocol: Protocol) -> Self {
        Self { protocol: Some(protocol), ..self }
    }

    /// The nftables matches, one per direction.
    fn matches(&self) -> Vec<String> {
        let forward = (&self.from, &self.to);
        let reverse = (&self.to, &self.from);
        let directions = if self.both_ways { vec![forward, reverse] } else { vec![forward] };
        let networks = match self.network {
            Some(network) => vec![network],
            None => Network::ALL.to_vec(),
        };
        let mut matches = Vec::new();
        for network in networks {
            for (from, to) in &directions {
                let ends = [("iifname", from), ("oifname", to)];
                let ends = ends.iter().filter_map(|(key, host)| {
                    host.as_ref().map(|host| format!("{key} \"{}\"", port(host, network)))
                });
                let protocol = self.protocol.map(|protocol| match protocol {
                    Protocol::Tcp => "meta l4proto tcp".to_owned(),
                    Protocol::Udp => "meta l4proto udp".to_owned(),
                });
                matches.push(ends.chain(protocol).collect::<Vec<_>>().join(" "));
            }
        }
        matches
    }
}

/// Returns the name of a host's switch port on a network, such as `n1.0`.
pub(crate) fn port(host: &str, network: Network) -> String {
    format!("{host}.{}", network.index())
}

/// All active faults.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    losses: Vec<(Traffic, u16)>,
}

impl Faults {
    /// Adds a fault that drops `permille` of every 1000 frames of `traffic`.
    pub(crate) fn lose(&mut self, traffic: Traffic, permille: u16) {
        self.losses.push((traffic, permille.min(1000)));
    }

    /// Removes one fault that was added for exactly this traffic.
    pub(crate) fn restore(&mut self, traffic: &Traffic) {
        if let Some(index) = self.losses.iter().position(|(lost, _)| lost == traffic) {
            drop(self.losses.remove(index));
        }
    }

    /// Removes all faults.
    pub(crate) fn heal(&mut self) {
        self.losses.clear();
    }

    /// Renders the faults as a rule set. The table is added before it is deleted, so that the deletion
    /// also succeeds the first time.
    pub(crate) fn to_nft(&self) -> String {
        let mut text = "table bridge lab\ndelete table bridge lab\ntable bridge lab {\n\
            chain faults {\ntype filter hook forward priority 0; policy accept;\n"
            .to_owned();
        for (traffic, permille) in &self.losses {
            let chance = match permille {
                1000 => String::new(),
                some => format!(" numgen random mod 1000 < {some}"),
            };
            for matched in traffic.matches() {
                text += &format!("{matched}{chance} counter drop\n");
            }
        }
        text + "}\n}\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traffic(from: Option<&str>, to: Option<&str>, both_ways: bool, network: Option<Network>) -> Traffic {
        Traffic {
            from: from.map(str::to_owned),
            to: to.map(str::to_owned),
            both_ways,
            network,
            protocol: None,
        }
    }

    fn rules(traffic: Traffic, permille: u16) -> Vec<String> {
        let mut faults = Faults::default();
        faults.lose(traffic, permille);
        faults.to_nft().lines().filter(|line| line.ends_with("drop")).map(str::to_owned).collect()
    }

    #[test]
    fn cut_drops_both_directions_on_both_networks() {
        assert_eq!(
            rules(traffic(Some("n1"), Some("n2"), true, None), 1000),
            [
                r#"iifname "n1.0" oifname "n2.0" counter drop"#,
                r#"iifname "n2.0" oifname "n1.0" counter drop"#,
                r#"iifname "n1.1" oifname "n2.1" counter drop"#,
                r#"iifname "n2.1" oifname "n1.1" counter drop"#,
            ]
        );
    }

    #[test]
    fn isolation_rules_match_any_peer() {
        assert_eq!(
            rules(traffic(Some("n1"), None, true, Some(Network::Second)), 1000),
            [r#"iifname "n1.1" counter drop"#, r#"oifname "n1.1" counter drop"#]
        );
    }

    #[test]
    fn loss_drops_frames_at_random() {
        assert_eq!(
            rules(traffic(Some("n1"), Some("n2"), false, Some(Network::First)), 250),
            [r#"iifname "n1.0" oifname "n2.0" numgen random mod 1000 < 250 counter drop"#]
        );
    }

    #[test]
    fn healing_leaves_an_empty_chain() {
        let mut faults = Faults::default();
        faults.lose(traffic(Some("n1"), None, true, None), 1000);
        faults.heal();
        assert_eq!(faults.to_nft(), Faults::default().to_nft());
    }
}
