//! Tests of evaluation and repair planning: one test per kind of difference, and a property test.

use super::*;
use crate::inventory::{FoundFile, Resolution};
use crate::samples::{
    at, baseline, file, found_file, library, link, matching_inventory, package, packaged, path, present_file,
};
use model::stored::{Component, Content, Floor, KnownContent, OrderRule, PackageScheme, Waiver};
use model::{BaselineGeneration, ContentHash};

const LIB: &str = "/usr/lib/libhelper.so.4.0";
const LINK: &str = "/usr/lib/libhelper.so.4";
const TOOL: &str = "/usr/sbin/tool";

/// Returns a baseline with a packaged library, a symlink to it, and an unpackaged program.
fn validated() -> Baseline {
    let link = Component { package: Some(package("4.0-1")), ..link("libhelper.so.4.0") };
    baseline(&[(LIB, packaged(4, "4.0-1")), (LINK, link), (TOOL, file(1))])
}

fn evaluate_at(baseline: &Baseline, inventory: &Inventory, now: u64) -> Evaluation {
    let resources = ["a/disk", "b/disk"].map(|resource| (resource.to_owned(), "disk".to_owned()));
    let mut resources = BTreeMap::from(resources);
    resources.insert("a/ip".to_owned(), "ip-address".to_owned());
    evaluate(&EvaluationInput {
        baseline,
        inventory,
        resources: &resources,
        node: &"n2".parse().unwrap(),
        now: at(now),
        installing: false,
    })
}

/// Returns the findings as `class path`, and the node's readiness for `a/disk`.
fn findings_and_degree(baseline: &Baseline, inventory: &Inventory) -> (Vec<String>, Option<ReadinessDegree>) {
    let evaluation = evaluate_at(baseline, inventory, 2_000);
    let findings =
        evaluation.findings.iter().map(|finding| format!("{} {}", finding.class, finding.what)).collect();
    assert!(!evaluation.resources.contains_key("a/ip"), "an independent resource is not affected");
    (findings, evaluation.resources.get("a/disk").map(|verdict| verdict.degree))
}

/// Like [`findings_and_degree`], for a node that matches the baseline except at one path.
fn evaluate_with_file(path_of: &str, found: PathContent) -> (Vec<String>, Option<ReadinessDegree>) {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    inventory.files.insert(path(path_of), found);
    findings_and_degree(&baseline, &inventory)
}

fn not_ready(class: &str, what: &str) -> (Vec<String>, Option<ReadinessDegree>) {
    (vec![format!("{class} {what}")], Some(ReadinessDegree::NotReady))
}

fn lowered(class: &str, what: &str) -> (Vec<String>, Option<ReadinessDegree>) {
    (vec![format!("{class} {what}")], Some(ReadinessDegree::Lowered))
}

#[test]
fn matching_node_is_ready_and_has_baseline_root_hash() {
    let baseline = validated();
    let evaluation = evaluate_at(&baseline, &matching_inventory(&baseline), 2_000);
    assert_eq!((evaluation.findings.len(), evaluation.resources.len()), (0, 0));
    assert_eq!(evaluation.root, evaluation.expected);
}

#[test]
fn file_of_a_renamed_package_is_compared_by_version() {
    let evaluate = |version: &str, is_successor: bool| {
        let (baseline, mut found) = (validated(), packaged(5, version));
        let mut inventory = matching_inventory(&baseline);
        let new = found.package.as_mut().unwrap();
        let former = std::mem::replace(&mut new.name, "libhelper4t64".to_owned());
        inventory.renamed.extend(is_successor.then(|| (former, new.clone())));
        inventory.files.insert(path(LIB), present_file(found));
        findings_and_degree(&baseline, &inventory)
    };
    assert_eq!(evaluate("5.0-1", true), lowered("newer", LIB));
    assert_eq!(evaluate("3.0-1", true), not_ready("older", LIB));
    assert_eq!(evaluate("5.0-1", false), not_ready("foreign", LIB));
}

