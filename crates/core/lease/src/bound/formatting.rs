//! Formats takeover waits for `explain`, `apply` and the forecast.

use super::{Bound, BoundTerm, MissingProtection, Protection, Remedy, ResourceBound, TermKind, Wait};
use crate::settings::PreciseDuration;
use model::HumanDuration;
use std::fmt;
use std::time::Duration;

impl Protection {
    /// Returns the keyword that `status` and the API use for this protection.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::NftablesGate => "gate-nftables",
            Self::Watchdog(_) => "watchdog",
            Self::StallAssumption(_) => "assumption",
            Self::Reservation => "reservation",
            Self::NotNeeded => "none-needed",
            Self::None(_) => "nothing",
        }
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gate => f.write_str("the kernel closes its gate when the lease expires"),
            Self::NftablesGate => {
                f.write_str("its nftables gate closes within one lease period of lease expiry")
            }
            Self::Watchdog(watchdog) => {
                let timeout = HumanDuration(watchdog.timeout);
                write!(f, "a watchdog resets the node {timeout} after it was last fed")
            }
            Self::StallAssumption(stall) => {
                let limit = HumanDuration(*stall);
                write!(f, "the only protection is the assumption that no node stalls for longer than {limit}")
            }
            Self::Reservation => f.write_str("the new owner preempts the disk reservation"),
            Self::NotNeeded => f.write_str("the resource can safely run on two nodes at once"),
            Self::None(_) => f.write_str("no protection"),
        }
    }
}

impl fmt::Display for MissingProtection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PauseLimit => {
                "the node is a virtual machine whose clock the hypervisor can stop, and `assume_pause_below` is \
                 not set"
            }
            Self::Enforcement => "nothing stops the resource if its node stalls and later resumes",
            Self::SharedData => "the data is on the node's local disk, and other nodes have a stale copy or none",
        })
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::For(Duration::ZERO) => f.write_str("immediate takeover"),
            Self::For(wait) => write!(f, "takeover after {}", HumanDuration(*wait)),
            Self::Never(lack) => write!(f, "no automatic takeover, because {lack}"),
        }
    }
}

impl fmt::Display for TermKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lease => "lease",
            Self::RestartGrace => "restart grace period",
            Self::Watchdog => "watchdog",
            Self::Stall => "assumed stall",
            Self::Pause => "assumed pause",
            Self::InFlight => "in flight",
        })
    }
}

/// Formats a noun phrase that completes "shorter with ..." or "automatic with ...".
impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ebpf => "eBPF on its node (requires CAP_BPF), which needs one lease period instead of two",
            Self::Gate => {
                "a lease gate on its node (requires CAP_NET_ADMIN, and either CAP_BPF or nftables on Linux 6.9 or \
                 later; gating a process requires CAP_BPF and cgroup v2)"
            }
            Self::DeclareGate => {
                "`exclusive = \"gate\"`, if the resource writes to no shared storage and its only external effect \
                 is network traffic from its own processes"
            }
            Self::SameData => "`exclusive = \"process\"`, if every node has the same data",
            Self::Watchdog => "an armed watchdog on its node (`watchdog = \"auto\"` in its steadfast.toml)",
            Self::ShorterWatchdog => {
                "a shorter watchdog timeout on its node (`watchdog_timeout` in its steadfast.toml)"
            }
            Self::StallPolicy => "`stall_policy = \"assume_below 10s\"`, if no node ever stalls for longer",
            Self::PauseLimit => {
                "`assume_pause_below = \"1s\"`, if no virtual machine is ever paused for longer within one lease \
                 period"
            }
            Self::Profile => "a profile that has a shorter lease",
            Self::Fence => "a fence device (a confirmed fence ends the wait)",
            Self::FenceOrWatchdog => {
                "a fence device (`fence` in `[[node]]`) or an armed watchdog on its node (`watchdog = \"auto\"` in \
                 its steadfast.toml)"
            }
            Self::RestartResource(group, resource) => {
                return write!(
                    f,
                    "a restart that moves the service behind its gate \
                     (`steadfast resource restart {group}/{resource}`)"
                );
            }
            Self::UpgradeProtocol(group) => {
                return write!(
                    f,
                    "`steadfast cluster upgrade` or a restart of the group (`steadfast group offline {group}`, \
                     then `steadfast group online {group}`)"
                );
            }
        })
    }
}

/// Formats a term with its factor and duration, for example `3 × 11 s watchdog`.
impl fmt::Display for BoundTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.factor != 1 {
            write!(f, "{} × ", self.factor)?;
        }
        write!(f, "{} {}", PreciseDuration(self.duration), self.kind)
    }
}

impl Bound {
    /// Formats the formula for a resource's wait, or returns an empty string if the wait has no terms. Example:
    /// `(1 + 0.001) × [ (1.4 s lease) / (1 − 0.001) + 50 ms in flight ] = 1.453 s`.
    fn format_formula(&self, resource: &ResourceBound) -> String {
        let Wait::For(wait) = resource.wait else { return String::new() };
        if resource.terms.is_empty() {
            return String::new();
        }
        let join = |by_holder| {
            let terms = resource.terms.iter().filter(|term| term.on_holder_clock == by_holder);
            terms.map(ToString::to_string).collect::<Vec<_>>().join(" + ")
        };
        let (drift, total) = (Ppm(self.drift_ppm), PreciseDuration(wait));
        format!("(1 + {drift}) × [ ({}) / (1 − {drift}) + {} ] = {total}", join(true), join(false))
    }
}

/// Displays parts per million as a decimal fraction without trailing zeros.
struct Ppm(u32);

impl fmt::Display for Ppm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{:06}", self.0 % 1_000_000);
        let digits = digits.trim_end_matches('0');
        write!(f, "{}", self.0 / 1_000_000)?;
        if digits.is_empty() { Ok(()) } else { write!(f, ".{digits}") }
    }
}

/// Formats a summary line, then the wait, protection and formula of each resource. The resource that determines the
/// wait also lists its remedies.
impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.takeover_wait() {
            // The reason follows on the line of the unprotected resource.
            Wait::Never(_) => f.write_str("the group is not taken over automatically")?,
            Wait::For(Duration::ZERO) => f.write_str("another node can take over immediately")?,
            Wait::For(wait) => write!(f, "another node can take over after {}", HumanDuration(wait))?,
        }
        for resource in &self.resources {
            write!(f, "\n  {}: {}", resource.resource, resource.wait)?;
            let is_automatic = matches!(resource.wait, Wait::For(_));
            if is_automatic {
                write!(f, "; {}", resource.protection)?;
            }
            let formula = self.format_formula(resource);
            if !formula.is_empty() {
                write!(f, "\n    {formula}")?;
            }
            if let Some(gap) = &resource.gate_gap {
                write!(f, "\n    {gap}")?;
            }
            if self.decisive_resource() == Some(resource) {
                let benefit = if is_automatic { "shorter" } else { "automatic" };
                for remedy in &resource.remedies {
                    write!(f, "\n    {benefit} with {remedy}")?;
                }
            }
        }
        Ok(())
    }
}
