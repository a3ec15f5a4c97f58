//! Delays the effect of changed node attributes on placement (`attrd_updater --delay`).
//!
//! The first delayed change of an attribute on any node starts one timer for that attribute. Until it expires, the
//! planner uses the previous values, and then it gets all changes at once. So if a gateway fails for every node, no
//! group moves just because one node noticed it first. Agents always read the current values.
//!
//! Every node keeps the timers, because any node can become the leader.

use execution::leader::view::NodeAttributes;
use nonpoison::Mutex;
use resource_api::notes::Dampening;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The running timers, by attribute name.
#[derive(Default)]
pub(crate) struct DampenedAttributes(Mutex<BTreeMap<String, Timer>>);

struct Timer {
    expiry: Instant,
    /// The values that the planner uses until then, by node.
    previous: BTreeMap<String, Option<String>>,
}

impl DampenedAttributes {
    /// Records a change of the attribute `name` on `node`. Returns the expiry of the timer if the change starts one.
    pub(super) fn record_change(
        &self,
        now: Instant,
        node: &str,
        name: &str,
        dampening: Option<&Dampening>,
    ) -> Option<Instant> {
        let mut timers = self.0.lock();
        timers.retain(|_, timer| timer.expiry > now);
        let Some(Dampening { delay_ms, previous }) = dampening else {
            timers.get_mut(name)?.previous.remove(node);
            return None;
        };
        let expiry = now.checked_add(Duration::from_millis(*delay_ms))?;
        let is_new = !timers.contains_key(name);
        let timer = timers.entry(name.to_owned()).or_insert(Timer { expiry, previous: BTreeMap::new() });
        timer.previous.entry(node.to_owned()).or_insert_with(|| previous.clone());
        is_new.then_some(expiry)
    }

    /// Replaces the values whose change is still delayed with their previous values.
    pub(crate) fn restore_previous_values(&self, now: Instant, attributes: &mut NodeAttributes) {
        let timers = self.0.lock();
        for (name, timer) in timers.iter().filter(|(_, timer)| timer.expiry > now) {
            for (node, previous) in &timer.previous {
                let of_node = attributes.entry(node.clone()).or_default();
                match previous {
                    Some(value) => of_node.insert(name.clone(), value.clone()),
                    None => of_node.remove(name),
                };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delayed(previous: Option<&str>) -> Dampening {
        Dampening { delay_ms: 5_000, previous: previous.map(str::to_owned) }
    }

    /// The values of `pingd` that the planner gets for n1 and n2 if both currently have 0.
    fn planned_values(dampened: &DampenedAttributes, now: Instant) -> [String; 2] {
        let current = |node: &str| (node.to_owned(), [("pingd".to_owned(), "0".to_owned())].into());
        let mut attributes = ["n1", "n2"].map(current).into();
        dampened.restore_previous_values(now, &mut attributes);
        ["n1", "n2"].map(|node| attributes[node].get("pingd").cloned().unwrap_or_default())
    }

    #[test]
    fn changes_on_all_nodes_take_effect_together() {
        let (dampened, start) = (DampenedAttributes::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(dampened.record_change(at(0), "n1", "pingd", Some(&delayed(Some("2")))), Some(at(5)));
        assert_eq!(dampened.record_change(at(1), "n1", "pingd", Some(&delayed(Some("1")))), None);
        assert_eq!(dampened.record_change(at(3), "n2", "pingd", Some(&delayed(None))), None);
        assert_eq!(planned_values(&dampened, at(4)), ["2", ""]);
        assert_eq!(planned_values(&dampened, at(5)), ["0", "0"]);
        assert_eq!(dampened.record_change(at(6), "n1", "pingd", Some(&delayed(Some("3")))), Some(at(11)));
        assert_eq!(planned_values(&dampened, at(7)), ["3", "0"]);
    }

    #[test]
    fn change_without_delay_takes_effect_immediately() {
        let (dampened, now) = (DampenedAttributes::default(), Instant::now());
        for node in ["n1", "n2"] {
            dampened.record_change(now, node, "pingd", Some(&delayed(Some("2"))));
        }
        assert_eq!(dampened.record_change(now, "n1", "pingd", None), None);
        assert_eq!(planned_values(&dampened, now), ["0", "2"]);
    }
}