#[test]
fn removed_package_is_missing_unless_an_upgrade_has_made_it_unnecessary() {
    const DROPPED: &str = "/usr/lib/libdropped.so.1";
    let mut dropped = packaged(7, "1.0-1");
    dropped.package.as_mut().unwrap().name = "libdropped1".to_owned();
    let baseline = baseline(&[(LIB, packaged(4, "4.0-1")), (DROPPED, dropped)]);
    let classify = |version: &str, is_needed: bool, problems: &[&str]| {
        let mut inventory = matching_inventory(&baseline);
        inventory.files.insert(path(DROPPED), PathContent::Missing);
        inventory.packages = [(package(version).name, package(version))].into();
        let files = [LIB].into_iter().chain(is_needed.then_some(DROPPED)).map(path).collect();
        let problems = problems.iter().map(ToString::to_string).collect();
        inventory.resolutions.insert("disk".to_owned(), Resolution { files, problems });
        let findings = evaluate_at(&baseline, &inventory, 2_000).findings;
        findings.iter().find(|finding| finding.what == DROPPED).unwrap().class
    };
    assert_eq!(classify("5.0-1", false, &[]), FindingClass::Newer);
    assert_eq!(classify("4.0-1", false, &[]), FindingClass::Missing);
    assert_eq!(classify("5.0-1", true, &[]), FindingClass::Missing);
    assert_eq!(classify("5.0-1", false, &["a library is missing"]), FindingClass::Missing);
}

#[test]
fn each_kind_of_difference_has_its_class() {
    assert_eq!(evaluate_with_file(LIB, PathContent::Missing), not_ready("missing", LIB));
    assert_eq!(
        evaluate_with_file(LIB, PathContent::Unreadable("input/output error".to_owned())),
        not_ready("unreadable", LIB)
    );
    assert_eq!(evaluate_with_file(LIB, present_file(packaged(3, "3.0-1"))), not_ready("older", LIB));
    assert_eq!(evaluate_with_file(LIB, present_file(packaged(3, "4.0-1"))), not_ready("foreign", LIB));
    assert_eq!(evaluate_with_file(LIB, present_file(file(3))), not_ready("foreign", LIB));
    assert_eq!(evaluate_with_file(LIB, present_file(packaged(5, "5.0-1"))), lowered("newer", LIB));
    assert_eq!(evaluate_with_file(LINK, present_file(link("libhelper.so.3.0"))), not_ready("older", LINK));
    assert_eq!(evaluate_with_file(LINK, present_file(link("/tmp/evil"))), not_ready("foreign", LINK));
    let mode = |mode| present_file(Component { mode, ..file(1) });
    assert_eq!(evaluate_with_file(TOOL, mode(0o644)), not_ready("permission-lost", TOOL));
    assert_eq!(evaluate_with_file(TOOL, mode(0o4755)), lowered("permission-changed", TOOL));
    assert_eq!(
        evaluate_with_file(TOOL, present_file(Component { uid: 1, ..file(1) })),
        lowered("permission-changed", TOOL)
    );
}

#[test]
fn verdict_names_file_versions_and_baseline_for_dependents_only() {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    inventory.files.insert(path(LIB), present_file(packaged(3, "3.0-1")));
    let evaluation = evaluate_at(&baseline, &inventory, 2_000);
    let concerned: Vec<&String> = evaluation.resources.keys().collect();
    assert_eq!(concerned, ["a/disk", "b/disk"]);
    let expected = format!(
        "{LIB} is older: baseline 3 expects helper 4.0-1 (content 040404040404); found helper 3.0-1 (content \
         030303030303)"
    );
    assert_eq!(evaluation.resources["a/disk"].reason, expected);
    assert_ne!(evaluation.root, evaluation.expected);
}

#[test]
fn update_that_renames_files_only_lowers_readiness() {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    let new = path("/usr/lib/libhelper.so.4.1");
    inventory.files.insert(path(LIB), PathContent::Missing);
    inventory.files.insert(new.clone(), present_file(packaged(5, "4.1-1")));
    let link = Component { package: Some(package("4.1-1")), ..link("libhelper.so.4.1") };
    inventory.files.insert(path(LINK), present_file(link));
    inventory.packages.insert("helper".to_owned(), package("4.1-1"));
    let files = BTreeSet::from([path(LINK), new, path(TOOL)]);
    inventory.resolutions.insert("disk".to_owned(), Resolution { files, ..Resolution::default() });
    let expected = vec![format!("newer {LINK}"), format!("newer {LIB}")];
    assert_eq!(findings_and_degree(&baseline, &inventory), (expected, Some(ReadinessDegree::Lowered)));
    // During the update, while the symlink still points to the removed file, the resource could not start.
    inventory
        .resolutions
        .insert("disk".to_owned(), matching_inventory(&baseline).resolutions["disk"].clone());
    assert_eq!(findings_and_degree(&baseline, &inventory).1, Some(ReadinessDegree::NotReady));
}

