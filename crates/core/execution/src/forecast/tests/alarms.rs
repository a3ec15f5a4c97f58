//! Tests of when the conditions of a forecast raise and clear alarms.

use super::{Cluster, address};
use crate::forecast::alarms::{ALARM_DELAY, Condition, GroupAlarms, Transition};
use model::Moment;

/// The transitions at `delays` times the alarm delay after the start. `true` means raised.
fn update(alarms: &mut GroupAlarms, delays: u32, cluster: &Cluster) -> Vec<(Condition, bool)> {
    let transitions = alarms.update(Moment(ALARM_DELAY * delays), &cluster.forecast());
    let short = |transition| match transition {
        Transition::Raised(_, condition, _) => (condition, true),
        Transition::Cleared(_, condition) => (condition, false),
    };
    transitions.into_iter().map(short).collect()
}

#[test]
fn persistent_condition_is_raised_once_and_clears_automatically() {
    let (mut cluster, mut alarms) = (Cluster::new(3, &[address()]), GroupAlarms::default());
    cluster.web().maintenance = true;
    assert_eq!(update(&mut alarms, 0, &cluster), []);
    assert_eq!(update(&mut alarms, 1, &cluster), [(Condition::Unprotected, true)]);
    assert_eq!(update(&mut alarms, 2, &cluster), []);
    assert_eq!(alarms.active(&cluster.forecast()).count(), 1);
    cluster.web().maintenance = false;
    assert_eq!(alarms.active(&cluster.forecast()).count(), 0, "before the next update");
    assert_eq!(update(&mut alarms, 3, &cluster), [(Condition::Unprotected, false)]);
}

#[test]
fn brief_outage_and_design_limit_raise_no_alarm() {
    let (mut cluster, mut alarms) = (Cluster::new(1, &[address()]), GroupAlarms::default());
    let running = std::mem::take(&mut cluster.web().instances);
    assert_eq!(update(&mut alarms, 0, &cluster), []);
    cluster.web().instances = running;
    assert_eq!(update(&mut alarms, 1, &cluster), []);
    assert_eq!(update(&mut alarms, 9, &cluster), []);
}

#[test]
fn outage_does_not_clear_unprotected_alarm() {
    let (mut cluster, mut alarms) = (Cluster::new(3, &[address()]), GroupAlarms::default());
    cluster.web().maintenance = true;
    update(&mut alarms, 0, &cluster);
    update(&mut alarms, 1, &cluster);
    cluster.web().instances[0].resources.clear();
    assert_eq!(update(&mut alarms, 2, &cluster), []);
    assert_eq!(update(&mut alarms, 3, &cluster), [(Condition::Down, true)]);
}
