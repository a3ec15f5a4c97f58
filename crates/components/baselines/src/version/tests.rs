//! Tests of versions: upstream test vectors, invalid versions, and the properties of a total order.

use super::{Scheme, Version, dpkg, rpm};
use proptest::prelude::*;
use std::cmp::Ordering;

/// Parses test vectors. Each line has two versions and the result of comparing the first with the second.
fn vectors(text: &str) -> impl Iterator<Item = (&str, &str, Ordering)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        let [a, b, result] = words[..] else { panic!("{line}") };
        (a, b, result.parse::<i8>().unwrap().cmp(&0))
    })
}

/// Checks each test vector in both directions.
fn check(text: &str, order: impl Fn(&str, &str) -> Option<Ordering>) {
    for (a, b, expected) in vectors(text) {
        assert_eq!(order(a, b), Some(expected), "{a} {b}");
        assert_eq!(order(b, a), Some(expected.reverse()), "{b} {a}");
    }
}

fn version(scheme: Scheme, text: &str) -> Version {
    Version::parse(scheme, text).unwrap()
}

#[test]
fn matches_dpkg_test_vectors() {
    check(include_str!("vectors/dpkg.txt"), |a, b| Some(dpkg::compare(a, b)));
}

#[test]
fn matches_apt_test_vectors() {
    check(include_str!("vectors/apt.txt"), |a, b| {
        version(Scheme::Dpkg, a).compare(&version(Scheme::Dpkg, b))
    });
}

#[test]
fn matches_rpm_test_vectors() {
    check(include_str!("vectors/rpm.txt"), rpm::compare);
}

#[test]
fn matches_semver_examples() {
    check(include_str!("vectors/semver.txt"), |a, b| {
        version(Scheme::Semver, a).compare(&version(Scheme::Semver, b))
    });
}

#[test]
fn versions_that_dpkg_refuses_or_warns_about_are_invalid() {
    let good = [
        "0",
        "0:0",
        "0:0-",
        "0:0-0",
        "0:0.0-0.0",
        "1:0",
        "5:1",
        "0:0-0-0",
        "0:0:0-0",
        "0:0:0-0-0",
        "0:0-0:0-0",
        "0:09azAZ.-+~:-0",
        "0:0-azAZ09.+~",
        "  \t0:0-1",
        "0:0-1\t  ",
    ];
    for text in good {
        assert!(Version::parse(Scheme::Dpkg, text).is_ok(), "{text}");
    }
    let bad = [
        "",
        "  ",
        "0:",
        "0:0 0-1",
        "-1:0-1",
        "999999999999999999999999:0-1",
        "2147483648:0",
        "+1:0",
        "a:0-0",
        "A:0-0",
        "-0",
        "0:-0",
        "0:abc3-0",
        "0:0-0:0",
        "10a:5.2",
        "5.2@3-2",
        "foo5.2",
        "0:foo5.2",
    ];
    for text in bad {
        assert!(Version::parse(Scheme::Dpkg, text).is_err(), "{text}");
    }
    for odd in "!#@$%&/|\\<>()[]{};,_=*^'\"".chars() {
        for text in [format!("0:0{odd}-0"), format!("0:0-{odd}")] {
            assert!(Version::parse(Scheme::Dpkg, &text).is_err(), "{text}");
        }
    }
}

#[test]
fn invalid_version_error_gives_reason() {
    let error = |scheme, text| Version::parse(scheme, text).unwrap_err().to_string();
    assert_eq!(
        error(Scheme::Dpkg, "foo5.2"),
        "\"foo5.2\" is not a valid dpkg version: the upstream version must begin with a digit"
    );
    assert_eq!(
        error(Scheme::Semver, "1.0"),
        "\"1.0\" is not a valid semver version: expected major.minor.patch[-pre][+build]"
    );
    for text in ["", "-1", "1-", "x:1", "1 2", "1-2-3", "1/2"] {
        assert!(Version::parse(Scheme::Rpm, text).is_err(), "{text}");
    }
    for text in ["", " ", "A\u{0}"] {
        assert!(Version::parse(Scheme::Symbols, text).is_err(), "{text}");
    }
}

