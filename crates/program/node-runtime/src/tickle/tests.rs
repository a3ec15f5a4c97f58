//! Three trackers with a simulated network, clock and socket table.

use super::lists::{ConnectionLists, LIST_LEN_MAX, TOTAL_LEN_MAX};
use super::message::{Message, SharedList};
use super::peer::PeerStatus;
use super::schedule::{BURST_INTERVAL, BURST_LEN_MAX, REPEAT_DELAYS};
use super::tracker::{CLOSED_CONNECTIONS_TOLERATED, OPEN_CONNECTIONS_MAX, SCAN_INTERVAL, Tracker};
use super::{MESSAGE_BYTES_MAX, QUEUE_LEN_MAX, ReceiveError, TickleQueue};
use execution::runner::VirtualIpState::{self, InTransition, Offline, Online};
use lease_gate::TcpConnection;
use model::{Incarnation, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::time::Duration;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 100));

/// Longer than all rounds of tickles and the compaction that follows them.
const SETTLE_TIME: Duration = Duration::from_secs(8);

fn clients(numbers: Range<usize>) -> Vec<TcpConnection> {
    let remote_ip = |number| Ipv4Addr::from_bits(0x0b00_0000 + u32::try_from(number).unwrap()).into();
    numbers
        .map(|number| TcpConnection { local_port: 5432, remote_ip: remote_ip(number), remote_port: 1 })
        .collect()
}

fn node_id(index: usize) -> NodeId {
    NodeId(index as u64)
}

#[derive(Default)]
struct SimulatedNode {
    tracker: Tracker,
    sockets: Vec<TcpConnection>,
    restarts: u8,
    is_partitioned: bool,
    tickles: Vec<(Moment, TcpConnection)>,
}

struct Simulation {
    nodes: [SimulatedNode; 3],
    now: Moment,
    /// Whether requests fail although all nodes appear to be up.
    drops_requests: bool,
    /// The number of connections in each list that was delivered.
    delivered: Vec<usize>,
}

impl Simulation {
    /// Node 0 has the address and these connections, and has shared them.
    fn with_clients(numbers: Range<usize>) -> Self {
        let nodes = Default::default();
        let mut simulation =
            Self { nodes, now: Moment::from_ms(0), drops_requests: false, delivered: Vec::new() };
        simulation.nodes[0].sockets = clients(numbers);
        for (index, state) in [(1, Offline), (2, Offline), (0, Online)] {
            simulation.set_state(index, state);
        }
        simulation.run_for(SCAN_INTERVAL);
        simulation
    }

    fn update_peers(&mut self, index: usize) {
        let status = |(other, node): (usize, &SimulatedNode)| PeerStatus {
            id: node_id(other),
            incarnation: Some(Incarnation([node.restarts; 8])),
            is_up: !node.is_partitioned && !self.nodes[index].is_partitioned,
        };
        let peers: Vec<_> =
            self.nodes.iter().enumerate().filter(|(other, _)| *other != index).map(status).collect();
        self.nodes[index].tracker.set_peers(&peers);
    }

    fn set_state(&mut self, index: usize, state: VirtualIpState) {
        self.update_peers(index);
        self.nodes[index].tracker.set_addresses([(ADDRESS, state)].into());
    }

    fn restart_daemon(&mut self, index: usize) {
        self.nodes[index].tracker = Tracker::default();
        self.nodes[index].restarts += 1;
    }

    fn cut_power(&mut self, index: usize) {
        self.restart_daemon(index);
        self.nodes[index].is_partitioned = true;
        self.nodes[index].sockets.clear();
    }

    fn run_for(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        while self.now < end {
            (0..self.nodes.len()).for_each(|index| self.run_step(index));
            self.now = self.now.plus(BURST_INTERVAL);
        }
    }

