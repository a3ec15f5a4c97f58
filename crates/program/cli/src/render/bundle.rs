//! Renders bundles.

use super::labelled_lines;
use crate::paint::sanitize;
use crate::table::table;
use bundle::manifest::Manifest;
use model::stored::Content;

/// Renders the unverified manifest of a bundle.
pub(crate) fn show(manifest: &Manifest, signers: &[String], width: Option<u16>) -> String {
    let bundle = &manifest.bundle;
    let cluster = bundle.cluster.map_or_else(|| "any".to_owned(), |id| id.to_string());
    let mut lines = vec![
        ("bundle", format!("{} {}", sanitize(&bundle.name), sanitize(&bundle.version))),
        ("reason", sanitize(&bundle.reason)),
        ("created", bundle.made.to_string()),
        ("cluster", cluster),
        ("signed by", format!("{} (not verified)", signers.join(", "))),
    ];
    if bundle.requires.0 > 0 {
        lines.push(("requires", format!("baseline {} or later", bundle.requires)));
    }
    let floor = |(package, floor): (&String, &model::stored::Floor)| {
        ("floor", format!("{} {}", sanitize(package), sanitize(&floor.version)))
    };
    lines.extend(bundle.floors.iter().map(floor));
    lines.extend(
        bundle
            .order
            .iter()
            .map(|rule| ("order", format!("{} before {}", sanitize(&rule.first), sanitize(&rule.then)))),
    );
    lines.extend(bundle.lowers.iter().map(|what| ("downgrades", sanitize(what))));
    let packages = bundle.packages.iter().map(|entry| {
        let package = &entry.package;
        vec![
            format!("package {}", sanitize(&package.name)),
            sanitize(&package.version),
            entry.size.to_string(),
        ]
    });
    let files = bundle.files.iter().map(|(path, file)| match &file.content {
        Content::Link(target) => {
            vec![sanitize(&path.to_string()), format!("link to {}", sanitize(target)), "-".to_owned()]
        }
        Content::Blake3(hash) => {
            let condition = if manifest.named_access(path).mode { "" } else { " (if new)" };
            let details = format!("{:04o}{condition} {}", file.mode, &hash.to_string()[..12]);
            vec![sanitize(&path.to_string()), details, file.size.to_string()]
        }
    });
    let rows = packages.chain(files).collect();
    format!("{}\n{}", labelled_lines(&lines, width), table(&["CONTENT", "DETAILS", "BYTES"], rows, width))
}
