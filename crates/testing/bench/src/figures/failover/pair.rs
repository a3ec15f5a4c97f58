//! Two nodes without a tiebreaker, with `without_quorum` and with keepalived.
//!
//! Each measurement has a new pair with one virtual IP. A third host probes that address and reaches both nodes in every
//! fault, and a fourth one is the gateway.

use super::switch::{start_keepalived, write_keepalived_conf};
use super::{MARGIN, PROFILE_TRANSITION, outage};
use crate::cluster::BenchSettings;
use crate::hosts::{ADDRESS, GROUP};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use crate::sample::Sample;
use cluster_driver::{Installation, Node, SOCKET, shell};
use lab::{Host, Lab, Network, Traffic};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Longer than the takeover of either product.
const FAULT_DURATION: Duration = Duration::from_secs(6);

/// The observation after a partition has healed.
const HEALING_PERIOD: Duration = Duration::from_secs(3);

const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
enum Product {
    Steadfast { profile: &'static str, takeover_max_ms: f64 },
    Keepalived,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    PowerCutOfFirst,
    PowerCutOfSecond,
    FirewallOnBoth,
    FirewallOnStandby,
    FrozenDaemon,
    OwnerCutOff,
    PartitionWithGateway,
}

/// By the names for `--only`.
const PRODUCTS: [(&str, Product); 3] = [
    ("default", Product::Steadfast { profile: "default", takeover_max_ms: 2_000.0 }),
    ("fast", Product::Steadfast { profile: "fast", takeover_max_ms: 500.0 }),
    ("keepalived", Product::Keepalived),
];

const FAULTS: [(&str, Fault); 7] = [
    ("power cut of n1", Fault::PowerCutOfFirst),
    ("power cut of n2", Fault::PowerCutOfSecond),
    ("firewall, both ways", Fault::FirewallOnBoth),
    ("firewall, one way", Fault::FirewallOnStandby),
    ("frozen daemon", Fault::FrozenDaemon),
    ("partition, one gateway", Fault::OwnerCutOff),
    ("partition, gateway for both", Fault::PartitionWithGateway),
];

/// The observations of the client during one fault.
struct Round {
    outage: Duration,
    had_two_owners: bool,
    /// The time from the end of a partition until the last probe with two replies.
    conflict_after_healing: Duration,
}

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    (!Path::new("/usr/sbin/keepalived").exists()).then(|| "keepalived is not installed".to_owned())
}

pub(crate) fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    for (name, product) in PRODUCTS.into_iter().filter(|(name, _)| place.selects(&[name])) {
        for (title, fault) in FAULTS {
            let rounds = (0..place.rounds).map(|_| run_round(&place.binary, product, fault));
            figures.extend(summarize(
                &format!("{name}, {title}"),
                product,
                fault,
                &rounds.collect::<Result<Vec<_>, _>>()?,
            ));
        }
    }
    Ok(figures)
}

fn summarize(title: &str, product: Product, fault: Fault, rounds: &[Round]) -> [Figure; 2] {
    let sample = |of: fn(&Round) -> Duration| Sample::from(rounds.iter().map(of).collect::<Vec<_>>());
    let limit = |of: fn(f64) -> f64| match product {
        Product::Steadfast { takeover_max_ms, .. } => Target::AtMost(of(takeover_max_ms)),
        Product::Keepalived => Target::None,
    };
    let outage = Figure::time(format!("{title}: outage"), sample(|it| it.outage).median());
    let count = rounds.iter().filter(|it| it.had_two_owners).count() as f64;
    let two_owners =
        Figure::number(format!("{title}: two owners"), count, "rounds").note(format!("of {}", rounds.len()));
    match fault {
        Fault::PowerCutOfFirst | Fault::PowerCutOfSecond => {
            [outage.against(limit(|ms| ms)), two_owners.against(limit(|_| 0.0))]
        }
        Fault::FirewallOnBoth | Fault::FirewallOnStandby => {
            [outage, two_owners].map(|it| it.against(limit(|_| 0.0)))
        }
        Fault::FrozenDaemon | Fault::OwnerCutOff => [outage, two_owners.against(limit(|_| 0.0))],
        Fault::PartitionWithGateway => {
            let longest = sample(|it| it.conflict_after_healing).maximum();
            [
                Figure::time(format!("{title}: longest conflict after healing"), longest)
                    .against(limit(|_| 1_000.0)),
                two_owners,
            ]
        }
    }
}

