//! Tests of classifying a file as same, older, newer or foreign.

use super::*;
use crate::samples::{file, found_file, library, link, packaged};

#[test]
fn equal_content_is_same_regardless_of_package() {
    assert_eq!(relation(&packaged(1, "4.0"), &found_file(packaged(1, "3.0"))), Relation::Same);
    assert_eq!(relation(&packaged(1, "4.0"), &found_file(file(1))), Relation::Same);
}

#[test]
fn same_package_is_ordered_by_version() {
    let expected = packaged(1, "4.0-1");
    assert_eq!(relation(&expected, &found_file(packaged(2, "3.0-1"))), Relation::Older);
    assert_eq!(relation(&expected, &found_file(packaged(2, "4.0-1+deb12u1"))), Relation::Newer);
    // A rebuild of the same version, or a packaged file that was overwritten.
    assert_eq!(relation(&expected, &found_file(packaged(2, "4.0-1"))), Relation::Foreign);
}

#[test]
fn file_with_wrong_package_checksum_is_never_newer() {
    let found_file = FoundFile { component: packaged(2, "5.0-1"), as_packaged: Some(false) };
    assert_eq!(relation(&packaged(1, "4.0-1"), &found_file), Relation::Foreign);
    let found_file = FoundFile { component: packaged(2, "5.0-1"), as_packaged: Some(true) };
    assert_eq!(relation(&packaged(1, "4.0-1"), &found_file), Relation::Newer);
}

#[test]
fn library_lacking_symbols_is_older_regardless_of_package() {
    let (three, four) = (["open", "close"], ["open", "close", "flush"]);
    assert_eq!(relation(&library(1, &four), &found_file(library(2, &three))), Relation::Older);
    assert_eq!(relation(&library(1, &three), &found_file(library(2, &four))), Relation::Newer);
    assert_eq!(relation(&library(1, &three), &found_file(library(2, &three))), Relation::Foreign);
    let mut of_package = library(1, &four);
    of_package.package = packaged(1, "4.0").package;
    let mut by_another = library(2, &three);
    by_another.package = packaged(1, "9.0").package.map(|mut package| {
        package.name = "option-pack".to_owned();
        package
    });
    assert_eq!(relation(&of_package, &found_file(by_another)), Relation::Older, "taken over by `Replaces:`");
    assert_eq!(relation(&of_package, &found_file(library(2, &three))), Relation::Older, "overwritten by tar");
    let more = library(2, &["open", "close", "flush", "sync"]);
    assert_eq!(
        relation(&of_package, &found_file(more)),
        Relation::Foreign,
        "no package vouches for the file"
    );
}

#[test]
fn symbol_versions_are_fallback_for_symbols() {
    let with = |byte, defines: &[&str]| Component {
        defines: defines.iter().map(|name| (*name).to_owned()).collect(),
        ..file(byte)
    };
    assert_eq!(relation(&with(1, &["V3", "V4"]), &found_file(with(2, &["V3"]))), Relation::Older);
    assert_eq!(relation(&with(1, &["V3"]), &found_file(with(2, &["V3", "V4"]))), Relation::Newer);
    assert_eq!(relation(&with(1, &["V3", "V4"]), &found_file(with(2, &["V3", "V5"]))), Relation::Foreign);
}

#[test]
fn links_to_same_name_are_ordered_by_version_suffix() {
    let of = |was: &str, is: &str| relation(&link(was), &found_file(link(is)));
    assert_eq!(of("libx.so.4.0", "libx.so.3.9"), Relation::Older);
    assert_eq!(of("libx.so.4.9", "libx.so.4.10"), Relation::Newer);
    assert_eq!(of("libx.so.4", "liby.so.3"), Relation::Foreign);
    assert_eq!(of("libx.so.4", "/tmp/libx.so.5"), Relation::Foreign);
    assert_eq!(of("python3", "python3.11"), Relation::Foreign);
    assert_eq!(of("libx.so.4", "libx.so.99999999999999999999999"), Relation::Foreign);
    assert_eq!(relation(&link("libx.so.4"), &found_file(file(1))), Relation::Foreign);
}

#[test]
fn description_names_package_or_link_target() {
    assert_eq!(describe_component(&packaged(0xab, "4.0-1")), "helper 4.0-1 (content abababababab)");
    assert_eq!(describe_component(&link("libx.so.4.0")), "a link to libx.so.4.0");
}
