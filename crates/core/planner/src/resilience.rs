//! The answer of `check`: every single failure, and pairs of them, with the groups that each would leave down.

use crate::View;
use crate::foresight::{Loss, Lost, domain_failures, failures, losses, pairs};
use crate::impact::Baseline;
use model::desired::ClusterSpec;
use serde::Serialize;

/// So many pairs are tried at most. With 32 nodes and 4,000 resources there are eight million, and these are
/// all that have a whole node in them: some four minutes. Of 500 things that can fail, they are all.
const PAIRS_MAX: usize = 150_000;

/// What was tried, and what would be down.
#[derive(Debug, Default, Serialize)]
pub struct CheckResult {
    /// How many single failures were tried.
    pub tried: usize,
    /// How many pairs of them there are,
    pub pairs: usize,
    /// and how many of those were tried.
    pub pairs_tried: usize,
    /// Groups that are down without any failure.
    pub down_already: Vec<Lost>,
    /// What would leave a group down.
    pub losses: Vec<Loss>,
    /// How many failure domains were tried.
    pub domains_tried: usize,
    /// The failure domains whose loss would leave a group down.
    pub domain_losses: Vec<Loss>,
}

/// Tries every failure. `progress` is told how many of how many pairs were tried.
pub fn check_failures(
    spec: &ClusterSpec,
    view: &View,
    with_pairs: bool,
    progress: &mut dyn FnMut(usize, usize),
) -> CheckResult {
    let Baseline { serving, reasons, .. } = Baseline::new(spec, view);
    let down = reasons.into_iter().filter(|(group, _)| !serving.contains_key(group));
    let down_already = down.map(|(group, reason)| Lost { group, reason }).collect();
    let domains: Vec<_> = domain_failures(spec, view).into_iter().map(|domain| vec![domain]).collect();
    let all = failures(spec, view);
    let each: Vec<_> = all.iter().map(|one| vec![one.clone()]).collect();
    let mut found = CheckResult {
        tried: all.len(),
        down_already,
        losses: losses(spec, view, &each),
        domains_tried: domains.len(),
        domain_losses: losses(spec, view, &domains),
        ..CheckResult::default()
    };
    if with_pairs {
        let of = (all.len() * all.len().saturating_sub(1) / 2).min(PAIRS_MAX);
        let both = pairs(spec, view, &all, &found.losses, PAIRS_MAX, &mut |tried| progress(tried, of));
        (found.pairs, found.pairs_tried) = (both.of, both.tried);
        found.losses.extend(both.losses);
    }
    found
}
