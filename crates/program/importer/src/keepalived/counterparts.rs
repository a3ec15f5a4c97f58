//! Finds the groups of different hosts that are the same virtual router. VRRP does not transmit the name of an
//! instance, so the hosts may name it differently.

use super::instance::HostGroup;
use super::preprocess::Host;
use std::collections::{BTreeMap, VecDeque};

/// One group on each host that has it.
pub(super) type Counterparts<'g> = Vec<(&'g Host, &'g HostGroup)>;

/// A property that two groups can share.
#[derive(Clone, Copy)]
enum Evidence {
    NameAndAddress,
    Address,
    /// Only for groups without addresses. Other networks can use the same ID.
    RouterId,
    Name,
}

impl Evidence {
    const STRONGEST_FIRST: [Self; 4] = [Self::NameAndAddress, Self::Address, Self::RouterId, Self::Name];

    /// Two groups match if they share one of these keys.
    fn keys_of(self, group: &HostGroup) -> Vec<String> {
        let addresses = group.addresses.iter().filter_map(|(address, _)| address.network.split('/').next());
        match self {
            Self::NameAndAddress => addresses.map(|address| format!("{} {address}", group.name)).collect(),
            Self::Address => addresses.map(str::to_owned).collect(),
            Self::RouterId if group.addresses.is_empty() => group.router_ids.clone(),
            Self::RouterId => Vec::new(),
            Self::Name => vec![group.name.clone()],
        }
    }
}

/// Two groups of one host are never counterparts. If they conflict, the validation reports that.
pub(super) fn find_counterparts(hosts: &[(Host, Vec<HostGroup>)]) -> Vec<Counterparts<'_>> {
    let mut routers: Vec<Counterparts<'_>> = Vec::new();
    for (host, groups) in hosts {
        let mut unmatched: Vec<&HostGroup> = groups.iter().collect();
        for evidence in Evidence::STRONGEST_FIRST {
            let mut candidates = index_routers(&routers, evidence);
            unmatched.retain(|group| {
                let lacks_host = |index: &usize| routers[*index].iter().all(|(other, _)| *other != host);
                let found = evidence.keys_of(group).iter().find_map(|key| {
                    let indexes = candidates.get_mut(key)?;
                    std::iter::from_fn(|| indexes.pop_front()).find(lacks_host)
                });
                found.map(|index| routers[index].push((host, group))).is_none()
            });
        }
        routers.extend(unmatched.into_iter().map(|group| vec![(host, group)]));
    }
    routers
}

/// The indexes of the routers that have each key.
fn index_routers(routers: &[Counterparts<'_>], evidence: Evidence) -> BTreeMap<String, VecDeque<usize>> {
    let mut by_key: BTreeMap<String, VecDeque<usize>> = BTreeMap::new();
    for (index, router) in routers.iter().enumerate() {
        for key in router.iter().flat_map(|(_, group)| evidence.keys_of(group)) {
            by_key.entry(key).or_default().push_back(index);
        }
    }
    by_key
}
