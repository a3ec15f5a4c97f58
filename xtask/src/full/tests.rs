//! Runs shell scripts as parts, in a temporary Git repository, and checks what is run again and what is reported.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::results::ResultsDir;
use super::runner::{Job, Rerun, run_jobs};
use super::source::Source;
use super::table::Report;
use super::{accepts_args, find_parts, run_command};

/// The name of a part, and its script.
type Script = (&'static str, &'static str);

const PASSES: Script = ("passes", "echo 'test result: ok. 3 passed; 0 failed'");

/// Contains `repo`, `results`, and the file `started`, to which each part appends its name.
struct Fixture(PathBuf);

impl Fixture {
    fn create() -> (TempDir, Self) {
        let dir = tempfile::tempdir().unwrap();
        let fixture = Self(dir.path().to_owned());
        fs::create_dir(fixture.repo()).unwrap();
        fixture.shell(
            "git init --quiet; echo 1 >code; echo /ignored >.gitignore; git add .; git commit -qm first",
        );
        (dir, fixture)
    }

    fn repo(&self) -> PathBuf {
        self.0.join("repo")
    }

    fn results(&self) -> ResultsDir {
        ResultsDir::new(self.0.join("results"))
    }

    fn shell(&self, script: &str) {
        let script = format!(
            "git() {{ command git -c user.name=test -c user.email=test@example.org \"$@\"; }}; {script}"
        );
        let mut shell = Command::new("sh");
        shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        assert!(
            shell.args(["-ec", &script]).current_dir(self.repo()).status().unwrap().success(),
            "{script}"
        );
    }

    /// Returns the progress messages.
    fn try_run(&self, scripts: &[Script], rerun: Rerun) -> Result<String, String> {
        let jobs = scripts.iter().map(|(name, script)| {
            let mut command = Command::new("sh");
            command.args(["-c", &format!("echo {name} >>../started; {script}")]);
            Job { name, command }
        });
        let mut progress = Vec::new();
        run_jobs(&self.results(), &self.repo(), jobs.collect(), rerun, &mut progress)?;
        Ok(String::from_utf8(progress).unwrap())
    }

    /// Resumes, and returns the names of the parts that were started.
    fn resume(&self, scripts: &[Script]) -> String {
        fs::write(self.0.join("started"), "").unwrap();
        self.try_run(scripts, Rerun::UnlessPassed).unwrap();
        self.read("started").trim().replace('\n', " ")
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.join(file)).unwrap()
    }

    fn source(&self) -> Source {
        Source::read(&self.repo()).unwrap()
    }

    fn report(&self, scripts: &[Script]) -> Report {
        let names: Vec<_> = scripts.iter().map(|(name, _)| *name).collect();
        Report::read(&self.results(), &names, self.source())
    }

    /// The report without what differs between runs: the directory, the source, the times, and the padding.
    fn report_text(&self, scripts: &[Script]) -> String {
        let text = self.report(scripts).to_string().replace(&format!("{}/", self.0.display()), "");
        let is_time =
            |word: &str| word.starts_with(|char: char| char.is_ascii_digit()) && word.ends_with('s');
        let normalize = |line: &str| {
            let words = line.split_whitespace().map(|word| if is_time(word) { "T" } else { word });
            words.collect::<Vec<_>>().join(" ") + "\n"
        };
        text.replace(&self.source().to_string(), "SOURCE").lines().map(normalize).collect()
    }
}

