//! The test cluster: lab hosts or in-process hosts with a node configuration each, and the steps that tests share.

pub(crate) mod ask;
mod calm;
#[macro_use]
mod cases;
mod in_process;
mod node;
mod run;
mod service;
mod systemd;

pub(crate) use cases::Case;
pub(crate) use cluster_driver::PORT;
pub(crate) use node::Node;
pub(crate) use run::CommandOutput;

use in_process::InProcessHosts;
use lab::Lab;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::{Duration, Instant};

/// How long a test waits for a state. A longer wait indicates a defect, even on the slowest machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The bounds of the interval between polls, which is a tenth of the time waited so far. Polls at the shorter interval
/// take more CPU time than an idle cluster does.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(40);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The name of the cluster that [`Cluster::form`] creates.
pub(crate) const NAME: &str = "shop";

/// The path of the enclosing function, which is normally the test.
macro_rules! test_name {
    () => {{
        fn here() {}
        std::any::type_name_of_val(&here).trim_start_matches("e2e::").trim_end_matches("::here")
    }};
}

/// `hosts!(3)` creates three hosts with a node configuration each, and starts no daemon. If this machine cannot create
/// hosts, it records a skip and returns from the test.
macro_rules! hosts {
    ($hosts:expr) => {{
        let Some(cluster) = crate::e2e::cluster::Cluster::prepare_or_skip(test_name!(), $hosts) else {
            return;
        };
        cluster
    }};
}

/// `own_kernels!(2 of 4)` is like `hosts!(4)`, but the first two hosts have their own kernel.
macro_rules! own_kernels {
    ($own_kernels:literal of $hosts:literal) => {{
        let Some(lab) = lab::own_kernels_or_skip(test_name!(), $own_kernels, $hosts) else { return };
        crate::e2e::cluster::Cluster::on(test_name!(), lab)
    }};
}

/// `formed!(3)` creates a cluster of three nodes. `formed!(3 of 4)` adds a host that is not a member.
macro_rules! formed {
    ($members:literal) => {
        formed!($members of $members)
    };
    ($members:literal of $hosts:literal) => {{
        let cluster = hosts!($hosts);
        cluster.form(1..=$members);
        cluster
    }};
}

/// Like `formed!`, but the nodes run in this process. `in_process!(0 of 3)` starts no daemon, like `hosts!(3)`.
macro_rules! in_process {
    (0 of $hosts:literal) => {
        crate::e2e::cluster::Cluster::in_process(test_name!(), $hosts)
    };
    ($members:literal) => {
        in_process!($members of $members)
    };
    ($members:literal of $hosts:literal) => {{
        let cluster = in_process!(0 of $hosts);
        cluster.form(1..=$members);
        cluster
    }};
}

/// The hosts of a test.
pub(crate) struct Cluster {
    test: String,
    hosts: Hosts,
}

enum Hosts {
    Lab(Box<Lab>),
    InProcess(InProcessHosts),
}

impl Cluster {
    /// Creates hosts on which no daemon runs yet; see `hosts!`.
    pub(crate) fn prepare_or_skip(test: &str, hosts: usize) -> Option<Self> {
        Some(Self::on(test, lab::or_skip(test, hosts)?))
    }

    /// Writes a node configuration on each host of `lab`.
    pub(crate) fn on(test: &str, lab: Lab) -> Self {
        Self::with_hosts(test, Hosts::Lab(Box::new(lab)))
    }

    /// Creates in-process hosts on which no daemon runs yet; see `in_process!`.
    pub(crate) fn in_process(test: &str, hosts: u8) -> Self {
        Self::with_hosts(test, Hosts::InProcess(InProcessHosts::new(hosts)))
    }

    fn with_hosts(test: &str, hosts: Hosts) -> Self {
        let cluster = Self { test: test.to_owned(), hosts };
        for node in cluster.nodes() {
            node.configure(&node.default_config());
        }
        cluster
    }

    /// Starts the nodes with these numbers; the first forms a cluster and the others join it.
    pub(crate) fn form(&self, numbers: impl IntoIterator<Item = u8>) {
        let nodes: Vec<_> = numbers.into_iter().map(|number| self.node(number)).collect();
        for node in &nodes {
            node.start();
        }
        init_and_join(&nodes);
        self.wait_until_settled(&nodes);
    }

    /// The lab, for access to hosts and fault injection.
    pub(crate) fn lab(&self) -> &Lab {
        let Hosts::Lab(lab) = &self.hosts else { panic!("an in-process cluster has no lab") };
        lab
    }

    /// Drops all traffic between two nodes.
    pub(crate) fn cut_between(&self, one: Node<'_>, other: Node<'_>) {
        match one.in_process().zip(other.in_process()) {
            Some((one, other)) => one.network.set_cut(&other.network, true),
            None => self.lab().cut(lab::Traffic::between(one.host(), other.host())).unwrap(),
        }
    }

