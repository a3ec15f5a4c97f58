//! `import`: agreement with Pacemaker's own scheduler cases, and the time for a very large CIB.
//!
//! The cases are not part of the project. `STEADFAST_PACEMAKER_CASES` names `cts/scheduler` in Pacemaker's
//! sources. Each case that disagrees is printed to standard error, with the feature that it uses,
//! unless it is held out: half of the cases only count, so that changes to the importer are not fitted to them.

use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use importer::compare::{Difference, differences};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

/// The time for cases that give none: 1 January 2026.
const NOW_MS: u64 = 1_767_225_600_000;

/// Marks of remote nodes, guest nodes, bundles and tickets in a CIB.
const OUT_OF_SCOPE: [&str; 4] = ["type=\"remote\"", "\"remote-node\"", "<bundle", "<rsc_ticket"];

/// Features that Steadfast treats differently, with substrings that identify them in the CIB, the expected result or
/// the importer's findings. A disagreement is attributed to the first feature that matches.
const FEATURES: [(&str, &[&str]); 7] = [
    ("unique clones", &["a node runs one"]),
    ("a part of a group stopped or bound", &["whole group", "while its group ran"]),
    (
        "a constraint refused or changed",
        &["only a comment", "is reversed", "a primary cannot", "replicas cannot", "not an attribute"],
    ),
    ("asymmetrical order", &["symmetrical now"]),
    ("failed or unmanaged resources", &["FAILED", "unmanaged", "blocked", "maintenance"]),
    ("no quorum, or a node in transition", &["quorum)", "pending", "UNCLEAN"]),
    ("utilization", &["<utilization"]),
];

pub(crate) fn measure() -> Result<Vec<Figure>, BenchError> {
    let mut figures = vec![large_cib()];
    match std::env::var_os("STEADFAST_PACEMAKER_CASES") {
        Some(dir) => figures.extend(agreement(Path::new(&dir))?),
        None => eprintln!("Skipping Pacemaker's test cases: STEADFAST_PACEMAKER_CASES is not set"),
    }
    Ok(figures)
}

fn large_cib() -> Figure {
    let parameters: String = (0..97).map(|n| format!("<nvpair name='p{n}' value='{n}'/>\n")).collect();
    let primitive = |n| {
        format!(
            "<primitive id='r{n}' class='ocf' type='Dummy'>\n<instance_attributes>\n{parameters}</instance_attributes></primitive>\n"
        )
    };
    let cib = format!(
        "<configuration><resources>{}</resources></configuration>",
        (0..3_000).map(primitive).collect::<String>()
    );
    let started = Instant::now();
    let findings = importer::import(&cib).map_or(0, |import| import.findings.len());
    Figure::time("import of a CIB of 300,000 lines", started.elapsed()).note(format!("{findings} findings"))
}

fn agreement(dir: &Path) -> Result<Vec<Figure>, BenchError> {
    let read =
        |path: &Path| std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()));
    let (mut all, mut unreported, mut accepted) = (0, 0.0, 0.0);
    // The agreeing and the eligible cases: of the development half, and of the held-out half.
    let mut halves = [(0.0, 0.0); 2];
    let mut reasons: BTreeMap<&str, f64> = BTreeMap::new();
    for entry in
        std::fs::read_dir(dir.join("xml")).with_context(|| format!("read {}/xml", dir.display()))?.flatten()
    {
        let name = entry.file_name().to_string_lossy().trim_end_matches(".xml").to_owned();
        let (cib, summary) = (read(&entry.path())?, read(&dir.join(format!("summary/{name}.summary")))?);
        let import = importer::import(&cib).ok();
        all += 1;
        unreported += unreported_constraints(&cib, import.as_ref());
        accepted += accepted_truncations(&cib);
        if summary.contains("* Fence ") || OUT_OF_SCOPE.iter().any(|mark| cib.contains(mark)) {
            continue;
        }
        let is_held_out = name.bytes().map(usize::from).sum::<usize>() % 2 == 1;
        let (agreeing, eligible) = &mut halves[usize::from(is_held_out)];
        *eligible += 1.0;
        match disagreement(&cib, &summary, import) {
            None => *agreeing += 1.0,
            Some(_) if is_held_out => {}
            Some((reason, found)) => {
                eprintln!("{name}: {reason}: {}", serde_json::json!(found));
                *reasons.entry(reason).or_default() += 1.0;
            }
        }
    }
    let mut figures = vec![
        Figure::number("constraints missing in a report", unreported, "")
            .against(Target::AtMost(0.0))
            .note(format!("{all} CIBs")),
        Figure::number("truncated CIBs that were accepted", accepted, "").against(Target::AtMost(0.0)),
        share("held-out cases that agree in placement", halves[1]).against(Target::AtLeast(80.0)),
        share("development cases that agree in placement", halves[0]),
    ];
    figures.extend(
        reasons.into_iter().map(|(reason, count)| Figure::number(format!("  {reason}"), count, "cases")),
    );
    Ok(figures)
}

fn share(name: &str, (agreeing, eligible): (f64, f64)) -> Figure {
    Figure::number(name, 100.0 * agreeing / eligible, "%").note(format!("{agreeing} of {eligible}"))
}

fn disagreement(
    cib: &str,
    summary: &str,
    import: Option<importer::Import>,
) -> Option<(&'static str, Vec<Difference>)> {
    let compared = import.and_then(|import| {
        let state = import.state?;
        let planned =
            state.planned_placement(&import.spec?, planner::Now::at(state.unix_ms.unwrap_or(NOW_MS), 0));
        Some((differences(&state.simulated_placement(summary)?, &planned), import.findings))
    });
    let Some((found, findings)) = compared else { return Some(("not compared", Vec::new())) };
    let has = |mark: &&str| {
        summary.contains(mark)
            || (mark.starts_with('<') && cib.contains(mark))
            || findings.iter().any(|finding| finding.text.contains(mark))
    };
    let otherwise = if found.iter().all(|difference| difference.old.len() == difference.new.len()) {
        "same resources on different nodes"
    } else {
        "other"
    };
    let reason = FEATURES.iter().find(|(_, marks)| marks.iter().any(has)).map_or(otherwise, |(name, _)| name);
    (!found.is_empty()).then_some((reason, found))
}

/// Counts constraints without a finding. Works on lines of text, so it is independent of the importer's parser.
fn unreported_constraints(cib: &str, import: Option<&importer::Import>) -> f64 {
    let is_constraint = |line: &str| {
        ["<rsc_loc", "<rsc_col", "<rsc_ord", "<rsc_tic"]
            .iter()
            .any(|prefix| line.trim_start().starts_with(prefix))
    };
    let is_reported =
        |number| import.is_some_and(|import| import.findings.iter().any(|finding| finding.line == number));
    (1..)
        .zip(cib.lines())
        .filter(|(number, line)| is_constraint(line) && !is_reported(*number))
        .fold(0.0, |count, _| count + 1.0)
}

/// Truncates a CIB at each eighth and counts accepted imports. Also omits the line there, which must not panic.
fn accepted_truncations(cib: &str) -> f64 {
    let lines: Vec<&str> = cib.trim().lines().collect();
    let is_accepted = |eighth: &usize| {
        let (start, rest) = lines.split_at(lines.len() * eighth / 8);
        drop(importer::import(&[start, rest.get(1..).unwrap_or_default()].concat().join("\n")));
        importer::import(&start.join("\n")).is_ok()
    };
    (1..8).filter(is_accepted).fold(0.0, |count, _| count + 1.0)
}
