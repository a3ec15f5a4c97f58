//! What each protocol version enables, as `steadfast cluster upgrade` reports it.

/// The main features of each protocol version after the first, in ascending order.
const FEATURES: [(u32, &[&str]); 4] = [
    (2, &["witnesses and other tiebreakers", "fence devices, notifications and node checks"]),
    (
        3,
        &[
            "replica records, which decide the promotion of PostgreSQL, Redis and DRBD instances",
            "live migration, and disk reservations as a fence",
            "secrets, configuration versions and the outage history",
        ],
    ),
    (
        4,
        &[
            "drills: standbys now start each group's services in isolation (`drill = \"off\"` disables that)",
            "a renamed group or resource keeps its records, and the rename interrupts nothing",
            "the location of local data and the replica records follow their resource",
            "a database without a disk in its group stays with its data, even if its node has shared storage",
            "a disk stays reserved until its evicted owner is confirmed down",
            "PostgreSQL: rolling restarts, `wal_directory`, `clone_command` and `source`",
            "`steadfast files publish`, for the files that a group lists",
            "`steadfast cluster rotate-keys`",
        ],
    ),
    (
        5,
        &[
            "probes of the paths between voters with full-size packets",
            "a node receives no new group after a cancelled fence, whichever node leads",
            "the fence devices and the tiebreaker's address are compared across nodes",
            "a publication is compared with the owner's files again just before it is installed",
            "a resource that has run for 10 s clears its failed starts on that node",
            "services are observed: one that escapes its gate now needs a watchdog or a fence device",
            "standbys are compared with the owner, also by probes (`network_probes = false` disables those)",
            "PostgreSQL: `service_timeout`, `reads_from` and `steadfast group reclone`",
            "`without_quorum`, and the resource type `replicated-volume`",
        ],
    ),
];

/// The lines that list what an upgrade from protocol `before` to `after` has enabled.
pub(super) fn describe(before: u32, after: u32) -> Vec<String> {
    let mut lines = Vec::new();
    for (protocol, features) in
        FEATURES.iter().filter(|(protocol, _)| before < *protocol && *protocol <= after)
    {
        lines.push(format!("new in protocol {protocol}:"));
        lines.extend(features.iter().map(|feature| format!("  {feature}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::PROTOCOL;

    fn headings(before: u32, after: u32) -> Vec<String> {
        describe(before, after).into_iter().filter(|line| !line.starts_with(' ')).collect()
    }

    #[test]
    fn only_the_newly_enabled_protocols_are_listed() {
        assert_eq!(headings(2, 4), ["new in protocol 3:", "new in protocol 4:"]);
        assert_eq!(headings(2, 3), ["new in protocol 3:"]);
        assert_eq!(describe(4, 4), [""; 0]);
    }

    #[test]
    fn every_supported_protocol_is_described() {
        for protocol in PROTOCOL.min + 1..=PROTOCOL.max {
            assert!(describe(protocol - 1, protocol).len() > 1, "protocol {protocol}");
        }
    }
}