#[test]
fn rpm_compares_epoch_then_version_then_release() {
    let order = |a, b| version(Scheme::Rpm, a).compare(&version(Scheme::Rpm, b));
    assert_eq!(order("1:1.0-1", "2.0-1"), Some(Ordering::Greater));
    assert_eq!(order("0:2.0-1", "2.0-1"), Some(Ordering::Equal));
    assert_eq!(order("2.0-1.el9", "2.0-1.el9_2"), Some(Ordering::Less));
    assert_eq!(order("2.0-9", "2.0-10"), Some(Ordering::Less));
    assert_eq!(order("2.0", "2.0-10"), None, "a missing release matches any release");
    assert_eq!(order("2.1", "2.0-10"), Some(Ordering::Greater));
}

#[test]
fn superset_of_symbol_versions_is_newer() {
    let order = |a, b| version(Scheme::Symbols, a).compare(&version(Scheme::Symbols, b));
    assert_eq!(order("HELPER_3", "HELPER_3 HELPER_4"), Some(Ordering::Less));
    assert_eq!(order("HELPER_4 HELPER_3", "HELPER_3"), Some(Ordering::Greater));
    assert_eq!(order("HELPER_4 HELPER_3", "HELPER_3  HELPER_4"), Some(Ordering::Equal));
    assert_eq!(order("HELPER_3 HELPER_4", "HELPER_3 FORK_1"), None, "neither set contains the other");
}

#[test]
fn different_schemes_are_unordered() {
    let schemes = [Scheme::Dpkg, Scheme::Rpm, Scheme::Semver, Scheme::Symbols];
    for scheme in schemes {
        for other in schemes {
            let order = version(scheme, "1.0.0").compare(&version(other, "1.0.0"));
            assert_eq!(order, (scheme == other).then_some(Ordering::Equal), "{scheme} {other}");
        }
    }
}

/// Generates strings that exercise as many dpkg and rpm rules as possible.
fn text() -> impl Strategy<Value = String> {
    "[0-2]{0,2}[:~^.a-c+-]{0,2}[0-1]{0,3}[~^.aB-]{0,2}[0-9]{0,2}"
}

/// Asserts that `order` is reflexive, antisymmetric and transitive on three values.
fn assert_total_order(order: impl Fn(&str, &str) -> Ordering, [a, b, c]: [&str; 3]) {
    assert_eq!(order(a, a), Ordering::Equal, "{a}");
    assert_eq!(order(a, b), order(b, a).reverse(), "{a} {b}");
    if order(a, b) == order(b, c) {
        assert_eq!(order(a, c), order(a, b), "{a} {b} {c}");
    }
    if order(a, b) == Ordering::Equal {
        assert_eq!(order(a, c), order(b, c), "{a} {b} {c}");
    }
}

fn case_count() -> u32 {
    if std::env::var_os("STEADFAST_FULL_TESTS").is_some() { 20_000 } else { 1_000 }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count()))]

    #[test]
    fn comparison_is_total_order(a in text(), b in text(), c in text()) {
        assert_total_order(dpkg::compare, [&a, &b, &c]);
        // Add a release to each version, because rpm's order is not total without one.
        let released = [&a, &b, &c].map(|text| text.replace('-', "_") + "-1");
        let released = released.each_ref().map(String::as_str);
        assert_total_order(|a, b| rpm::compare(a, b).unwrap(), released);
    }

    #[test]
    fn arbitrary_text_does_not_panic(a in ".{0,40}", b in ".{0,40}") {
        for scheme in [Scheme::Dpkg, Scheme::Rpm, Scheme::Semver, Scheme::Symbols] {
            if let (Ok(a), Ok(b)) = (Version::parse(scheme, &a), Version::parse(scheme, &b)) {
                let _ = a.compare(&b);
            }
        }
        let _ = (dpkg::compare(&a, &b), rpm::compare(&a, &b));
    }
}