#[test]
fn run_continues_after_failures_and_reports_every_part() {
    let (_dir, fixture) = Fixture::create();
    let scripts = [
        ("fails", "echo 'PASS [ 1.0s] (1/2) lease good'; echo 'FAIL [ 1.0s] (2/2) lease bad' >&2; exit 100"),
        ("killed", r"printf '\377\nstep 7\n'; kill -KILL $$"),
        ("cannot-run", "echo 'xtask: cannot run on this machine: requires root'; exit 77"),
        ("exits-77", "exit 77"),
        ("skips-all", "echo 'test result: ok. 1 passed'; echo 'a: no nginx' >>$STEADFAST_SKIPPED_LOG"),
        ("skips-one", "echo 'test result: ok. 2 passed'; echo 'b: no redis' >>$STEADFAST_SKIPPED_LOG"),
        PASSES,
        ("later", "true"),
    ];
    fixture.resume(&scripts[..7]);
    let expected = "\
        Part Result Time Passed Failed Skipped Log\n\
        fails failed T 1 1 0 results/fails.log\n\
        killed failed T - - - results/killed.log\n\
        cannot-run skipped T - - - results/cannot-run.log\n\
        exits-77 failed T - - - results/exits-77.log\n\
        skips-all skipped T 0 0 1 results/skips-all.log\n\
        skips-one passed T 1 0 1 results/skips-one.log\n\
        passes passed T 3 0 0 results/passes.log\n\
        later not run - - - - -\n\
        \nfails (failed):\nexit status: 100\nfailed lease bad\n\
        \nkilled (failed):\nsignal: 9 (SIGKILL); last line: step 7\n\
        \ncannot-run (skipped):\nrequires root\n\
        \nexits-77 (failed):\nexit status: 77\n\
        \nskips-all (skipped):\nall of its tests were skipped\nskipped a: no nginx\n\
        \nskips-one (passed):\nskipped b: no redis\n\
        \nParts on SOURCE: 2 of 8 passed, 3 failed, 1 not run, 2 skipped.\n";
    assert_eq!(fixture.report_text(&scripts), expected);
    let passing = scripts.iter().filter(|script| fixture.report(&[PASSES, **script]).all_passed());
    assert_eq!(passing.map(|(name, _)| *name).collect::<Vec<_>>(), ["skips-one", "passes"]);
    assert_eq!(fixture.resume(&scripts), "cannot-run skips-all later fails killed exits-77");
}

#[test]
fn second_run_replaces_the_result_and_keeps_the_previous_log() {
    let (_dir, fixture) = Fixture::create();
    fixture.resume(&[("part", "echo first; echo 'a: no nginx' >>$STEADFAST_SKIPPED_LOG; false")]);
    let scripts = [("part", "echo second")];
    assert_eq!(fixture.resume(&scripts), "part");
    assert!(fixture.report(&scripts).all_passed());
    assert_eq!(fixture.read("results/part.previous.log"), "first\n");
    assert_eq!(fixture.read("results/part.log"), "second\n");
}

#[test]
fn passed_part_runs_again_only_by_name_or_after_a_reset() {
    let (_dir, fixture) = Fixture::create();
    assert_eq!(fixture.resume(&[PASSES]), "passes");
    assert_eq!(fixture.resume(&[PASSES]), "");
    fixture.try_run(&[PASSES], Rerun::Always).unwrap();
    assert_eq!(fixture.read("started"), "passes\n");
    fixture.results().remove_all().unwrap();
    assert!(!fixture.results().log_path("passes").exists());
    assert_eq!(fixture.resume(&[PASSES]), "passes");
}

#[test]
fn every_change_of_the_source_outdates_a_result() {
    let (_dir, fixture) = Fixture::create();
    fixture.resume(&[PASSES]);
    let changes =
        ["echo 2 >code", "echo 3 >code", "echo 1 >new", "echo 2 >new", "git commit -qam second", "rm code"];
    for change in changes {
        let expected = format!("passes outdated (passed on {})", fixture.source());
        fixture.shell(change);
        assert!(fixture.report_text(&[PASSES]).contains(&expected), "{change}");
        assert!(!fixture.report(&[PASSES]).all_passed(), "{change}");
        assert_eq!(fixture.resume(&[PASSES]), "passes", "{change}");
    }
}

#[test]
fn timestamps_ignored_files_and_redirected_output_are_not_source() {
    let (_dir, fixture) = Fixture::create();
    fixture.resume(&[PASSES]);
    fixture.shell("touch -d 2001-01-01 code; touch ignored run.log nohup.out");
    assert_eq!(fixture.resume(&[PASSES]), "");
}

#[test]
fn edit_during_a_part_invalidates_it_even_if_the_edit_is_reverted() {
    let (_dir, fixture) = Fixture::create();
    let scripts = [("part", "echo 2 >code")];
    fixture.resume(&scripts);
    fixture.shell("echo 1 >code");
    assert!(fixture.report_text(&scripts).contains("part (invalidated):\nthe source was changed"));
    assert_eq!(fixture.resume(&scripts), "part");
}

#[test]
fn damaged_record_is_reported_and_only_its_part_runs_again() {
    let (_dir, fixture) = Fixture::create();
    let scripts = [PASSES, ("other", "true")];
    fixture.resume(&scripts);
    let valid = fixture.read("results/passes.result");
    let (extended, bad_number) = (format!("{valid}more\n"), valid.replace("passed 3", "passed -3"));
    for content in
        [b"", &b"\xff\0"[..], valid.trim_end().as_bytes(), extended.as_bytes(), bad_number.as_bytes()]
    {
        fs::write(fixture.results().record_path("passes"), content).unwrap();
        let text = fixture.report_text(&scripts);
        assert!(text.contains("passes damaged") && text.contains("results/passes.result: "), "{text}");
        assert!(!fixture.report(&scripts).all_passed());
        assert_eq!(fixture.resume(&scripts), "passes");
        assert!(fixture.report(&scripts).all_passed());
    }
}