#[test]
fn earlier_and_withdrawn_contents_are_recognized() {
    let mut baseline = baseline(&[(LIB, file(4)), (TOOL, packaged(4, "4.0-1"))]);
    let known = |generation, byte, package| KnownContent {
        generation: BaselineGeneration(generation),
        content: Content::Blake3(ContentHash([byte; 32])),
        package,
    };
    baseline.known.insert(path(LIB), vec![known(1, 2, None)]);
    baseline.known.insert(path(TOOL), vec![known(2, 5, Some(package("5.0-1"))), known(1, 3, None)]);
    let evaluate_with = |at: &str, component| {
        let mut inventory = matching_inventory(&baseline);
        inventory.files.insert(path(at), present_file(component));
        findings_and_degree(&baseline, &inventory)
    };
    assert_eq!(evaluate_with(LIB, file(2)), not_ready("older", LIB));
    assert_eq!(evaluate_with(TOOL, file(3)), not_ready("older", TOOL));
    assert_eq!(evaluate_with(TOOL, packaged(5, "5.0-1")), not_ready("withdrawn", TOOL));
}

#[test]
fn validated_version_below_floor_is_not_ready() {
    let mut baseline = validated();
    // The floor applies although the package has another scheme.
    let floor = Floor { version: "4.0-2".to_owned(), scheme: PackageScheme::Rpm, reason: String::new() };
    baseline.floors.insert("helper".to_owned(), floor);
    let (findings, degree) = findings_and_degree(&baseline, &matching_inventory(&baseline));
    assert_eq!(findings, [format!("below-floor {LINK}"), format!("below-floor {LIB}")]);
    assert_eq!(degree, Some(ReadinessDegree::NotReady));
    let evaluation = evaluate_at(&baseline, &matching_inventory(&baseline), 2_000);
    assert_eq!(evaluation.findings[0].expected, "4.0-2 or later");
}

#[test]
fn unpackaged_copy_shadows_but_new_packaged_file_does_not() {
    let baseline = validated();
    let shadow = "/usr/local/lib/libhelper.so.4";
    let depending_on = |more: &str, found: PathContent, without: &[&str]| {
        let mut inventory = matching_inventory(&baseline);
        inventory.files.insert(path(more), found);
        let resolution = inventory.resolutions.get_mut("disk").unwrap();
        resolution.files.insert(path(more));
        for gone in without {
            resolution.files.remove(&path(gone));
        }
        findings_and_degree(&baseline, &inventory)
    };
    let copy = || present_file(library(9, &["x"]));
    assert_eq!(depending_on(shadow, copy(), &[LINK, LIB]), not_ready("shadowed", LINK));
    assert_eq!(depending_on("/usr/local/bin/awk", copy(), &[]), not_ready("foreign", "/usr/local/bin/awk"));
    assert_eq!(depending_on("/usr/bin/awk", present_file(packaged(9, "1.0")), &[]), (vec![], None));
}

#[test]
fn only_new_resolution_problems_count() {
    let mut baseline = validated();
    let old = "/usr/sbin/optional needs libgone.so.1, which is nowhere".to_owned();
    baseline.subjects.get_mut("disk").unwrap().problems.insert(old.clone());
    let mut inventory = matching_inventory(&baseline);
    let problems = &mut inventory.resolutions.get_mut("disk").unwrap().problems;
    problems.insert(old);
    assert_eq!(findings_and_degree(&baseline, &inventory), (vec![], None));
    let problems = &mut inventory.resolutions.get_mut("disk").unwrap().problems;
    problems.insert("/usr/sbin/tool needs helper_flush, which nothing defines".to_owned());
    assert_eq!(findings_and_degree(&baseline, &inventory), not_ready("broken", "disk"));
}

#[test]
fn optional_file_is_compared_only_if_present() {
    let mut baseline = validated();
    baseline.subjects.get_mut("disk").unwrap().optional.insert(path(TOOL));
    let mut inventory = matching_inventory(&baseline);
    inventory.files.insert(path(TOOL), PathContent::Missing);
    assert_eq!(findings_and_degree(&baseline, &inventory), (vec![], None));
    let evaluation = evaluate_at(&baseline, &inventory, 2_000);
    assert_eq!(evaluation.root, evaluation.expected, "the file is optional");
    inventory.files.insert(path(TOOL), present_file(file(9)));
    assert_eq!(findings_and_degree(&baseline, &inventory), not_ready("foreign", TOOL));
}

