//! Decides whether a node is rebooted after its update command.

use super::command::ZYPPER_REBOOT_NEEDED;
use model::stored::RebootPolicy;

/// The files whose existence requests a reboot: on Debian and Ubuntu, and on SUSE.
pub const FLAG_FILES: [&str; 2] = ["/run/reboot-required", "/run/reboot-needed"];

/// A package manager's command that reports whether a reboot is required.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebootCheck {
    /// RHEL, its rebuilds and Fedora.
    Dnf,
    /// SUSE.
    Zypper,
}

impl RebootCheck {
    /// The program and its arguments.
    pub fn command(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Self::Dnf => ("/usr/bin/dnf", &["needs-restarting", "-r"]),
            Self::Zypper => ("/usr/bin/zypper", &["needs-rebooting"]),
        }
    }

    /// Interprets the exit status and output of the check. Returns the reason for a reboot.
    ///
    /// A check that fails counts as a request: the node is drained, so an unnecessary reboot costs only time.
    pub fn interpret(self, status: Option<i32>, output: &str) -> Option<String> {
        let (program, arguments) = self.command();
        let command = format!("`{program} {}`", arguments.join(" "));
        let is_required = match self {
            // dnf also exits with status 1 if the plug-in is not installed.
            Self::Dnf => status == Some(1) && output.contains("Reboot is required"),
            Self::Zypper => status == Some(ZYPPER_REBOOT_NEEDED),
        };
        match status {
            Some(0) => None,
            _ if is_required => Some(format!("{command} reports that a reboot is required")),
            _ => Some(format!("{command} failed, so a reboot may be required")),
        }
    }
}

/// The signs that a node needs a reboot, and the state of the other members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RebootFacts {
    /// One of [`FLAG_FILES`] that exists.
    pub flag_file: Option<String>,
    /// A kernel image that was installed after the node booted. Debian creates no flag file for it by default.
    pub new_kernel: Option<String>,
    /// The reason that the package manager gave.
    pub package_manager: Option<String>,
    /// Another node or a witness that is down. The reboot could then cost the quorum.
    pub down_member: Option<String>,
    /// Whether another node that can run groups is up.
    pub has_other_node: bool,
}

/// The action after a successful update command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebootStep {
    /// Reboot, for this reason.
    Reboot(String),
    /// Reboot when this member is up again.
    WaitFor(String),
    /// A reboot is required for this reason, but is left to the administrator.
    Postpone(String),
    /// No reboot is required.
    Continue,
}

/// Decides whether a node that has not rebooted since its update command started must do so.
pub fn decide(policy: RebootPolicy, facts: RebootFacts) -> RebootStep {
    let flag_file = facts.flag_file.map(|path| format!("{path} exists"));
    let new_kernel = facts.new_kernel.map(|path| format!("{path} was installed after the last boot"));
    let always = (policy == RebootPolicy::Always).then(|| "`--reboot always` was specified".to_owned());
    let Some(reason) = flag_file.or(new_kernel).or(facts.package_manager).or(always) else {
        return RebootStep::Continue;
    };
    match facts.down_member {
        _ if policy == RebootPolicy::Never => RebootStep::Postpone(reason),
        Some(member) if facts.has_other_node => RebootStep::WaitFor(member),
        // The groups are down until this node returns to service.
        Some(_) => RebootStep::Postpone(reason),
        None => RebootStep::Reboot(reason),
    }
}
