//! Tests of applying a bundle to a baseline: the resulting baseline and every reason for refusal.

use super::*;
use crate::samples::{at, baseline, file, library, link, package, packaged, path};
use model::ContentHash;
use model::stored::{BundledArchive, BundledPackage, KnownContent, OrderRule, PackageScheme};

const LIBRARY: &str = "/usr/lib/libhelper.so.4.0";
const LINK: &str = "/usr/lib/libhelper.so.4";
const PROGRAM: &str = "/usr/bin/tool";

fn provenance() -> Provenance {
    Provenance {
        cluster: ClusterId([5; 16]),
        made: at(9_000),
        by: "alice".to_owned(),
        reason: None,
        expires: None,
    }
}

fn bundle(name: &str, version: &str) -> Bundle {
    Bundle {
        name: name.to_owned(),
        version: version.to_owned(),
        cluster: None,
        requires: BaselineGeneration(0),
        made: at(5_000),
        reason: "4.0 loses data".to_owned(),
        files: BTreeMap::new(),
        packages: Vec::new(),
        floors: BTreeMap::new(),
        order: Vec::new(),
        lowers: BTreeSet::new(),
    }
}

/// Returns a bundle with one package, and its contents.
fn with_package(version: &str, files: &[(&str, Component)]) -> (Bundle, Contents) {
    let mut bundle = bundle("service-pack", "5.0");
    let PackageVersion { name, version, scheme } = package(version);
    let package = BundledPackage { name, version, scheme, blake3: ContentHash([9; 32]) };
    let contents = Contents {
        packages: vec![(package.package_version(), incoming_files(files))],
        ..Contents::default()
    };
    bundle.packages.push(BundledArchive { package, size: 1 });
    (bundle, contents)
}

fn incoming_files(files: &[(&str, Component)]) -> BTreeMap<AbsolutePath, IncomingFile> {
    let of = |(at, original): &(&str, Component)| {
        let component = Component { package: None, ..original.clone() };
        (path(at), IncomingFile { component, needs: BTreeSet::new() })
    };
    files.iter().map(of).collect()
}

fn files(files: &[(&str, Component)]) -> Contents {
    Contents { files: incoming_files(files), ..Contents::default() }
}

fn current_baseline() -> Baseline {
    let of_package = |component: Component| Component { package: Some(package("4.0-1")), ..component };
    baseline(&[
        (LIBRARY, packaged(4, "4.0-1")),
        (LINK, of_package(link("libhelper.so.4.0"))),
        (PROGRAM, file(1)),
    ])
}

fn refusal(present: &Baseline, bundle: &Bundle, contents: &Contents) -> String {
    next_baseline(present, bundle, contents, provenance())
        .expect_err("the bundle must be refused")
        .to_string()
}

#[test]
fn newer_package_replaces_its_files_and_adds_their_dependencies() {
    let (bundle, mut contents) = with_package(
        "5.0-1",
        &[
            ("/usr/lib/libhelper.so.5.0", file(5)),
            (LINK, link("libhelper.so.5.0")),
            ("/usr/lib/libnew.so.1", file(6)),
            ("/usr/share/doc/helper", file(7)),
        ],
    );
    let library = contents.packages[0].1.get_mut(&path("/usr/lib/libhelper.so.5.0")).unwrap();
    library.needs.insert("libnew.so.1".to_owned());
    let next = next_baseline(&current_baseline(), &bundle, &contents, provenance()).unwrap();
    let has: Vec<String> = next.components.keys().map(ToString::to_string).collect();
    assert_eq!(has, [PROGRAM, LINK, "/usr/lib/libhelper.so.5.0", "/usr/lib/libnew.so.1"]);
    assert_eq!(next.subjects["disk"].files, next.components.keys().cloned().collect());
    assert_eq!(next.components[&path(LINK)].package, Some(package("5.0-1")));
    assert_eq!((next.generation, next.bundles["service-pack"].as_str()), (BaselineGeneration(4), "5.0"));
    assert_eq!(next.reason.as_deref(), Some("4.0 loses data"));
    assert_eq!(next.known[&path(LINK)][0].content, Content::Link("libhelper.so.4.0".to_owned()));
}

#[test]
fn bundle_file_keeps_its_owning_package() {
    let next = next_baseline(
        &current_baseline(),
        &bundle("fix", "1"),
        &files(&[(LIBRARY, file(8)), ("/opt/new", file(9))]),
        provenance(),
    );
    let next = next.unwrap();
    assert_eq!(next.components[&path(LIBRARY)], Component { package: Some(package("4.0-1")), ..file(8) });
    assert_eq!(next.components[&path("/opt/new")], file(9), "the bundle's files are in the baseline");
    assert!(!next.subjects["disk"].files.contains(&path("/opt/new")), "no subject depends on the file");
}