    fn run_step(&mut self, index: usize) {
        self.update_peers(index);
        let (now, node) = (self.now, &mut self.nodes[index]);
        if node.tracker.begin_scan(now).is_some() {
            node.tracker.record_scan(ADDRESS, node.sockets.clone());
            node.tracker.finish_scan(now, Duration::ZERO);
        }
        let burst = node.tracker.take_tickles(now).into_iter().flat_map(|(_, connections)| connections);
        node.tickles.extend(burst.map(|connection| (now, connection)));
        for (peer, message) in node.tracker.take_messages(now) {
            self.nodes[index].tracker.record_response(now, peer, !self.drops_requests);
            if !self.drops_requests {
                self.delivered.extend(message.lists.iter().map(|list| list.connections.len()));
                self.nodes[usize::try_from(peer.0).unwrap()].tracker.receive_message(node_id(index), message);
            }
        }
    }

    /// Brings the address online on a node, and returns the connections that it tickles within `duration`.
    fn take_over(&mut self, index: usize, duration: Duration) -> Vec<TcpConnection> {
        self.set_state(index, Online);
        self.collect_tickles(index, duration)
    }

    fn collect_tickles(&mut self, index: usize, duration: Duration) -> Vec<TcpConnection> {
        self.nodes[index].tickles.clear();
        self.run_for(duration);
        let tickled: BTreeSet<_> =
            self.nodes[index].tickles.iter().map(|(_, connection)| *connection).collect();
        tickled.into_iter().collect()
    }
}

#[test]
fn every_client_is_tickled_in_paced_rounds() {
    let mut simulation = Simulation::with_clients(0..10_000);
    simulation.cut_power(0);
    let started = simulation.now;
    assert_eq!(simulation.take_over(1, SETTLE_TIME), clients(0..10_000));
    let (mut by_client, mut by_time) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, usize>::new());
    for (at, connection) in &simulation.nodes[1].tickles {
        by_client.entry(connection).or_default().push(*at);
        *by_time.entry(at).or_default() += 1;
    }
    assert_eq!(by_time.values().max(), Some(&BURST_LEN_MAX));
    for times in by_client.values() {
        assert_eq!(times.len(), REPEAT_DELAYS.len() + 1);
        assert!(times[0].since(started) < Duration::from_millis(250));
        assert!(times.windows(2).all(|pair| pair[1].since(pair[0]) > Duration::from_millis(500)));
    }
    assert!(simulation.nodes[2].tickles.is_empty(), "a standby sends no tickles");
}

#[test]
fn move_covers_connections_opened_until_the_address_is_removed() {
    let mut simulation = Simulation::with_clients(0..2);
    simulation.set_state(0, InTransition);
    simulation.run_for(BURST_INTERVAL);
    // The final list arrives after the new owner has started.
    assert_eq!(simulation.take_over(1, BURST_INTERVAL * 3), clients(0..2));
    simulation.nodes[0].sockets = clients(2..3);
    simulation.set_state(0, Offline);
    assert_eq!(simulation.collect_tickles(1, BURST_INTERVAL * 2), clients(2..3));
}

#[test]
fn second_takeover_finds_clients_of_both_owners() {
    let mut simulation = Simulation::with_clients(0..2);
    simulation.cut_power(0);
    simulation.take_over(1, BURST_INTERVAL);
    simulation.nodes[1].sockets = clients(2..4);
    simulation.run_for(SCAN_INTERVAL * 2);
    simulation.cut_power(1);
    assert_eq!(simulation.take_over(2, SCAN_INTERVAL), clients(0..4));
}

#[test]
fn tickled_clients_are_forgotten_on_all_nodes() {
    let mut simulation = Simulation::with_clients(0..2);
    simulation.cut_power(0);
    simulation.nodes[1].sockets = clients(2..3);
    simulation.take_over(1, SETTLE_TIME);
    simulation.cut_power(1);
    assert_eq!(simulation.take_over(2, SCAN_INTERVAL), clients(2..3));
}