    /// The node with this number: 1 for `n1`.
    pub(crate) fn node(&self, number: u8) -> Node<'_> {
        self.nodes().nth(usize::from(number) - 1).expect("the host exists")
    }

    /// Returns all nodes as an array, for destructuring.
    pub(crate) fn all<const N: usize>(&self) -> [Node<'_>; N] {
        let nodes: Vec<_> = self.nodes().collect();
        nodes.try_into().unwrap_or_else(|nodes: Vec<_>| panic!("expected {N} hosts, found {}", nodes.len()))
    }

    /// Every host's node, member or not.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = Node<'_>> {
        let nodes: Vec<_> = match &self.hosts {
            Hosts::Lab(lab) => lab.hosts().iter().map(Node::new).collect(),
            Hosts::InProcess(all) => all.hosts.iter().map(Node::new_in_process).collect(),
        };
        nodes.into_iter()
    }

    /// Returns all nodes except `but`.
    pub(crate) fn others(&self, but: Node<'_>) -> Vec<Node<'_>> {
        self.nodes().filter(|node| node.name() != but.name()).collect()
    }

    /// Waits until `members` have quorum, see exactly these nodes, all of them up, and agree on the leader and the
    /// revision. Returns the leader.
    pub(crate) fn wait_until_settled<'c>(&'c self, members: &[Node<'_>]) -> Node<'c> {
        let names: BTreeSet<_> = members.iter().map(|node| node.name()).collect();
        let leader = wait_for(&format!("{names:?} to agree"), || {
            let views: Vec<_> = members.iter().map(|node| node.try_status()).collect::<Option<_>>()?;
            let first = &views[0];
            let agree = views.iter().all(|view| {
                let seen: BTreeSet<_> = view.nodes.iter().map(|node| node.name.as_str()).collect();
                view.quorum.has
                    && view.leader == first.leader
                    && view.revision == first.revision
                    && seen == names
                    && view.nodes.iter().all(|node| node.state == api::NodeState::Up)
            });
            first.leader.clone().filter(|_| agree)
        });
        self.nodes().find(|node| node.name() == leader).expect("the leader is one of the hosts")
    }

    /// Waits until `members` have quorum and agree that one of them is the leader, and returns it. Other nodes may be
    /// down.
    pub(crate) fn wait_for_leader_among<'c>(&'c self, members: &[Node<'_>]) -> Node<'c> {
        let names: Vec<_> = members.iter().map(|node| node.name()).collect();
        let leader = wait_for(&format!("one of {names:?} to lead"), || {
            let views: Vec<_> = members.iter().map(|node| node.try_status()).collect::<Option<_>>()?;
            let leader = views[0].leader.clone()?;
            let agree = views.iter().all(|view| view.quorum.has && view.leader.as_ref() == Some(&leader));
            (agree && names.contains(&leader.as_str())).then_some(leader)
        });
        self.nodes().find(|node| node.name() == leader).expect("the leader is one of the hosts")
    }
}

/// The number of events that the report of a failed test shows for each node.
const REPORTED_EVENTS: usize = 25;

impl Drop for Cluster {
    /// Prints the status and the last events of every node if the test failed, while the daemons still run. The lab prints
    /// their logs, except those of daemons that systemd started.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for node in self.nodes() {
            let name = node.name();
            let status = node.output_for_report("status");
            let events = node.output_for_report(&format!("events --node {name} --limit {REPORTED_EVENTS}"));
            // A failed write to standard error cannot be reported anywhere.
            let _ = writeln!(std::io::stderr(), "--- {}: status of {name}\n{status}\n{events}", self.test);
        }
    }
}

/// Creates a cluster on the first of `nodes`, and joins the others. Their daemons must respond already.
#[track_caller]
pub(crate) fn init_and_join(nodes: &[Node<'_>]) {
    let (first, others) = nodes.split_first().expect("a cluster has a node");
    first.ok(&format!("init --name {NAME}"));
    others.iter().for_each(|other| other.join(*first));
}

/// Polls until `poll` returns a value. Panics after [`WAIT_TIMEOUT`].
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    wait_for_within(WAIT_TIMEOUT, what, poll)
}

/// The same with another timeout, for a state that the product reaches only after a longer interval.
#[track_caller]
pub(crate) fn wait_for_within<T>(timeout: Duration, what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(started.elapsed() < timeout, "timed out after {} s waiting for {what}", timeout.as_secs());
        std::thread::sleep((started.elapsed() / 10).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }
}

/// Polls until `holds` returns `true`. Panics after [`WAIT_TIMEOUT`].
#[track_caller]
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}