#[test]
fn bundle_for_other_cluster_or_later_baseline_is_refused() {
    let other = Bundle { cluster: Some(ClusterId([6; 16])), ..bundle("fix", "1") };
    assert!(refusal(&current_baseline(), &other, &Contents::default()).contains("built for cluster"));
    let later = Bundle { requires: BaselineGeneration(4), ..bundle("fix", "1") };
    assert!(refusal(&current_baseline(), &later, &Contents::default()).contains("the current baseline is 3"));
}

#[test]
fn installed_or_older_bundle_is_refused() {
    let mut present = current_baseline();
    present.bundles.insert("service-pack".to_owned(), "4.1".to_owned());
    for (version, expected) in [("4.1", "not newer"), ("4.0", "older"), ("4.1~rc1", "older")] {
        let text = refusal(&present, &bundle("service-pack", version), &Contents::default());
        assert!(text.contains("service-pack 4.1 is already installed") && text.contains(expected), "{text}");
    }
    for version in ["4.2", "4.10"] {
        next_baseline(&present, &bundle("service-pack", version), &Contents::default(), provenance())
            .unwrap();
    }
    assert_eq!(compare_versions("1.0.0-rc1", "1.0.0"), Some(Ordering::Less), "semantic versions");
    assert!(is_version("4.1") && !is_version("four") && !is_version(""));
}

#[test]
fn out_of_order_bundle_is_refused_naming_both() {
    let mut present = current_baseline();
    present.bundles.insert("service-pack".to_owned(), "4.1".to_owned());
    let rule = OrderRule { first: "option-pack".to_owned(), then: "service-pack".to_owned() };
    let option_pack = Bundle { order: vec![rule.clone()], ..bundle("option-pack", "1.0") };
    let text = refusal(&present, &option_pack, &Contents::default());
    assert!(text.contains("option-pack must be installed before service-pack"), "{text}");
    present.order.push(rule.clone());
    assert_eq!(
        refusal(&present, &bundle("option-pack", "1.0"), &Contents::default()),
        text,
        "the baseline's own rule has the same effect"
    );
    let contrary = OrderRule { first: rule.then, then: rule.first };
    let text = refusal(&present, &Bundle { order: vec![contrary], ..bundle("x", "1") }, &Contents::default());
    assert!(text.contains("conflicts with another order rule"), "{text}");
}

#[test]
fn package_below_floor_is_refused() {
    let floor =
        Floor { version: "5.0-2".to_owned(), scheme: PackageScheme::Dpkg, reason: "5.0-1 leaks".to_owned() };
    let (bundle, contents) = with_package("5.0-1", &[]);
    let by_cluster =
        Baseline { floors: BTreeMap::from([("helper".to_owned(), floor.clone())]), ..current_baseline() };
    let by_itself = Bundle { floors: by_cluster.floors.clone(), ..bundle.clone() };
    for text in
        [refusal(&by_cluster, &bundle, &contents), refusal(&current_baseline(), &by_itself, &contents)]
    {
        assert!(text.contains("helper 5.0-1 is below the floor 5.0-2 (5.0-1 leaks)"), "{text}");
    }
    let lower = Floor { version: "3.0".to_owned(), ..floor.clone() };
    let lower =
        Bundle { floors: BTreeMap::from([("helper".to_owned(), lower)]), ..super::tests::bundle("x", "1") };
    let next = next_baseline(&by_cluster, &lower, &Contents::default(), provenance()).unwrap();
    assert_eq!(next.floors["helper"], floor, "a bundle never lowers a floor");
}

#[test]
fn floor_takes_the_version_scheme_of_the_validated_package() {
    let floor = |version: &str, scheme| Floor { version: version.to_owned(), scheme, reason: String::new() };
    let mut current = current_baseline();
    let packages = current.components.values_mut().filter_map(|file| file.package.as_mut());
    packages.for_each(|package| package.scheme = PackageScheme::Rpm);
    current.floors.insert("helper".to_owned(), floor("3.0-1", PackageScheme::Rpm));
    let floors = ["helper", "unknown"].map(|name| (name.to_owned(), floor("4.0-1", PackageScheme::Dpkg)));
    let bundle = Bundle { floors: floors.into(), ..bundle("floors", "1") };
    let next = next_baseline(&current, &bundle, &Contents::default(), provenance()).unwrap();
    assert_eq!(next.floors["helper"], floor("4.0-1", PackageScheme::Rpm));
    assert_eq!(next.floors["unknown"], floor("4.0-1", PackageScheme::Dpkg));
}

