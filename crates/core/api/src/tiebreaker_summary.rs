//! The format of [`Quorum::witness`](crate::Quorum::witness): `NAME at ENDPOINT: HEALTH, ROLE` for a witness, and
//! `NAME in PLACE: HEALTH, ROLE` for a passive tiebreaker.
//!
//! That line is the only source of the tiebreaker's state, because a tiebreaker on standby is never among the missing
//! voters. Saved files and daemons of earlier releases have the same format.

use std::fmt;
use std::net::SocketAddr;

/// The parts of the line that describes a tiebreaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TiebreakerSummary<'a> {
    /// The name of the member. It contains no space.
    pub name: &'a str,
    /// Where the vote is kept.
    pub location: TiebreakerLocation<'a>,
    /// Whether the responding node reaches it.
    pub is_up: bool,
    /// Whether it votes, as a clause without `": "`.
    pub role: &'a str,
}

/// Where a tiebreaker keeps its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TiebreakerLocation<'a> {
    /// A witness process, with its first endpoint.
    Witness(Option<SocketAddr>),
    /// A directory, an object, a disk or the fence devices. A path may contain any text.
    Passive(&'a str),
}

const UP: &str = "up";

impl<'a> TiebreakerSummary<'a> {
    /// Returns `None` for a line in another format.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (subject, state) = line.rsplit_once(": ")?;
        let (health, role) = state.split_once(", ")?;
        let (name, rest) = subject.split_once(' ').unwrap_or((subject, ""));
        let location = match rest.split_once(' ') {
            Some(("in", place)) => TiebreakerLocation::Passive(place),
            Some(("at", endpoint)) => TiebreakerLocation::Witness(Some(endpoint.parse().ok()?)),
            None if rest.is_empty() => TiebreakerLocation::Witness(None),
            _ => return None,
        };
        Some(Self { name, location, is_up: health == UP, role })
    }
}

impl fmt::Display for TiebreakerSummary<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, location, is_up, role } = *self;
        let health = match location {
            _ if is_up => UP,
            TiebreakerLocation::Witness(_) => "no heartbeat",
            TiebreakerLocation::Passive(_) => "not responding",
        };
        match location {
            TiebreakerLocation::Witness(None) => write!(formatter, "{name}"),
            TiebreakerLocation::Witness(Some(endpoint)) => write!(formatter, "{name} at {endpoint}"),
            TiebreakerLocation::Passive(place) => write!(formatter, "{name} in {place}"),
        }?;
        write!(formatter, ": {health}, {role}")
    }
}

#[cfg(test)]
mod tests {
    use super::TiebreakerLocation::{Passive, Witness};
    use super::*;

    #[test]
    fn released_lines_are_read_and_written_unchanged() {
        for (line, location, is_up) in [
            ("w at 10.0.0.3:7400: up, votes, has all changes", Witness("10.0.0.3:7400".parse().ok()), true),
            ("w at [fd00::3]:7400: no heartbeat, votes", Witness("[fd00::3]:7400".parse().ok()), false),
            ("w: up, standby (its vote is not needed now)", Witness(None), true),
            ("vote in the fence devices: up, votes when needed", Passive("the fence devices"), true),
            (
                "vote in dir:/mnt/a: up, b: not responding, votes when needed",
                Passive("dir:/mnt/a: up, b"),
                false,
            ),
        ] {
            let summary = TiebreakerSummary::parse(line).unwrap();
            assert_eq!((summary.location, summary.is_up), (location, is_up), "{line}");
            assert_eq!(summary.to_string(), line);
        }
    }

    #[test]
    fn other_lines_are_rejected() {
        for line in ["", "w", "w at nowhere: up, votes", "w near n1: up, votes", "w at: up, votes"] {
            assert_eq!(TiebreakerSummary::parse(line), None, "{line}");
        }
    }
}
