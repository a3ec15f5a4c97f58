//! Links in the pages lead to existing files and headings, and the specification names existing tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::common::{read, root, written_files};

fn files_with_extension(extension: &str) -> impl Iterator<Item = PathBuf> {
    written_files().into_iter().filter(move |path| path.extension().is_some_and(|found| found == extension))
}

/// The anchor that Markdown renderers derive from a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

fn has_heading(page: &Path, wanted: &str) -> bool {
    read(page).lines().any(|line| line.starts_with('#') && anchor(line.trim_start_matches('#')) == wanted)
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for page in files_with_extension("md") {
        let text = read(&page);
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for target in targets.filter(|target| !target.contains("://")) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let file = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !root().join(&file).exists() || !heading.is_empty() && !has_heading(&file, heading) {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Every word of a name in the column "Test" must be a function, module, file or directory.
#[test]
fn specification_names_existing_tests() {
    let split = |text: &str| -> Vec<String> {
        text.split(|char: char| !char.is_alphanumeric() && !"_-*".contains(char)).map(str::to_owned).collect()
    };
    let mut known: BTreeSet<_> =
        written_files().iter().flat_map(|path| split(&path.to_string_lossy())).collect();
    known.extend(known.clone().iter().map(|name| name.replace('-', "_")));
    for file in files_with_extension("rs") {
        let text = read(&file);
        let words = split(&text);
        // A macro defines the tests of these files.
        if file.ends_with("fuzz/tests/targets.rs") || file.ends_with("sim/src/tests/seeds.rs") {
            known.extend(words.iter().cloned());
        }
        let definitions = words.windows(2).filter(|pair| ["fn", "mod"].contains(&pair[0].as_str()));
        known.extend(definitions.map(|pair| pair[1].clone()));
    }
    let exists = |name: &str| match name.strip_suffix('*') {
        Some(prefix) => known.iter().any(|known| known.starts_with(prefix)),
        None => name.is_empty() || known.contains(name),
    };
    let specification = read(Path::new("SPECIFICATION.md"));
    let rows = specification
        .lines()
        .skip_while(|line| !line.starts_with("## "))
        .filter(|line| line.starts_with('|'));
    let cells = rows.filter_map(|row| row.trim_end_matches('|').rsplit(" | ").next());
    let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    let names = names.filter(|name| !name.contains(' ') && !name.contains(char::is_uppercase));
    let missing: Vec<_> = names.filter(|name| !split(name).iter().all(|word| exists(word))).collect();
    assert!(missing.is_empty(), "SPECIFICATION.md names tests that do not exist: {missing:#?}");
}
