//! Nodes with one group on a link with a gateway. Time advances in ticks of one advertisement interval.

use crate::{
    Activity, Advertisement, Arbiter, Attachment, GroupInput, GroupKey, Intent, LinkAddress, Mac, Neighbour,
    Priority, Timing, Transmissions, Verdict,
};
use model::{Incarnation, Moment, NodeId, Revision};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

const TICK: Duration = Duration::from_millis(100);

/// The ratio of the profile `dedicated`, which has the fewest advertisements in a lease.
pub(super) const LEASE_TICKS: u32 = 8;

pub(super) const ADDRESS: Neighbour = Neighbour { interface: 1, ip: IpAddr::V4(Ipv4Addr::new(10, 0, 0, 9)) };
pub(super) const GATEWAY: Neighbour =
    Neighbour { interface: 1, ip: IpAddr::V4(Ipv4Addr::new(10, 0, 0, 254)) };
pub(super) const ROUTER_MAC: Mac = [0xfe; 6];

#[derive(Clone)]
enum Packet {
    Advertisement(Advertisement),
    Probe(Mac),
    Answer(Neighbour, Mac),
}

/// Each `…_until` is the tick at which a fault ends.
#[derive(Clone)]
pub(super) struct Node {
    arbiter: Arbiter,
    pub(super) verdict: Verdict,
    pub(super) intent: Intent,
    pub(super) revision: u64,
    pub(super) has_carrier: bool,
    pub(super) has_route: bool,
    pub(super) reaches_router: bool,
    /// The deadline in the kernel, which answers for the address until then.
    gate: Moment,
    inbox: Vec<(u32, Packet)>,
    /// The result of a step after which the daemon froze.
    unfinished: Option<Transmissions>,
    pub(super) frozen_until: u32,
    pub(super) delayed_until: u32,
    pub(super) muted_until: u32,
    pub(super) isolated_until: u32,
    pub(super) announced_at: Option<u32>,
}

#[derive(Clone)]
pub(super) struct Link {
    pub(super) tick: u32,
    pub(super) nodes: Vec<Node>,
    pub(super) gateway: Option<Neighbour>,
    pub(super) is_router_up: bool,
    /// A host that answers for the address.
    pub(super) proxy: Option<Mac>,
    pub(super) delivers_probes: bool,
    /// Falsifies the advertisements, to show that the model check detects a broken protocol.
    pub(super) distort: fn(&mut Advertisement),
}

pub(super) fn mac_of(node: usize) -> Mac {
    [u8::try_from(node).unwrap() + 1; 6]
}

fn create_arbiter(node: usize, tick: u32) -> Arbiter {
    let incarnation = Incarnation((u64::from(tick) << 16).to_be_bytes());
    let mut arbiter =
        Arbiter::new(NodeId(node as u64), incarnation, Timing::new(TICK, TICK * LEASE_TICKS, TICK));
    arbiter.set_macs(vec![mac_of(node)]);
    arbiter
}

impl Link {
    /// All nodes want the group. The last one has the highest priority, and yields in a conflict.
    pub(super) fn new(count: usize) -> Self {
        let create = |node| Node {
            arbiter: create_arbiter(node, 0),
            verdict: Verdict::default(),
            intent: Intent::Acquire(Priority(i32::try_from(node).unwrap())),
            revision: 1,
            has_carrier: true,
            has_route: true,
            reaches_router: true,
            gate: Moment::default(),
            inbox: Vec::new(),
            unfinished: None,
            frozen_until: 0,
            delayed_until: 0,
            muted_until: 0,
            isolated_until: 0,
            announced_at: None,
        };
        let nodes = (0..count).map(create).collect();
        Self {
            tick: 100,
            nodes,
            gateway: Some(GATEWAY),
            is_router_up: true,
            proxy: None,
            delivers_probes: true,
            distort: |_| {},
        }
    }

    pub(super) fn settled(count: usize) -> Self {
        let mut link = Self::new(count);
        assert_eq!(link.run(20), [vec![], vec![count - 1]]);
        link
    }

    fn now(&self) -> Moment {
        Moment(TICK * self.tick)
    }

