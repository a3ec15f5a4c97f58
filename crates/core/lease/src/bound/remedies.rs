//! Remedies that would shorten a takeover wait or make an automatic takeover possible.

use super::{Enforcement, FencingCapabilities, MissingProtection, Protection, ProtectionNeed};
use model::desired::Exclusive;
use model::{GroupName, ResourceName};

/// A change that would shorten a takeover wait or make an automatic takeover possible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remedy {
    /// Use eBPF instead of nftables, so that the wait is one lease instead of two.
    Ebpf,
    /// Make a lease gate available on the node.
    Gate,
    /// Declare that the resource's only external effect is network traffic from its own processes.
    DeclareGate,
    /// Declare that every node has the same data.
    SameData,
    /// Arm a watchdog.
    Watchdog,
    /// Reduce the watchdog timeout.
    ShorterWatchdog,
    /// Declare the maximum duration of a node stall.
    StallPolicy,
    /// Declare the maximum duration of a hypervisor pause.
    PauseLimit,
    /// Use a profile with a shorter lease.
    Profile,
    /// Configure a fence device. A confirmed fence ends any wait.
    Fence,
    /// Configure a fence device or a watchdog, for a resource that writes to disks.
    FenceOrWatchdog,
    /// Restart a systemd service that runs outside its gate.
    RestartResource(GroupName, ResourceName),
    /// Upgrade to protocol 3. Without it, a running instance keeps the protection of its previous configuration.
    UpgradeProtocol(GroupName),
}

/// Returns the remedies that apply to a resource, most effective first.
pub(super) fn possible_remedies(
    protection: Protection,
    capabilities: FencingCapabilities,
    need: &ProtectionNeed,
) -> Vec<Remedy> {
    let pause = capabilities.guest.then_some(Remedy::PauseLimit);
    // Where a gate is possible, it shortens the wait more than any watchdog.
    let gate = match (need.exclusive, need.enforcement) {
        (Exclusive::Gate, Enforcement::NftablesGate) => Some(Remedy::Ebpf),
        (Exclusive::Gate, Enforcement::None) => Some(Remedy::Gate),
        (Exclusive::Process, Enforcement::None) => Some(Remedy::DeclareGate),
        _ => None,
    };
    let watchdog = capabilities.watchdog.is_none().then_some(Remedy::Watchdog);
    let specific: Vec<Option<Remedy>> = match protection {
        Protection::NotNeeded => return Vec::new(),
        Protection::Gate | Protection::Reservation => vec![],
        Protection::NftablesGate => vec![Some(Remedy::Ebpf)],
        Protection::Watchdog(_) => vec![gate, Some(Remedy::ShorterWatchdog)],
        Protection::StallAssumption(_) => vec![pause, gate, watchdog],
        Protection::None(MissingProtection::PauseLimit) => vec![pause],
        Protection::None(MissingProtection::SharedData) => vec![Some(Remedy::SameData)],
        Protection::None(MissingProtection::Enforcement) => vec![gate, watchdog, Some(Remedy::StallPolicy)],
    };
    let waits_for_a_lease = !matches!(protection, Protection::None(_));
    let profile = waits_for_a_lease.then_some(Remedy::Profile);
    specific.into_iter().chain([Some(Remedy::Fence), profile]).flatten().collect()
}
