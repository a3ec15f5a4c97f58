//! The time by which the planner evaluates rules and failback windows.

use node_data::clock;
use planner::Now;

/// The current time in this machine's time zone, or in UTC if the time zone cannot be read.
pub fn now() -> Now {
    let unix_ms = clock::wall().unix_ms();
    let at = i64::try_from(unix_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let zone = jiff::tz::TimeZone::try_system().ok();
    let ahead_s = at.zip(zone).map_or(0, |(at, zone)| zone.to_offset(at).seconds());
    Now::at(unix_ms, ahead_s)
}