#[test]
fn restarted_standby_receives_the_list_again() {
    let mut simulation = Simulation::with_clients(0..2);
    simulation.cut_power(2);
    simulation.restart_daemon(1);
    simulation.run_for(SCAN_INTERVAL);
    simulation.cut_power(0);
    assert_eq!(simulation.take_over(1, SCAN_INTERVAL), clients(0..2));
}

#[test]
fn restarted_owner_fetches_the_list_and_tickles_only_lost_connections() {
    let mut simulation = Simulation::with_clients(0..3);
    simulation.restart_daemon(0);
    simulation.nodes[0].sockets = clients(0..2);
    assert_eq!(simulation.take_over(0, SETTLE_TIME), clients(2..3));
}

#[test]
fn destroyed_sockets_are_tickled_once_the_address_is_online() {
    let mut simulation = Simulation::with_clients(0..1);
    simulation.nodes[0].sockets.clear();
    simulation.nodes[0].tracker.add_destroyed(ADDRESS, clients(0..2));
    assert_eq!(simulation.collect_tickles(0, BURST_INTERVAL), clients(0..2));
    simulation.set_state(0, InTransition);
    simulation.nodes[0].tracker.add_destroyed(ADDRESS, clients(2..3));
    assert_eq!(simulation.collect_tickles(0, SETTLE_TIME), []);
    assert_eq!(simulation.take_over(0, BURST_INTERVAL), clients(0..3));
}

#[test]
fn partitioned_owner_delivers_its_last_connections_later() {
    let mut simulation = Simulation::with_clients(0..1);
    simulation.nodes[2].is_partitioned = true;
    simulation.nodes[0].is_partitioned = true;
    simulation.nodes[0].sockets = clients(0..2);
    simulation.set_state(0, Offline);
    assert_eq!(simulation.take_over(1, SETTLE_TIME), clients(0..1));
    // The new owner's replacement arrives first, and must not erase the undelivered connection.
    simulation.nodes[0].is_partitioned = false;
    simulation.run_step(1);
    assert_eq!(simulation.collect_tickles(1, BURST_INTERVAL), clients(1..2));
}

#[test]
fn failed_request_is_repeated() {
    let mut simulation = Simulation::with_clients(0..1);
    simulation.drops_requests = true;
    simulation.nodes[0].sockets = clients(0..2);
    simulation.run_for(SCAN_INTERVAL * 2);
    simulation.drops_requests = false;
    simulation.run_for(SCAN_INTERVAL * 2);
    simulation.cut_power(0);
    assert_eq!(simulation.take_over(1, SCAN_INTERVAL), clients(0..2));
}

#[test]
fn only_new_connections_are_sent_until_most_are_closed() {
    let many = CLOSED_CONNECTIONS_TOLERATED + 10;
    let mut simulation = Simulation::with_clients(0..many);
    let mut delivered_after = |sockets| {
        simulation.nodes[0].sockets = clients(sockets);
        simulation.delivered.clear();
        simulation.run_for(SCAN_INTERVAL * 2);
        simulation.delivered.clone()
    };
    assert_eq!(delivered_after(0..many), [0; 0]);
    assert_eq!(delivered_after(1..many + 1), [1, 1]);
    assert_eq!(delivered_after(many..many + 1), [0; 0], "the clients may not know that they were closed");
    assert_eq!(delivered_after(many..many + 2), [2, 2]);
    simulation.cut_power(0);
    assert_eq!(simulation.take_over(1, SCAN_INTERVAL), clients(many..many + 2));
}

#[test]
fn older_connections_are_kept_beyond_the_limit() {
    let mut simulation = Simulation::with_clients(100..OPEN_CONNECTIONS_MAX + 90);
    simulation.nodes[0].sockets = clients(0..OPEN_CONNECTIONS_MAX + 90);
    simulation.run_for(SCAN_INTERVAL);
    simulation.cut_power(0);
    let expected = [clients(0..10), clients(100..OPEN_CONNECTIONS_MAX + 90)].concat();
    assert!(simulation.take_over(1, SCAN_INTERVAL) == expected);
}