#[test]
fn waiver_is_limited_to_file_content_node_and_time() {
    let waiver = |content: Option<u8>, node: Option<&str>| Waiver {
        path: path(LIB),
        content: content.map(|byte| Content::Blake3(ContentHash([byte; 32]))),
        node: node.map(|name| name.parse().unwrap()),
        until: at(5_000),
        reason: "a test build".to_owned(),
    };
    let found = |waiver: Waiver, now| {
        let mut baseline = validated();
        baseline.waivers.push(waiver);
        let mut inventory = matching_inventory(&baseline);
        inventory.files.insert(path(LIB), present_file(file(3)));
        evaluate_at(&baseline, &inventory, now).findings.len()
    };
    assert_eq!(found(waiver(None, None), 4_999), 0);
    assert_eq!(found(waiver(Some(3), Some("n2")), 4_999), 0);
    assert_eq!(found(waiver(None, None), 5_000), 1, "the waiver has expired");
    assert_eq!(found(waiver(Some(7), None), 4_999), 1, "different content");
    assert_eq!(found(waiver(None, Some("n1")), 4_999), 1, "different node");
}

#[test]
fn violated_order_rule_is_reported() {
    let mut baseline = validated();
    baseline.order.push(OrderRule { first: "option-pack".to_owned(), then: "helper".to_owned() });
    let mut inventory = matching_inventory(&baseline);
    let mut installed = |option_pack, helper| {
        inventory.installed =
            BTreeMap::from([("option-pack".to_owned(), at(option_pack)), ("helper".to_owned(), at(helper))]);
        findings_and_degree(&baseline, &inventory)
    };
    assert_eq!(installed(1, 2), (vec![], None));
    assert_eq!(installed(2, 1), lowered("out-of-order", "package helper"));
}

#[test]
fn most_severe_finding_determines_verdict() {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    inventory.files.insert(path(LIB), present_file(packaged(5, "5.0-1")));
    inventory.files.insert(path(TOOL), PathContent::Missing);
    let evaluation = evaluate_at(&baseline, &inventory, 2_000);
    let verdict = &evaluation.resources["b/disk"];
    assert_eq!(verdict.degree, ReadinessDegree::NotReady);
    assert!(
        verdict.reason.starts_with(TOOL) && verdict.reason.ends_with("(and 1 more)"),
        "{}",
        verdict.reason
    );
}

#[test]
fn package_checksum_mismatch_is_reported() {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    let found = FoundFile { as_packaged: Some(false), ..found_file(packaged(9, "5.0-1")) };
    inventory.files.insert(path(LIB), PathContent::Present(Box::new(found)));
    let evaluation = evaluate_at(&baseline, &inventory, 2_000);
    assert_eq!(evaluation.findings[0].class, FindingClass::Foreign);
    assert!(evaluation.findings[0].found.contains("does not match the package's checksum"));
}

#[test]
fn running_installation_only_lowers_readiness() {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    inventory.files.insert(path(LIB), present_file(packaged(5, "4.0-1")));
    inventory.files.insert(path(TOOL), PathContent::Missing);
    let resources = BTreeMap::from([("a/disk".to_owned(), "disk".to_owned())]);
    let node = "n2".parse().unwrap();
    let input = |installing| EvaluationInput {
        baseline: &baseline,
        inventory: &inventory,
        resources: &resources,
        node: &node,
        now: at(2_000),
        installing,
    };
    let classes = |installing| -> Vec<FindingClass> {
        evaluate(&input(installing)).findings.into_iter().map(|finding| finding.class).collect()
    };
    assert_eq!(classes(false), [FindingClass::Missing, FindingClass::Foreign]);
    assert_eq!(
        classes(true),
        [FindingClass::Missing, FindingClass::Installing],
        "a package manager does not affect unpackaged files"
    );
}

fn repairs_for(
    baseline: &Baseline,
    inventory: &Inventory,
    exact_match: bool,
) -> BTreeMap<AbsolutePath, FileRepair> {
    let resources = BTreeMap::from([("a/disk".to_owned(), "disk".to_owned())]);
    let node = "n2".parse().unwrap();
    let (resources, node) = (&resources, &node);
    plan_repairs(
        &EvaluationInput { baseline, inventory, resources, node, now: at(2_000), installing: false },
        exact_match,
    )
}

