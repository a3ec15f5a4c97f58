//! Runs several test cases on one cluster, so that it is formed only once.

use super::Cluster;
use api::NodeState;
use std::io::Write as _;

/// A function of a test, with its name.
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) run: fn(&Cluster),
}

/// The argument of [`Cluster::run_cases`], with one function on each line. SPECIFICATION.md names them like tests.
macro_rules! cases {
    ($($case:ident,)+) => {
        &[$(crate::e2e::cluster::Case { name: stringify!($case), run: $case }),+]
    };
}

impl Cluster {
    /// Runs the cases in order. Only the last one may change the members, their states or the set of groups. Events and
    /// files are not reset, so a case must not wait for an event that an earlier one has caused.
    pub(crate) fn run_cases(&self, cases: &[Case]) {
        let formed = self.members_and_groups();
        for case in cases {
            assert_eq!(self.members_and_groups(), formed, "the cluster was changed before {}", case.name);
            let _ = writeln!(std::io::stderr(), "--- {}: case {}", self.test, case.name);
            (case.run)(self);
        }
    }

    fn members_and_groups(&self) -> (Vec<(String, NodeState)>, Vec<String>) {
        let status = self.node(1).status();
        let members = status.nodes.into_iter().map(|node| (node.name, node.state)).collect();
        (members, status.groups.into_iter().map(|group| group.name).collect())
    }
}