#[test]
fn lists_are_bounded_separately_and_together() {
    let mut lists = ConnectionLists::default();
    let too_many = clients(0..LIST_LEN_MAX + 1);
    let address = |number: u8| IpAddr::from([10, 0, 0, number]);
    let lengths: Vec<_> = (0..6).map(|number| lists.append_new(address(number), &too_many).len()).collect();
    assert_eq!((lengths[0], lengths.iter().sum(), lengths[5]), (LIST_LEN_MAX, TOTAL_LEN_MAX, 0));
    lists.clear_list(address(0));
    assert_eq!(lists.append_new(address(5), &too_many[..2]).len(), 2);
    assert_eq!(lists.append_new(address(5), &too_many[..3]), &too_many[2..3]);
}

#[test]
fn full_lists_are_sent_in_separate_requests_within_the_size_limit() {
    let addresses: [IpAddr; 2] = ["fd00::100", "fd00::101"].map(|address| address.parse().unwrap());
    let client =
        |port| TcpConnection { local_port: 1, remote_ip: "fd00::7".parse().unwrap(), remote_port: port };
    let connections: Vec<_> = (1..).take(LIST_LEN_MAX).map(client).collect();
    let lists =
        addresses.map(|address| SharedList { address, replace: true, connections: connections.clone() });
    let (mut tracker, now) = (Tracker::default(), Moment::from_ms(0));
    tracker.set_peers(&[PeerStatus { id: node_id(1), incarnation: None, is_up: true }]);
    tracker.receive_message(node_id(1), Message { lists: lists.into(), wanted: addresses.into() });
    for address in addresses {
        let (peer, message) = tracker.take_messages(now).remove(0);
        assert!(matches!(&message.lists[..], [list] if list.address == address && !list.replace));
        assert!(message.encode().len() < MESSAGE_BYTES_MAX);
        assert!(tracker.is_sending() && tracker.take_messages(now).is_empty());
        tracker.record_response(now, peer, true);
    }
    assert_eq!(tracker.next_delay(now), None);
}

#[test]
fn list_of_unconfigured_address_is_dropped() {
    let mut simulation = Simulation::with_clients(0..2);
    simulation.nodes.iter_mut().for_each(|node| node.tracker.set_addresses(BTreeMap::new()));
    assert_eq!(simulation.take_over(1, SCAN_INTERVAL), []);
}

#[test]
fn idle_cost_is_one_scan_per_interval_on_the_owner() {
    let (mut tracker, now) = (Tracker::default(), Moment::from_ms(0));
    let addresses = |state| (0..=u8::MAX).map(|number| (IpAddr::from([10, 0, 1, number]), state)).collect();
    tracker.set_addresses(addresses(Offline));
    assert_eq!(tracker.next_delay(now), None, "a standby never wakes up");
    tracker.set_addresses(addresses(Online));
    assert_eq!(tracker.begin_scan(now).unwrap().len(), 256);
    tracker.finish_scan(now, Duration::from_millis(1));
    assert_eq!((tracker.begin_scan(now), tracker.next_delay(now)), (None, Some(SCAN_INTERVAL)));
    tracker.finish_scan(now, Duration::from_millis(200));
    assert_eq!(tracker.next_delay(now), Some(Duration::from_secs(4)), "expensive scans are less frequent");
}

#[test]
fn oversized_and_excess_requests_are_rejected() {
    let queue = TickleQueue::default();
    let receive = |bytes| queue.receive_request(node_id(1), vec![b' '; bytes].into());
    assert_eq!(receive(MESSAGE_BYTES_MAX + 1), Err(ReceiveError::TooLarge(MESSAGE_BYTES_MAX + 1)));
    assert!((0..QUEUE_LEN_MAX).all(|_| receive(2).is_ok()));
    assert_eq!(receive(2), Err(ReceiveError::QueueFull));
}
