//! The shield: an empty package that conflicts with the versions that the guard would refuse.
//!
//! dpkg and apt enforce the conflicts themselves, even if the hooks have been removed: apt looks for another solution,
//! and `dpkg -i` fails. The package is marked `Protected`, so that it is not removed by accident.

use baselines::guard;
use model::stored::{Baseline, PackageScheme, Permit};
use model::{ClusterName, Timestamp};
use std::io;

/// Name of the shield package.
pub const NAME: &str = "steadfast-shield";

/// Builds the `.deb` file. Packages with a valid permit are omitted from the conflicts.
///
/// # Errors
/// None are expected, because the archive is built in memory.
pub fn build_package(
    cluster: &ClusterName,
    baseline: &Baseline,
    permits: &[Permit],
    now: Timestamp,
) -> io::Result<Vec<u8>> {
    packages::deb::write(&render_control(cluster, baseline, permits, now), &[])
}

fn render_control(cluster: &ClusterName, baseline: &Baseline, permits: &[Permit], now: Timestamp) -> String {
    let is_permitted = |name: &str| permits.iter().any(|permit| permit.package == name && now < permit.until);
    let least = guard::minimum_versions(baseline)
        .into_values()
        .filter(|package| package.scheme == PackageScheme::Dpkg);
    let mut conflicts: Vec<String> = least
        .filter(|package| !is_permitted(&package.name))
        .map(|package| format!("{} (<< {})", package.name, package.version))
        .collect();
    for (name, versions) in guard::withdrawn_versions(baseline) {
        let all = versions.iter().filter(|_| !is_permitted(&name));
        conflicts.extend(all.map(|version| format!("{name} (= {version})")));
    }
    let conflicts = match conflicts.as_slice() {
        [] => String::new(),
        all => format!("Conflicts: {}\n", all.join(", ")),
    };
    let generation = baseline.generation;
    format!(
        "Package: {NAME}\nVersion: {version}\nArchitecture: all\nMaintainer: Steadfast <root@localhost>\n\
         Priority: optional\nSection: admin\nProtected: yes\n{conflicts}\
         Description: protects cluster {cluster} from component downgrades\n \
         This empty package conflicts with versions older than those in baseline {generation}. It was generated on\n \
         this node by `steadfast guard shield`. For details, run `steadfast explain 21030`.\n",
        version = version(baseline),
    )
}

/// Returns the version of the shield package for a baseline.
pub fn version(baseline: &Baseline) -> String {
    baseline.generation.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decision::tests::baseline;
    use std::io::Cursor;

    #[test]
    fn shield_conflicts_with_older_versions_unless_permitted() {
        let (cluster, now) = ("shop".parse().unwrap(), Timestamp::from_unix_ms(0));
        let text = render_control(&cluster, &baseline(), &[], now);
        assert!(
            text.contains("\nConflicts: helper (<< 4.0-1)\n") && text.contains("\nProtected: yes\n"),
            "{text}"
        );
        let permit = Permit {
            package: "helper".to_owned(),
            version: None,
            until: Timestamp::from_unix_ms(10),
            reason: "test".to_owned(),
            by: "root".to_owned(),
        };
        assert!(
            !render_control(&cluster, &baseline(), std::slice::from_ref(&permit), now).contains("Conflicts")
        );
        let deb = build_package(&cluster, &baseline(), &[permit], Timestamp::from_unix_ms(10)).unwrap();
        let read = packages::deb::Deb::read(&mut Cursor::new(deb)).unwrap();
        assert_eq!((read.name.as_str(), read.version.as_str()), (NAME, "3"));
    }
}
