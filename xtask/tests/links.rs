//! Links in the pages lead to existing files and headings.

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
