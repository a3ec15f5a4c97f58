//! Routed addresses: virtual IPs that the owner's routing daemon announces. Since protocol 3.

use super::{ResourceSpec, Value};
use crate::Generation;

/// The metric of generation 0. It is a round number, so that the generation is easy to read from a routing table.
const METRIC_BASE: u32 = 4_000_000_000;

impl ResourceSpec {
    /// Whether the resource is a virtual IP that the routing daemon announces.
    pub fn is_routed_address(&self) -> bool {
        self.kind.facts().virtual_ip.and_then(|keys| self.parameters.get(keys.routed))
            == Some(&Value::Flag(true))
    }
}

impl Generation {
    /// The name of the argument that passes the generation to the monitor of a routed address.
    pub const ARGUMENT: &'static str = "generation";

    /// The metric with which the owner of this generation announces a routed address. It is lower, and thus preferred,
    /// for every later generation. Returns `None` when the metrics are exhausted; 0 would mean "no metric".
    pub fn route_metric(self) -> Option<u32> {
        METRIC_BASE.checked_sub(u32::try_from(self.0).ok()?).filter(|metric| *metric > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_decreases_with_each_generation_and_never_wraps() {
        let generations = [1, 2, 1 << 24, 3_999_999_999, 4_000_000_000, 1 << 32, (1 << 32) + 1, u64::MAX];
        assert_eq!(
            generations.map(|number| Generation(number).route_metric()),
            [Some(3_999_999_999), Some(3_999_999_998), Some(3_983_222_784), Some(1), None, None, None, None]
        );
    }
}