#[test]
fn floor_that_was_stored_with_another_scheme_is_raised_but_not_lowered() {
    let floor = |version: &str, scheme| Floor { version: version.to_owned(), scheme, reason: String::new() };
    let mut current = current_baseline();
    let packages = current.components.values_mut().filter_map(|file| file.package.as_mut());
    packages.for_each(|package| package.scheme = PackageScheme::Rpm);
    let stored = floor("4.1-1", PackageScheme::Dpkg);
    current.floors.insert("helper".to_owned(), stored.clone());
    assert_eq!(crate::guard::minimum_versions(&current)["helper"].version, "4.1-1");
    for (version, is_replaced) in [("4.0-1", false), ("4.1-1", true), ("4.2-1", true)] {
        let new = floor(version, PackageScheme::Rpm);
        let bundle = Bundle { floors: [("helper".to_owned(), new.clone())].into(), ..bundle("floors", "1") };
        let next = next_baseline(&current, &bundle, &Contents::default(), provenance()).unwrap();
        assert_eq!(next.floors["helper"], if is_replaced { new } else { stored.clone() });
        assert_eq!(change::required_approval(Some(&current), &next, 2, next.made).signers, 1);
    }
}

#[test]
fn downgrade_is_refused_unless_listed_in_lowers() {
    let (mut bundle, contents) = with_package("3.0-1", &[(LIBRARY, file(3))]);
    let text = refusal(&current_baseline(), &bundle, &contents);
    assert!(text.contains("helper 3.0-1 would replace 4.0-1"), "{text}");
    bundle.lowers.insert("helper".to_owned());
    next_baseline(&current_baseline(), &bundle, &contents, provenance()).unwrap();

    let four = library(4, &["open", "flush"]);
    let present = baseline(&[(LIBRARY, four)]);
    let old = files(&[(LIBRARY, library(3, &["open"]))]);
    let mut bundle = super::tests::bundle("option-pack", "1.0");
    assert!(refusal(&present, &bundle, &old).contains(LIBRARY));
    bundle.lowers.insert(LIBRARY.to_owned());
    next_baseline(&present, &bundle, &old, provenance()).unwrap();
}

#[test]
fn withdrawn_version_is_refused_although_newer() {
    let mut present = current_baseline();
    let known = KnownContent {
        generation: BaselineGeneration(2),
        content: file(5).content,
        package: Some(package("5.0-1")),
    };
    present.known.insert(path(LIBRARY), vec![known]);
    let (bundle, contents) = with_package("5.0-1", &[(LIBRARY, file(5))]);
    assert!(refusal(&present, &bundle, &contents).contains("withdrawn by a rollback"));
    let text = refusal(&present, &super::tests::bundle("fix", "1"), &files(&[(LIBRARY, file(5))]));
    assert!(text.contains("as in baseline 2"), "{text}");
}

#[test]
fn link_targets_resolve_only_within_root() {
    let to =
        |target: &str| resolve_link_target(&path("/usr/lib/a"), target).map(|resolved| resolved.to_string());
    assert_eq!(to("b.so").as_deref(), Some("/usr/lib/b.so"));
    assert_eq!(to("../bin/./x").as_deref(), Some("/usr/bin/x"));
    assert_eq!(to("/etc/x").as_deref(), Some("/etc/x"));
    assert_eq!(to("../../../etc/passwd"), None);
}

#[test]
fn unused_package_is_represented_by_one_file() {
    let program = Component { mode: 0o755, ..file(6) };
    let data = Component { mode: 0o644, ..file(7) };
    let (bundle, contents) = with_package(
        "5.0-1",
        &[("/usr/share/doc/x", data.clone()), ("/usr/bin/x", program), ("/etc/x", data)],
    );
    let next = next_baseline(&baseline(&[(PROGRAM, file(1))]), &bundle, &contents, provenance()).unwrap();
    let has: Vec<String> = next.components.keys().map(ToString::to_string).collect();
    assert_eq!(has, [PROGRAM, "/usr/bin/x"]);
    assert_eq!(
        crate::evaluation::unreferenced_files(&next),
        [&path("/usr/bin/x")],
        "a repair restores the file"
    );
}