#[test]
fn repair_keeps_newer_files_unless_exact_match_is_required() {
    let baseline = validated();
    let with = |component: Component, exact_match| {
        let mut inventory = matching_inventory(&baseline);
        inventory.files.insert(path(LIB), present_file(component));
        repairs_for(&baseline, &inventory, exact_match)
    };
    let older = with(packaged(3, "3.0-1"), false);
    assert_eq!(older.keys().collect::<Vec<_>>(), [&path(LIB)]);
    assert_eq!(older[&path(LIB)].replacement.as_ref(), baseline.components.get(&path(LIB)));
    assert_eq!(older[&path(LIB)].resources, BTreeSet::from(["a/disk".to_owned()]));
    assert!(with(packaged(5, "5.0-1"), false).is_empty());
    assert_eq!(with(packaged(5, "5.0-1"), true).len(), 1);
    assert!(with(packaged(4, "4.0-1"), true).is_empty());
}

#[test]
fn access_is_corrected_if_the_new_baseline_changes_it() {
    let (before, mut target) = (validated(), validated());
    target.components.insert(path(TOOL), Component { mode: 0o700, ..file(1) });
    let mut inventory = matching_inventory(&before);
    inventory.files.insert(path(LIB), present_file(Component { uid: 7, ..packaged(4, "4.0-1") }));
    assert!(repairs_for(&target, &inventory, false).is_empty());
    let (resources, node) =
        (&BTreeMap::from([("a/disk".to_owned(), "disk".to_owned())]), &"n2".parse().unwrap());
    let (baseline, inventory) = (&target, &inventory);
    let input = EvaluationInput { baseline, inventory, resources, node, now: at(2_000), installing: false };
    assert_eq!(plan_access_changes(&input, &before).into_keys().collect::<Vec<_>>(), [path(TOOL)]);
}

#[test]
fn repair_removes_shadowing_file() {
    let baseline = validated();
    let mut inventory = matching_inventory(&baseline);
    let shadow = path("/usr/local/lib/libhelper.so.4");
    inventory.files.insert(shadow.clone(), present_file(file(3)));
    for resolution in inventory.resolutions.values_mut() {
        resolution.files.insert(shadow.clone());
    }
    let found = repairs_for(&baseline, &inventory, false);
    assert_eq!((found.len(), &found[&shadow].replacement), (1, &None));
}

mod any {
    //! Property test: a node is ready for a resource if and only if none of the resource's files is faulty.

    use super::*;
    use proptest::prelude::*;

    fn component() -> impl Strategy<Value = Component> {
        let version = prop::sample::select(vec![None, Some("3.0"), Some("4.0"), Some("5.0~x"), Some("!")]);
        (0..3_u8, version, prop::sample::select(vec![0o644, 0o755]))
            .prop_map(|(byte, version, mode)| Component { package: version.map(package), mode, ..file(byte) })
    }

    fn found() -> impl Strategy<Value = PathContent> {
        let there = (component(), any::<Option<bool>>()).prop_map(|(component, as_packaged)| {
            PathContent::Present(Box::new(FoundFile { component, as_packaged }))
        });
        prop_oneof![1 => Just(PathContent::Missing), 1 => Just(PathContent::Unreadable("x".to_owned())), 8 => there]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

        #[test]
        fn only_same_content_or_newer_version_of_same_package_is_ready(
            expected in component(), found in found()
        ) {
            let baseline = baseline(&[(LIB, expected.clone())]);
            let mut inventory = matching_inventory(&baseline);
            inventory.files.insert(path(LIB), found.clone());
            let judgement = evaluate_at(&baseline, &inventory, 2_000);
            let is_excluded = judgement.resources.get("a/disk")
                .is_some_and(|verdict| verdict.degree >= ReadinessDegree::NotReady);
            // An independent implementation of the rule, with a hard-coded order for these versions.
            let rank = |file: &Component| match file.package.as_ref().map(|package| package.version.as_str()) {
                Some("3.0") => Some(1), Some("4.0") => Some(2), Some("5.0~x") => Some(3), _ => None,
            };
            let is_good = match &found {
                PathContent::Present(seen) if seen.component.content == expected.content => {
                    seen.component.mode | 0o111 == seen.component.mode || expected.mode == 0o644
                }
                PathContent::Present(seen) => {
                    seen.as_packaged != Some(false)
                        && matches!((rank(&expected), rank(&seen.component)), (Some(was), Some(is)) if is > was)
                }
                _ => false,
            };
            prop_assert_eq!(is_excluded, !is_good);
            prop_assert_eq!(judgement.findings.is_empty(), judgement.root == judgement.expected);
        }
    }
}
