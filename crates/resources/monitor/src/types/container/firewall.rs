//! Restores the packet forwarding of a running container after a firewall reload.
//!
//! A connection attempt would not detect the loss: conmon listens on each published port to reserve it, and the node's
//! own packets take another path than those of clients. The monitor therefore records the rules that Podman has
//! installed, and compares them at each check.

use super::endpoint::Endpoint;
use super::leftovers::NETAVARK_TABLE;
use super::podman::{Podman, find_program, run};
use super::rules::Rules;
use process::Job;
use resource_api::{Failure, Outcome};
use std::time::Duration;

const IP_FORWARD: &str = "/proc/sys/net/ipv4/ip_forward";

/// The timeout for listing the rules, which delays a stop of the container.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// A reload of the firewall may still be in progress during the first repair.
const REPAIR_ATTEMPTS: usize = 2;

/// The packet forwarding of one container.
pub(super) struct Firewall<'a> {
    pub(super) podman: &'a Podman,
    pub(super) endpoint: &'a Endpoint,
    pub(super) has_ports: bool,
}

impl Firewall<'_> {
    /// Records the rules after a start. If they are already missing, the first check restores them.
    pub(super) async fn record_rules(&self) {
        if let Some(rules) = self.read_rules().await.filter(|rules| rules.are_plausible(self.has_ports)) {
            self.podman.record_rules(&rules);
        }
    }

    /// Restores missing rules, and returns whether it did. Rules that cannot be listed are assumed to be present.
    pub(super) async fn repair(&self) -> Result<bool, Outcome> {
        let Some(found) = self.read_rules().await else { return Ok(false) };
        let recorded = self.podman.recorded_rules();
        let is_intact =
            recorded.as_ref().map_or(found.are_plausible(self.has_ports), |rules| found.includes(rules));
        // If Podman's rules are not recognized, the only reload is the one before the first record.
        let were_plausible = recorded.as_ref().is_some_and(|rules| rules.are_plausible(self.has_ports));
        if is_intact && (!were_plausible || is_forwarding()) {
            if recorded.is_none() {
                self.podman.record_rules(&found);
            }
            return Ok(false);
        }
        let mut problem = String::new();
        for attempt in 1..=REPAIR_ATTEMPTS {
            delete_flushed_table().await;
            if let Err(why) = self.podman.reload_network().await {
                problem = why.text;
                continue;
            }
            let Some(rules) = self.read_rules().await else { return Ok(true) };
            // If rules that were flushed during the repair left the record, they would never be restored.
            if attempt < REPAIR_ATTEMPTS
                && recorded.as_ref().is_some_and(|recorded| !rules.includes(recorded))
            {
                continue;
            }
            if !were_plausible || is_forwarding() && rules.are_plausible(self.has_ports) {
                self.podman.record_rules(&rules);
                return Ok(rules != found || is_intact);
            }
            "`podman network reload` had no effect; check `nft list ruleset` and `sysctl net.ipv4.ip_forward`"
                .clone_into(&mut problem);
        }
        let text =
            format!("the container's packet forwarding was removed, and cannot be restored: {problem}");
        Err(Outcome::failed(Failure::Generic, text))
    }

    async fn read_rules(&self) -> Option<Rules> {
        // netavark and firewalld have their own tables in the family `inet`.
        let nftables = list_rules("nft", &["--stateless", "--terse", "list", "ruleset", "inet"]);
        let both = async { tokio::join!(list_rules("iptables-save", &[]), nftables) };
        let (iptables, nftables) = tokio::time::timeout(LIST_TIMEOUT, both).await.ok()?;
        // `nft` fails on a kernel that has only the legacy tables.
        Some(Rules::find(self.endpoint, &iptables?, &nftables.unwrap_or_default()))
    }
}

/// Deletes netavark's table if `nft flush table` has emptied it. netavark adds the rules of a subnet only together
/// with its chain.
async fn delete_flushed_table() {
    let table = list_rules("nft", &["list", "table", NETAVARK_TABLE]).await;
    if table.is_some_and(|table| !table.is_empty() && !table.contains("masquerade"))
        && let Some(nft) = find_program("nft")
        && let Err(why) = run(Job::new(nft).arg(format!("delete table {NETAVARK_TABLE}"))).await
    {
        tracing::warn!(%why, "could not delete the empty table of netavark");
    }
}

/// The output of a program, which is empty if it is not installed; `None` if it fails.
async fn list_rules(program: &str, args: &[&str]) -> Option<String> {
    let Some(program) = find_program(program) else { return Some(String::new()) };
    let listed = run(Job { output_max: 16 << 20, ..args.iter().fold(Job::new(program), Job::arg) }).await;
    listed.inspect_err(|why| tracing::debug!(%why, "could not list the firewall rules")).ok()
}

fn is_forwarding() -> bool {
    !std::fs::read_to_string(IP_FORWARD).is_ok_and(|value| value.trim() == "0")
}
