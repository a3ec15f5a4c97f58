//! The lowest values of the settings that replication needs, whatever the configuration files say.
//!
//! With `max_wal_senders = 0`, a server ignores `synchronous_standby_names`, and acknowledges commits that no replica has.

use super::server::Server;

/// A setting for the server's command line, which replaces a value that is too low.
pub(super) type Minimum = (&'static str, String);

/// Each peer needs a WAL sender and a slot. A clone and a query of the timeline need one more sender each, and the
/// retention of WAL needs a slot. An unreadable value is left alone, because the server does not start with it.
fn find_unmet([senders, slots, level]: [&str; 3], peers: u64) -> Vec<Minimum> {
    let numbers = [("max_wal_senders", senders, peers + 2), ("max_replication_slots", slots, peers + 1)];
    let low = numbers
        .into_iter()
        .filter(|(_, value, needed)| value.parse().is_ok_and(|value: u64| value < *needed));
    let level = (level == "minimal").then(|| ("wal_level", "replica".to_owned()));
    low.map(|(name, _, needed)| (name, needed.to_string())).chain(level).collect()
}

/// Whether `value` is at least `minimum`. The parameter `settings` accepts no `wal_level` that is too low.
pub(super) fn is_met(minimum: &Minimum, value: Option<u64>) -> bool {
    value >= minimum.1.parse().ok()
}

/// The minimums that the generated configuration and `ALTER SYSTEM` do not meet.
pub(super) async fn find_unmet_minimums(server: &Server, peers: usize) -> Vec<Minimum> {
    let file = server.host.files_dir.join("postgresql.conf");
    let read = |name| server.read_setting(&file, name);
    let (senders, slots, level) =
        tokio::join!(read("max_wal_senders"), read("max_replication_slots"), read("wal_level"));
    let values = [&senders, &slots, &level].map(|value| value.as_deref().unwrap_or_default());
    let unmet = find_unmet(values, peers as u64);
    for (name, value) in &unmet {
        tracing::warn!(id = %server.spec.id, name, value, "raising a setting that is too low for replication");
    }
    unmet
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_are_too_low_are_replaced() {
        assert_eq!(find_unmet(["4", "3", "logical"], 2), []);
        assert_eq!(find_unmet(["", "", ""], 2), []);
        let unmet = find_unmet(["0", "2", "minimal"], 2);
        assert_eq!(unmet.iter().map(|(_, value)| value.as_str()).collect::<Vec<_>>(), ["4", "3", "replica"]);
        assert!(is_met(&unmet[0], Some(4)) && !is_met(&unmet[0], Some(3)) && !is_met(&unmet[0], None));
        assert!(is_met(&unmet[2], None));
    }
}
