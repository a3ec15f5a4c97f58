//! Tests of the guard's decision for each kind of offer.

use super::*;
use crate::samples::{at, baseline, file, library, package, packaged, path};
use model::BaselineGeneration;
use model::stored::{Floor, PackageScheme};

const HELPER: &str = "/usr/lib/libhelper.so.4";
const TAPE: &str = "/opt/tape/libtape.so";

fn validated() -> Baseline {
    baseline(&[(HELPER, packaged(4, "4.0")), (TAPE, library(7, &["open", "close"]))])
}

fn offer(version: &str, installed: Option<&str>) -> Offer {
    Offer {
        package: package(version),
        installed: installed.map(str::to_owned),
        files: BTreeMap::new(),
        source: "x.deb".to_owned(),
    }
}

fn refusal_reason(baseline: &Baseline, offer: &Offer) -> Option<RefusalReason> {
    refusals(baseline, std::slice::from_ref(offer), &[], at(5_000)).pop().map(|refusal| refusal.reason)
}

fn older() -> Option<RefusalReason> {
    Some(RefusalReason::Older { validated: "4.0".to_owned() })
}

#[test]
fn only_downgrades_are_refused() {
    let baseline = validated();
    for (offered, installed, expected) in [
        ("3.0", Some("4.0"), older()),
        ("3.0", Some("5.0"), older()),
        ("3.0", None, older()),
        ("4.0~rc1", Some("4.0"), older()),
        ("4.0", Some("4.0"), None),
        ("4.0", Some("5.0"), None), // downgrade to the validated version
        ("4.5", Some("5.0"), None), // still newer than the validated version
        ("5.0", Some("4.0"), None), // upgrade
        ("3.5", Some("3.0"), None), // closer to the validated version
        ("3.0", Some("3.0"), None), // reinstallation
        ("no version!", Some("4.0"), None),
    ] {
        assert_eq!(
            refusal_reason(&baseline, &offer(offered, installed)),
            expected,
            "{offered} over {installed:?}"
        );
    }
}

#[test]
fn other_scheme_or_name_is_allowed() {
    let rpm = PackageVersion { scheme: PackageScheme::Rpm, ..package("3.0") };
    assert_eq!(refusal_reason(&validated(), &Offer { package: rpm, ..offer("3.0", Some("4.0")) }), None);
    let other = PackageVersion { name: "other".to_owned(), ..package("3.0") };
    assert_eq!(refusal_reason(&validated(), &Offer { package: other, ..offer("3.0", Some("4.0")) }), None);
}

#[test]
fn floor_also_applies_to_upgrades() {
    let mut baseline = validated();
    let floor = |version: &str| Floor {
        version: version.to_owned(),
        scheme: PackageScheme::Dpkg,
        reason: "CVE-1".to_owned(),
    };
    baseline.floors.insert("helper".to_owned(), floor("4.2"));
    let below = Some(RefusalReason::BelowFloor { floor: "4.2".to_owned(), reason: "CVE-1".to_owned() });
    assert_eq!(refusal_reason(&baseline, &offer("4.1", Some("4.0"))), below);
    assert_eq!(refusal_reason(&baseline, &offer("4.2", Some("4.0"))), None);
    let rpm = PackageVersion { scheme: PackageScheme::Rpm, ..package("4.1") };
    let rpm = Offer { package: rpm, ..offer("4.1", Some("4.0")) };
    assert_eq!(refusal_reason(&baseline, &rpm), below, "the scheme of the floor is irrelevant");
    // A floor also applies to a package that owns no baseline file.
    baseline.floors.insert("kernel".to_owned(), floor("6.1"));
    let kernel = PackageVersion { name: "kernel".to_owned(), ..package("5.10") };
    assert!(matches!(
        refusal_reason(&baseline, &Offer { package: kernel, ..offer("5.10", None) }),
        Some(RefusalReason::BelowFloor { .. })
    ));
}

#[test]
fn withdrawn_version_is_refused_although_newer() {
    let mut baseline = validated();
    let known = |byte: u8, version: &str| KnownContent {
        generation: BaselineGeneration(2),
        content: packaged(byte, version).content,
        package: Some(package(version)),
    };
    baseline.known.insert(path(HELPER), vec![known(5, "5.0"), known(3, "3.0")]);
    assert_eq!(
        refusal_reason(&baseline, &offer("5.0", Some("4.0"))),
        Some(RefusalReason::Withdrawn { validated: "4.0".to_owned() })
    );
    assert_eq!(
        refusal_reason(&baseline, &offer("5.1", Some("4.0"))),
        None,
        "a later version may contain the fix"
    );
    assert_eq!(
        withdrawn_versions(&baseline),
        BTreeMap::from([("helper".to_owned(), vec!["5.0".to_owned()])])
    );
}

#[test]
fn other_package_may_replace_but_not_downgrade_file() {
    let baseline = validated();
    let check_file = |at: &str, component: Component| {
        let other = PackageVersion { name: "option-pack".to_owned(), ..package("9.0") };
        let files = BTreeMap::from([(path(at), component)]);
        refusal_reason(&baseline, &Offer { package: other, files, ..offer("9.0", None) })
    };
    assert!(
        matches!(check_file(TAPE, library(1, &["open"])), Some(RefusalReason::OlderFile { .. })),
        "the library lacks a symbol"
    );
    assert_eq!(check_file(TAPE, library(7, &["open", "close"])), None, "identical");
    assert_eq!(check_file(TAPE, library(1, &["open", "close", "seek"])), None, "newer");
    assert_eq!(check_file(TAPE, file(1)), None, "cannot be ordered");
    assert_eq!(check_file("/etc/other", file(1)), None);
    let mut baseline = validated();
    let component = file(3);
    let known =
        KnownContent { generation: BaselineGeneration(1), content: component.content.clone(), package: None };
    baseline.known.insert(path(HELPER), vec![known]);
    let other = PackageVersion { name: "option-pack".to_owned(), ..package("9.0") };
    let files = BTreeMap::from([(path(HELPER), component)]);
    let refused = refusals(&baseline, &[Offer { package: other, files, ..offer("9.0", None) }], &[], at(0));
    let sentence = refused[0].message(3);
    assert!(
        sentence.contains("option-pack 9.0 would replace the validated /usr/lib/libhelper.so.4"),
        "{sentence}"
    );
    assert_eq!(refused[0].subjects, ["disk"]);
}

#[test]
fn permit_is_limited_to_package_version_and_time() {
    let permit = |package: &str, version: Option<&str>, until| Permit {
        package: package.to_owned(),
        version: version.map(str::to_owned),
        until: at(until),
        reason: "because".to_owned(),
        by: "root on n1".to_owned(),
    };
    let refused = |permit: Permit| {
        !refusals(&validated(), &[offer("3.0", Some("4.0"))], &[permit], at(5_000)).is_empty()
    };
    assert!(!refused(permit("helper", Some("3.0"), 6_000)));
    assert!(!refused(permit("helper", None, 6_000)));
    assert!(refused(permit("helper", Some("2.0"), 6_000)));
    assert!(refused(permit("other", None, 6_000)));
    assert!(refused(permit("helper", None, 5_000)));
}