fn run_round(binary: &Path, product: Product, fault: Fault) -> Result<Round, BenchError> {
    let (lab, first) = (Lab::new(4)?, usize::from(fault == Fault::PowerCutOfSecond));
    let [owner, standby, client, gateway] = [first, 1 - first, 2, 3].map(|index| &lab.hosts()[index]);
    for host in [owner, standby] {
        shell(host, &format!("ip route replace default via {}", gateway.ipv4(Network::First)))?;
    }
    let referee = client.watch_address(ADDRESS, Network::First)?;
    match product {
        Product::Steadfast { profile, .. } => start_steadfast(binary, &lab, profile, owner)?,
        Product::Keepalived => {
            for host in [owner, standby] {
                write_keepalived_conf(host, "nopreempt").and_then(|()| start_keepalived(host))?;
                wait_until("the first owner", || referee.latest() == Some(owner.number()))?;
            }
        }
    }
    // The fault must not always follow an advertisement by the same time.
    sleep(Duration::from_millis(
        2_000 + std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ()) % 1_000,
    ));
    let from = referee.elapsed();
    sleep(MARGIN);
    match fault {
        Fault::PowerCutOfFirst | Fault::PowerCutOfSecond => owner.kill()?,
        Fault::FirewallOnBoth => [owner, standby].into_iter().try_for_each(block_ip_input)?,
        Fault::FirewallOnStandby => block_ip_input(standby)?,
        Fault::FrozenDaemon => owner.freeze()?,
        Fault::OwnerCutOff => lab.split(&[owner], &[standby, gateway])?,
        Fault::PartitionWithGateway => lab.cut(Traffic::between(owner, standby))?,
    }
    sleep(FAULT_DURATION);
    // An outage counts only once it has ended.
    wait_until("an owner", || !referee.since(referee.elapsed().saturating_sub(MARGIN)).owners().is_empty())?;
    let (during, healed) = (referee.since(from), referee.elapsed());
    if fault == Fault::PartitionWithGateway {
        lab.heal()?;
        sleep(HEALING_PERIOD);
    }
    let last_conflict = referee.end().multiple_owners().pop().map(|(at, _)| at).unwrap_or_default();
    let had_two_owners = !during.multiple_owners().is_empty();
    Ok(Round {
        outage: outage(&during),
        had_two_owners,
        conflict_after_healing: last_conflict.saturating_sub(healed),
    })
}

fn start_steadfast(binary: &Path, lab: &Lab, profile: &str, owner: &Host) -> Result<(), BenchError> {
    let installation = Installation::in_dir(binary, "/steadfast", SOCKET);
    let [n1, n2] = [0, 1].map(|index| Node::new(&lab.hosts()[index], &installation));
    for node in [n1, n2] {
        node.configure(&node.config().to_string())?;
        node.start()?;
        wait_until("a daemon to respond", || node.get("/v1/status", MARGIN).is_some())?;
    }
    n1.form("bench", [n2])?;
    n1.apply(&format!(
        "[cluster]\nname = \"bench\"\nprofile = \"{profile}\"\n[[group]]\nname = \"{GROUP}\"\nwithout_quorum = \"run\"\n\
         [[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"{ADDRESS}/24\"\n"
    ))?.checked()?;
    if profile != "default" {
        sleep(PROFILE_TRANSITION);
    }
    n1.run(&["group", "move", GROUP, "--to", owner.name()], "")?.checked()?;
    Ok(())
}

fn block_ip_input(host: &Host) -> Result<(), BenchError> {
    shell(
        host,
        "nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }; add rule inet t c iif != lo drop'",
    )?;
    Ok(())
}

fn wait_until(what: &str, holds: impl Fn() -> bool) -> Result<(), BenchError> {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > START_TIMEOUT {
            return Err(BenchError::Timeout {
                what: what.to_owned(),
                waited: START_TIMEOUT,
                last: String::new(),
            });
        }
        sleep(MARGIN);
    }
    Ok(())
}
