//! Checks whether this machine can run a part, before the part starts.
//!
//! Only these checks make a part skipped. Any later error makes it fail, because it could be a defect.

use std::env::consts::ARCH;
use std::fs;
use std::process::Command;

use crate::Failure;
use crate::prereqs::{Packages, is_root};

/// The exit code of a part that cannot run, as in Automake's test harness.
pub(super) const EXIT_CANNOT_RUN: u8 = 77;

/// Precedes the reason in the last line of the output of such a part.
pub(super) const CANNOT_RUN_PREFIX: &str = "cannot run on this machine: ";

/// A property of the machine.
pub(super) enum Requirement {
    /// The privileges to create hosts from namespaces.
    Hosts,
    X86_64,
    /// The oldest kernel version: major and minor.
    Linux(u32, u32),
    /// Packages, which the check installs if it can.
    Installed(Packages),
    /// APT knows a kernel for `xtask/kernels/run`, which would otherwise pass without a test.
    KernelPackages,
}

/// Fails with [`EXIT_CANNOT_RUN`] at the first requirement that is not met.
pub(super) fn check_all(requirements: &[Requirement]) -> Result<(), Failure> {
    for requirement in requirements {
        if let Some(reason) = requirement.unmet_reason()? {
            return Err(Failure {
                message: Some(format!("{CANNOT_RUN_PREFIX}{reason}")),
                code: EXIT_CANNOT_RUN,
            });
        }
    }
    Ok(())
}

impl Requirement {
    fn unmet_reason(&self) -> Result<Option<String>, Failure> {
        Ok(match self {
            Self::Hosts if !is_root() => Some("requires root".to_owned()),
            Self::Hosts => {
                let probe = Command::new("unshare").args(["--mount", "--net", "true"]).status();
                let works = probe.is_ok_and(|status| status.success());
                (!works).then(|| "requires namespaces, but `unshare --mount --net` fails".to_owned())
            }
            Self::X86_64 => (ARCH != "x86_64").then(|| "requires x86-64".to_owned()),
            Self::Linux(major, minor) => (kernel_version()? < (*major, *minor))
                .then(|| format!("requires Linux {major}.{minor} or later")),
            Self::Installed(packages) => {
                packages.ensure()?;
                let missing = packages.missing()?;
                (!missing.is_empty()).then(|| format!("requires the packages {}", missing.join(", ")))
            }
            Self::KernelPackages => {
                let listed = Command::new("apt-cache").args(["pkgnames", "linux-image-"]).output();
                let is_known = listed
                    .is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("-cloud-amd64\n"));
                (!is_known).then(|| "requires an APT source with linux-image-*-cloud-amd64".to_owned())
            }
        })
    }
}

fn kernel_version() -> Result<(u32, u32), String> {
    const FILE: &str = "/proc/sys/kernel/osrelease";
    let release = fs::read_to_string(FILE).map_err(|error| format!("could not read {FILE}: {error}"))?;
    let mut numbers =
        release.split(|char: char| !char.is_ascii_digit()).map_while(|number| number.parse().ok());
    numbers.next().zip(numbers.next()).ok_or_else(|| format!("invalid kernel version in {FILE}: {release}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_unmet_requirement_is_the_reason() {
        assert!(check_all(&[Requirement::Linux(2, 99)]).is_ok());
        let failure = check_all(&[Requirement::Linux(2, 99), Requirement::Linux(999, 1)]).unwrap_err();
        assert_eq!(failure.code, EXIT_CANNOT_RUN);
        assert_eq!(failure.message.unwrap(), "cannot run on this machine: requires Linux 999.1 or later");
    }
}