#[test]
fn part_that_cannot_start_has_failed() {
    let (_dir, fixture) = Fixture::create();
    let job = Job { name: "part", command: Command::new(fixture.0.join("missing")) };
    run_jobs(&fixture.results(), &fixture.repo(), vec![job], Rerun::Always, &mut Vec::new()).unwrap();
    assert!(fixture.report_text(&[("part", "")]).contains("part (failed):\ncould not start the part"));
}

#[test]
fn nothing_runs_if_the_source_or_the_results_are_inaccessible() {
    let (_dir, fixture) = Fixture::create();
    fixture.shell("touch ../results");
    assert!(fixture.try_run(&[PASSES], Rerun::Always).unwrap_err().starts_with("could not create"));
    fixture.shell("rm -r ../results .git; echo 'gitdir: missing' >.git");
    assert!(
        fixture.try_run(&[PASSES], Rerun::Always).unwrap_err().starts_with("could not identify the source")
    );
    assert!(!fixture.0.join("started").exists());
}

/// The test starts itself as the runner. The second part kills that process, and runs until its marker is removed.
#[test]
fn killed_run_resumes_once_its_part_has_exited() {
    const FIXTURE_VARIABLE: &str = "XTASK_KILLED_RUN_DIR";
    let kills = ("second", "touch ../marker; kill -KILL $PPID; while [ -e ../marker ]; do sleep 0.05; done");
    if let Some(dir) = std::env::var_os(FIXTURE_VARIABLE) {
        Fixture(dir.into()).resume(&[PASSES, kills, ("third", "true")]);
        return;
    }
    let (dir, fixture) = Fixture::create();
    let mut runner = Command::new(std::env::current_exe().unwrap());
    runner.arg("killed_run_resumes_once_its_part_has_exited").env(FIXTURE_VARIABLE, dir.path());
    assert_eq!(runner.stdout(Stdio::null()).status().unwrap().signal(), Some(9));

    let scripts = [PASSES, ("second", "true"), ("third", "true")];
    assert!(fixture.report_text(&scripts).contains("second running"));
    assert!(fixture.try_run(&scripts, Rerun::UnlessPassed).unwrap_err().starts_with("another run"));
    assert!(fixture.results().remove_all().unwrap_err().starts_with("another run"));

    fs::remove_file(fixture.0.join("marker")).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while !fixture.report_text(&scripts).contains("second interrupted") {
        assert!(Instant::now() < deadline, "{}", fixture.report(&scripts));
        std::thread::sleep(Duration::from_millis(20));
    }
    fixture.try_run(&[("other", "cp ../results/second.result ../seen")], Rerun::Always).unwrap();
    assert!(
        fixture.read("seen").ends_with("outcome interrupted\n"),
        "another run must not show it as running"
    );
    assert_eq!(fixture.resume(&scripts), "second third");
    assert!(fixture.report(&scripts).all_passed());
}

#[test]
fn parts_are_selected_by_name_or_prefix_in_their_usual_order() {
    let parts = find_parts(&["sid", "--part", "chaos-redis*", "chaos-redis"]).unwrap();
    let names: Vec<_> = parts.iter().map(|part| part.name).collect();
    assert_eq!(names, ["chaos-redis", "chaos-redis-witness", "sid"]);
}

#[test]
fn invalid_command_line_is_a_usage_error() {
    let cases: [(&[&str], &str); 7] = [
        (&["--part", "chaos"], "unknown part `chaos`"),
        (&["--part", "nothing*"], "unknown part `nothing*`"),
        (&["--part"], "usage:"),
        (&["--part", "--part"], "usage:"),
        (&["--part=nothing"], "usage:"),
        (&["--report", "nothing"], "usage:"),
        (&["failover", "--part", "nothing"], "usage:"),
    ];
    for (args, message) in cases {
        assert!(accepts_args(args), "{args:?}");
        let failure = run_command(args).unwrap_err();
        assert_eq!(failure.code, crate::EXIT_USAGE);
        assert!(failure.message.unwrap().starts_with(message), "{args:?}");
    }
    assert!(find_parts(&["sid", "nothing"]).is_err());
}

#[test]
fn filters_and_options_of_the_test_runner_are_passed_on() {
    for args in [&["failover"][..], &["-p", "sim"], &["--partition", "count:1/2"], &["--distribution", "sid"]]
    {
        assert!(!accepts_args(args), "{args:?}");
    }
}
