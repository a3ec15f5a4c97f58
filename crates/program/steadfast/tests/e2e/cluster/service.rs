//! Nodes on hosts with their own kernel, where the daemon runs in the packaged unit.

use super::{Cluster, Node, eventually, init_and_join};

impl Node<'_> {
    /// Installs, enables and starts the packaged unit, and waits until the daemon responds.
    pub(crate) fn start_service(self) {
        self.driver().enable_unit().unwrap();
        eventually(&format!("{} to respond", self.name()), || self.try_status().is_some());
    }
}

impl Cluster {
    /// Forms a cluster of `nodes`, which have their own kernel, and of a witness on another host.
    pub(crate) fn form_services(&self, nodes: &[Node<'_>], witness: Option<Node<'_>>) {
        std::thread::scope(|scope| nodes.iter().for_each(|node| drop(scope.spawn(|| node.start_service()))));
        init_and_join(nodes);
        if let Some(witness) = witness {
            witness.start_witness();
            witness.join_with(nodes[0], &nodes[0].token("--witness")).ok();
        }
        let members = nodes.len() + usize::from(witness.is_some());
        if members % 2 == 1 {
            for node in nodes {
                node.until("every member votes", |status| status.quorum.present as usize == members);
            }
        }
        self.wait_for_leader_among(nodes);
    }
}
