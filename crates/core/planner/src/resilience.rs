//! The result of `check`: the groups that each single failure, and each pair of failures, would leave down.

use crate::View;
use crate::foresight::{
    AffectedGroup, FailureLoss, analyze_pairs, domain_failures, find_losses, single_failures,
};
use crate::impact::Baseline;
use model::desired::ClusterSpec;
use serde::Serialize;

/// Maximum number of pairs to evaluate. 32 nodes and 4,000 resources give eight million pairs; this limit covers all
/// that include a whole node, and takes about four minutes. With 500 single failures, it covers every pair.
const PAIRS_MAX: usize = 150_000;

/// The number of scenarios evaluated, and the groups that they would leave down.
#[derive(Debug, Default, Serialize)]
pub struct CheckResult {
    /// The number of single failures evaluated.
    pub tried: usize,
    /// The total number of pairs of failures.
    pub pairs: usize,
    /// The number of pairs evaluated.
    pub pairs_tried: usize,
    /// Groups that are down without any failure.
    pub down_already: Vec<AffectedGroup>,
    /// The failures that would leave a group down or unreachable.
    pub losses: Vec<FailureLoss>,
    /// The number of failure domains evaluated.
    pub domains_tried: usize,
    /// The failure domains whose loss would leave a group down.
    pub domain_losses: Vec<FailureLoss>,
}

/// Evaluates every failure. `progress` receives the number of pairs evaluated so far and the number to evaluate.
pub fn check_failures(
    spec: &ClusterSpec,
    view: &View,
    with_pairs: bool,
    progress: &mut dyn FnMut(usize, usize),
) -> CheckResult {
    let Baseline { serving, reasons, .. } = Baseline::new(spec, view);
    let down = reasons.into_iter().filter(|(group, _)| !serving.contains_key(group));
    let down_already = down.map(|(group, reason)| AffectedGroup { group, reason }).collect();
    let domains: Vec<_> = domain_failures(spec, view).into_iter().map(|domain| vec![domain]).collect();
    let all = single_failures(spec, view);
    let scenarios: Vec<_> = all.iter().map(|failure| vec![failure.clone()]).collect();
    let mut result = CheckResult {
        tried: all.len(),
        down_already,
        losses: find_losses(spec, view, &scenarios),
        domains_tried: domains.len(),
        domain_losses: find_losses(spec, view, &domains),
        ..CheckResult::default()
    };
    if with_pairs {
        let total = (all.len() * all.len().saturating_sub(1) / 2).min(PAIRS_MAX);
        let analysis =
            analyze_pairs(spec, view, &all, &result.losses, PAIRS_MAX, &mut |tried| progress(tried, total));
        (result.pairs, result.pairs_tried) = (analysis.of, analysis.tried);
        result.losses.extend(analysis.losses);
    }
    result
}