    /// The nodes whose gates are open.
    pub(super) fn owners(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].gate > self.now()).collect()
    }

    /// Returns the successive sets of owners.
    pub(super) fn run(&mut self, ticks: u32) -> Vec<Vec<usize>> {
        let mut history = vec![self.owners()];
        for _ in 0..ticks {
            self.tick += 1;
            for node in 0..self.nodes.len() {
                self.run_daemon(node);
                history.push(self.owners());
            }
        }
        history.dedup();
        history
    }

    pub(super) fn restart_daemon(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        (node.arbiter, node.verdict, node.unfinished) =
            (create_arbiter(index, self.tick), Verdict::default(), None);
        node.frozen_until = 0;
        node.inbox.clear();
    }

    pub(super) fn cut_power(&mut self, node: usize) {
        (self.nodes[node].gate, self.nodes[node].frozen_until) = (Moment::default(), u32::MAX);
    }

    /// Runs a step, and freezes the daemon before it has written its gate or sent anything.
    pub(super) fn freeze_after_step(&mut self, node: usize, until: u32) {
        if self.nodes[node].frozen_until < self.tick {
            self.read_packets(node);
            self.decide(node);
        }
        self.nodes[node].frozen_until = until;
    }

    fn run_daemon(&mut self, node: usize) {
        if self.tick < self.nodes[node].frozen_until {
            return;
        }
        self.finish_step(node);
        // A daemon that resumes may run a step before it reads its sockets.
        if self.tick > self.nodes[node].frozen_until {
            self.read_packets(node);
        }
        self.decide(node);
        self.finish_step(node);
    }

    fn read_packets(&mut self, node: usize) {
        let (now, node) = (self.now(), &mut self.nodes[node]);
        for (_, packet) in node.inbox.extract_if(.., |(at, _)| *at <= self.tick) {
            match packet {
                Packet::Advertisement(advertisement) => {
                    node.arbiter.on_advertisement(now, advertisement);
                }
                Packet::Probe(sender) => node.arbiter.on_probe(now, ADDRESS, sender),
                Packet::Answer(address, mac) => node.arbiter.on_answer(now, address, mac),
            }
        }
    }

    fn decide(&mut self, index: usize) {
        let rivals =
            (0..self.nodes.len()).filter(|other| *other != index).map(|other| NodeId(other as u64)).collect();
        let (now, node) = (self.now(), &mut self.nodes[index]);
        let intent = match node.intent {
            Intent::Acquire(_) if node.verdict.lease.is_some() => Intent::Keep,
            Intent::Acquire(_) if node.gate > now => Intent::Acquire(Priority::RUNNING),
            intent => intent,
        };
        let attachment = &match node.has_carrier {
            true => Attachment::Up(vec![LinkAddress {
                address: ADDRESS,
                gateway: self.gateway.filter(|_| node.has_route),
                virtual_mac: None,
            }]),
            false => Attachment::Down("no carrier".to_owned()),
        };
        if matches!(intent, Intent::Abstain | Intent::Halt) {
            node.gate = Moment::default();
        }
        let activity = if node.gate > now { Activity::Serving } else { Activity::Stopped };
        let key = GroupKey::new(&"web".parse().unwrap());
        let input = GroupInput { key, intent, activity, rivals: Some(&rivals), attachment };
        let (mut verdicts, output) = node.arbiter.step(now, Revision(node.revision), &[input]);
        (node.verdict, node.unfinished) = (verdicts.remove(0), Some(output));
        if intent == Intent::Keep && node.verdict.lease.is_none() {
            node.gate = Moment::default();
        }
    }

    fn finish_step(&mut self, index: usize) {
        let (tick, owners, node) = (self.tick, self.owners(), &mut self.nodes[index]);
        let Some(mut output) = node.unfinished.take() else { return };
        node.gate = node.verdict.lease.unwrap_or(node.gate);
        if tick < node.isolated_until {
            return;
        }
        node.announced_at = output.announcements.first().map(|_| tick).or(node.announced_at);
        output.advertisement.iter_mut().for_each(self.distort);
        output.advertisement.take_if(|_| tick < node.muted_until);
        let (arrival, is_probe) =
            (tick + u32::from(tick < node.delayed_until), output.probes.contains(&ADDRESS));
        let mut answers = Vec::from_iter(self.proxy.filter(|_| is_probe).map(|mac| (ADDRESS, mac)));
        answers.extend(
            (self.is_router_up && node.reaches_router && output.probes.contains(&GATEWAY))
                .then_some((GATEWAY, ROUTER_MAC)),
        );
        for (other, peer) in
            self.nodes.iter_mut().enumerate().filter(|(it, peer)| *it != index && tick >= peer.isolated_until)
        {
            peer.inbox.extend(output.advertisement.clone().map(|it| (arrival, Packet::Advertisement(it))));
            if is_probe && self.delivers_probes {
                peer.inbox.push((arrival, Packet::Probe(mac_of(index))));
                answers.extend(owners.contains(&other).then_some((ADDRESS, mac_of(other))));
            }
        }
        let now = self.now();
        for (address, mac) in answers {
            match arrival == tick {
                true => self.nodes[index].arbiter.on_answer(now, address, mac),
                false => self.nodes[index].inbox.push((arrival, Packet::Answer(address, mac))),
            }
        }
    }
}
