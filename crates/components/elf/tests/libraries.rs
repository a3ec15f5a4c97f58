//! Tests with real libraries built by the C compiler, both intact and broken in various ways.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use elf::{Checker, Image, ImageCache, Problem, Search, check, check_in};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;
use test_support::Rng;

/// A directory with a plug-in and its dependency, `libhelper.so.4`.
struct Fixture {
    dir: TempDir,
}

const USES_HELPER: &str = "int helper_new(void); int plugin(void) { return helper_new(); }";

impl Fixture {
    fn new() -> Self {
        let fixture = Self { dir: tempfile::tempdir().unwrap() };
        fixture.compile_library(
            "libhelper.so.4.0",
            "int getpid(void); int helper_old(void) { return 3; } int helper_new(void) { return getpid(); }",
            &HELPER,
        );
        fixture.link("libhelper.so.4.0");
        fixture.compile_library(
            "plugin.so",
            USES_HELPER,
            &["-L.", "-l:libhelper.so.4", "-Wl,-rpath,$ORIGIN"],
        );
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn compile_library(&self, name: &str, source: &str, options: &[&str]) {
        fs::write(self.path("source.c"), source).unwrap();
        let mut cc = Command::new("cc");
        cc.current_dir(self.dir.path()).args(["-shared", "-fPIC", "-o", name, "source.c"]).args(options);
        let output = cc.output().expect("a C compiler");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Points the link `libhelper.so.4` at `file`.
    fn link(&self, file: &str) {
        let link = self.path("libhelper.so.4");
        let _ = fs::remove_file(&link);
        std::os::unix::fs::symlink(file, link).unwrap();
    }

    fn problems(&self) -> Vec<Problem> {
        check(&self.path("plugin.so")).problems
    }

    /// Returns the only problem, and panics unless there is exactly one.
    #[track_caller]
    fn problem(&self) -> Problem {
        let problems = self.problems();
        let [problem] = problems.as_slice() else { panic!("one problem, not {problems:?}") };
        problem.clone()
    }
}

const HELPER: [&str; 1] = ["-Wl,-soname,libhelper.so.4"];

fn install_versioned_helper(fixture: &Fixture, file: &str, node: &str, source: &str) {
    let script = format!("{node} {{ global: helper_*; local: *; }};");
    fs::write(fixture.path("versions"), script).unwrap();
    fixture.compile_library(file, source, &["-Wl,-soname,libhelper.so.4", "-Wl,--version-script=versions"]);
    fixture.link(file);
}

#[test]
fn intact_library_is_loadable_and_lists_its_files() {
    let fixture = Fixture::new();
    let check = check(&fixture.path("plugin.so"));
    assert!(check.is_loadable(), "{:?}", check.problems);
    let names: Vec<_> = check.files.iter().map(|found| found.name.as_str()).collect();
    assert!(names.contains(&"libhelper.so.4") && names.contains(&"libc.so.6"), "{names:?}");
    let helper = check.files.iter().find(|found| found.name == "libhelper.so.4").unwrap();
    assert_eq!(helper.real_path, fs::canonicalize(fixture.path("libhelper.so.4.0")).unwrap());
    assert_eq!(helper.needed_by.as_deref(), Some(fixture.path("plugin.so").as_path()));
}

#[test]
fn missing_unversioned_symbol_is_detected() {
    let fixture = Fixture::new();
    fixture.compile_library("libhelper.so.3.2", "int helper_old(void) { return 3; }", &HELPER);
    fixture.link("libhelper.so.3.2");
    let problem = fixture.problem();
    let Problem::MissingSymbol { symbol, expected: None, found, .. } = &problem else {
        panic!("{problem:?}")
    };
    assert_eq!((symbol.as_str(), found.len()), ("helper_new", 1), "{found:?}");
    let message = problem.to_string();
    for part in ["helper_new", "plugin.so", "libhelper.so.3.2", "libhelper.so.4"] {
        assert!(message.contains(part), "{message}");
    }
    assert!(problem.library().unwrap().ends_with("libhelper.so.3.2"));
}

#[test]
fn checker_does_not_keep_the_symbols_of_an_earlier_library() {
    let fixture = Fixture::new();
    fixture.compile_library("unlinked.so", USES_HELPER, &[]);
    let (search, images) = (Search::of_this_machine(), ImageCache::default());
    let checker = Checker::new(&search, &images, Some(Path::new("/bin/sh")));
    assert_eq!(checker.check(&fixture.path("plugin.so")).problems, []);
    let problems = checker.check(&fixture.path("unlinked.so")).problems;
    assert!(matches!(&problems[..], [Problem::MissingSymbol { symbol, .. }] if symbol == "helper_new"));
}

#[test]
fn run_paths_include_a_missing_directory() {
    let fixture = Fixture::new();
    fixture.compile_library(
        "plugin.so",
        USES_HELPER,
        &["-L.", "-l:libhelper.so.4", "-Wl,-rpath,$ORIGIN/first:$ORIGIN"],
    );
    let origin = fixture.dir.path().canonicalize().unwrap();
    assert_eq!(check(&fixture.path("plugin.so")).run_paths, [origin.join("first"), origin].into());
}

/// LLD, which links Rust programs, puts other tables between the symbols and their names.
#[test]
fn file_without_exports_is_checked_whatever_follows_its_symbols() {
    let script = "SECTIONS { .other : { FILL(0x10101010); BYTE(0x10); . += 96; } } INSERT AFTER .dynsym;";
    for calls in ["-fplt", "-fno-plt"] {
        let fixture = Fixture::new();
        fs::write(fixture.path("layout"), script).unwrap();
        let linker = "-Wl,-rpath,$ORIGIN,--hash-style=gnu,-T,layout";
        let options = ["-L.", "-l:libhelper.so.4", "-fvisibility=hidden", "-nostartfiles", calls, linker];
        fixture.compile_library("plugin.so", USES_HELPER, &options);
        assert_eq!(fixture.problems(), [], "{calls}");
        fixture.compile_library("libhelper.so.4.0", "int helper_old(void) { return 3; }", &HELPER);
        assert!(matches!(fixture.problem(), Problem::MissingSymbol { symbol, .. } if symbol == "helper_new"));
    }
}

#[test]
fn running_program_is_loadable() {
    assert_eq!(check(&std::env::current_exe().unwrap()).problems, []);
}

#[test]
fn version_mismatch_reports_expected_and_found() {
    let fixture = Fixture::new();
    install_versioned_helper(
        &fixture,
        "four",
        "HELPER_4",
        "int helper_old(void) { return 3; } int helper_new(void) { return 4; }",
    );
    fixture.compile_library("plugin.so", USES_HELPER, &["-L.", "-l:libhelper.so.4", "-Wl,-rpath,$ORIGIN"]);
    assert_eq!(fixture.problems(), []);
    install_versioned_helper(&fixture, "three", "HELPER_3", "int helper_old(void) { return 3; }");
    let problem = fixture.problem();
    let Problem::MissingVersion { library, expected, found, symbols, .. } = &problem else {
        panic!("{problem:?}")
    };
    assert_eq!((library.as_str(), expected.as_str()), ("libhelper.so.4", "HELPER_4"));
    assert_eq!(
        (found.defines.as_slice(), symbols.as_slice()),
        (&["HELPER_3".to_owned()][..], &["helper_new".to_owned()][..])
    );
    // The right version, without the symbol.
    install_versioned_helper(&fixture, "odd", "HELPER_4", "int helper_old(void) { return 3; }");
    let problem = fixture.problem();
    let needed_version = Some(("libhelper.so.4".to_owned(), "HELPER_4".to_owned()));
    assert!(
        matches!(&problem, Problem::MissingSymbol { expected, .. } if *expected == needed_version),
        "{problem:?}"
    );
    // The helper has no versions at all: the loader would abort the process.
    fixture.compile_library(
        "plain",
        "int helper_old(void) { return 3; } int helper_new(void) { return 4; }",
        &HELPER,
    );
    fixture.link("plain");
    assert!(matches!(fixture.problem(), Problem::MissingSymbol { .. }));
}

#[test]
fn weak_symbols_are_optional_and_program_symbols_resolve() {
    let fixture = Fixture::new();
    let source =
        "__attribute__((weak)) int perhaps(void); int plugin(void) { return perhaps ? perhaps() : 0; }";
    fixture.compile_library("plugin.so", source, &[]);
    assert_eq!(fixture.problems(), []);
    fixture.compile_library("plugin.so", USES_HELPER, &[]);
    let problem = fixture.problem();
    assert!(problem.to_string().ends_with("found no library that could have it"), "{problem}");
    // A program that has loaded the helper anyway.
    fs::write(fixture.path("main.c"), "int helper_new(void); int main(void) { return helper_new(); }")
        .unwrap();
    let mut cc = Command::new("cc");
    cc.current_dir(fixture.dir.path()).args(["-o", "main", "main.c", "-L.", "-l:libhelper.so.4"]);
    assert!(cc.arg("-Wl,-rpath,$ORIGIN").status().unwrap().success());
    let search = Search::of_this_machine();
    let check = check_in(&search, Some(&fixture.path("main")), &fixture.path("plugin.so"));
    assert!(check.is_loadable(), "{:?}", check.problems);
}

#[test]
fn missing_library_is_only_problem_reported() {
    let fixture = Fixture::new();
    fs::remove_file(fixture.path("libhelper.so.4")).unwrap();
    let problem = fixture.problem();
    let expected = Problem::MissingLibrary {
        library: "libhelper.so.4".to_owned(),
        needed_by: fixture.path("plugin.so"),
    };
    assert_eq!(problem, expected);
}

#[test]
fn rpath_is_transitive_and_runpath_is_not() {
    let fixture = Fixture::new();
    fs::create_dir(fixture.path("deep")).unwrap();
    fixture.compile_library("deep/libdeep.so", "int deep(void) { return 1; }", &["-Wl,-soname,libdeep.so"]);
    fixture.compile_library(
        "libhelper.so.4.1",
        "int deep(void); int helper_new(void) { return deep(); }",
        &["-Wl,-soname,libhelper.so.4", "-Ldeep", "-ldeep"],
    );
    fixture.link("libhelper.so.4.1");
    for (kind, problems) in [("--disable-new-dtags", 0), ("--enable-new-dtags", 1)] {
        let kind = format!("-Wl,{kind},-rpath,$ORIGIN:$ORIGIN/deep");
        fixture.compile_library(
            "plugin.so",
            USES_HELPER,
            &["-L.", "-l:libhelper.so.4", "-Wl,--unresolved-symbols=ignore-in-shared-libs", &kind],
        );
        assert_eq!(fixture.problems().len(), problems, "{kind}");
    }
    let search = Search::of_this_machine().with_library_path(vec![fixture.path("deep")]);
    assert!(
        check_in(&search, None, &fixture.path("plugin.so")).is_loadable(),
        "an explicit library path is searched"
    );
}

#[test]
fn non_library_is_reported() {
    let fixture = Fixture::new();
    let file = fixture.path("plugin.so");
    for (bytes, why) in
        [(&b""[..], "empty"), (b"INPUT(libx.so)\n", "begin"), (b"\x7fELF\x02\x01\x01", "begin")]
    {
        fs::write(&file, bytes).unwrap();
        assert!(
            matches!(fixture.problem(), Problem::NotElf { reason, .. } if reason.contains(why)),
            "{bytes:?}"
        );
    }
    fs::remove_file(&file).unwrap();
    assert!(matches!(fixture.problem(), Problem::Unreadable { .. }));
    fs::create_dir(&file).unwrap();
    assert!(matches!(fixture.problem(), Problem::NotElf { .. }));
    assert!(fixture.problem().to_string().contains("not a regular file"));
}

#[test]
fn wrong_architecture_is_reported_without_alternative() {
    let fixture = Fixture::new();
    let helper = fixture.path("libhelper.so.4.0");
    let mut bytes = fs::read(&helper).unwrap();
    bytes[18] = if bytes[18] == 183 { 62 } else { 183 };
    fs::write(&helper, bytes).unwrap();
    let problem = fixture.problem();
    assert!(matches!(problem, Problem::WrongMachine { .. }), "{problem:?}");
    assert!(problem.to_string().contains("AArch64") && problem.to_string().contains("x86-64"), "{problem}");
}

#[test]
fn truncated_library_is_rejected() {
    let fixture = Fixture::new();
    let whole = fs::read(fixture.path("plugin.so")).unwrap();
    // Truncation within the section headers at the end of the file is harmless, because they are not read.
    let rejected = (0..whole.len()).step_by(97).filter(|cut| Image::parse(&whole[..*cut]).is_err()).count();
    assert!(rejected * 97 > whole.len() / 2, "{rejected}");
    assert!(Image::parse(&whole).is_ok());
}

#[test]
fn corrupt_library_does_not_panic() {
    let fixture = Fixture::new();
    install_versioned_helper(
        &fixture,
        "four",
        "HELPER_4",
        "int helper_old(void) { return 3; } int helper_new(void) { return 4; }",
    );
    fixture.compile_library("plugin.so", USES_HELPER, &["-L.", "-l:libhelper.so.4", "-Wl,-rpath,$ORIGIN"]);
    let mut rng = Rng(1);
    for name in ["plugin.so", "four"] {
        let whole = fs::read(fixture.path(name)).unwrap();
        // The parser reads only the first pages and the last ones, which contain the dynamic table.
        for round in 0..20_000 {
            let mut bytes = whole.clone();
            for _ in 0..=rng.index(4) {
                let near = if round % 2 == 0 { 0x800 } else { bytes.len() };
                let at = rng.index(near.min(bytes.len()));
                bytes[at] = if rng.index(3) == 0 { 0xff } else { u8::try_from(rng.index(256)).unwrap() };
            }
            let _ = Image::parse(&bytes);
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn system_libraries_are_loadable() {
    for library in ["libc.so.6", "libgcc_s.so.1", "libstdc++.so.6", "libcrypto.so.3", "libsystemd.so.0"] {
        let path = Path::new("/usr/lib").join(format!("{}-linux-gnu", std::env::consts::ARCH)).join(library);
        if path.exists() {
            let check = check(&path);
            assert!(check.is_loadable(), "{library}: {:?}", check.problems);
        } else {
            lab::machine_lacks("system_libraries_are_loadable", &path.display().to_string());
        }
    }
}
