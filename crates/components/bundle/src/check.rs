//! Validates a bundle's manifest. A valid signature does not exempt it, because signers make mistakes too.

use baselines::version::Version;
use baselines::{bundle, compare};
use model::stored::{Bundle, BundledFile, Content};
use model::{AbsolutePath, ContentHash};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of files. Matches the capacity of a baseline: 2 MiB of text at about 200 bytes per file.
pub const FILES_MAX: usize = 10_000;

/// Maximum number of packages. More would be a distribution upgrade, which bundles are not meant for.
pub const PACKAGES_MAX: usize = 256;

/// Maximum total size of the blobs, in bytes. The largest expected payload, a full GPU driver stack, is 5 GiB.
pub const SIZE_MAX: u64 = 8 << 30;

/// Maximum number of ordering rules, and of floors.
const RULES_MAX: usize = 1_000;

const NAME_MAX: usize = 64;
const TEXT_MAX: usize = 1_000;

/// Directories in which a bundle must not install files: kernel file systems, directories that are cleared at boot or
/// are world-writable, the package databases, and Steadfast's own configuration and data.
const FORBIDDEN_DIRS: [&str; 14] = [
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/tmp",
    "/var/tmp",
    "/var/lib/dpkg",
    "/var/lib/rpm",
    "/usr/lib/sysimage/rpm",
    "/etc/steadfast",
    "/var/lib/steadfast",
    "/var/lib/steadfast-witness",
    "/var/lib/private/steadfast-witness",
];

/// A manifest is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {what}: {why}")]
pub struct ManifestError {
    /// The invalid part of the manifest. Its last word is used to find the line in `bundle.toml`.
    pub what: String,
    /// The reason. Its first word in backticks, if any, takes precedence for finding the line.
    pub why: String,
}

fn invalid<T>(what: impl Into<String>, why: impl Into<String>) -> Result<T, ManifestError> {
    Err(ManifestError { what: what.into(), why: why.into() })
}

/// Validates a manifest.
pub fn check(bundle: &Bundle) -> Result<(), ManifestError> {
    check_name("name", &bundle.name)?;
    if !bundle::is_version(&bundle.version) || bundle.version.len() > NAME_MAX {
        return invalid(
            "version",
            format!("`{}` is not a version; expected one such as 4.1 or 4.1.0-rc1", bundle.version),
        );
    }
    if bundle.reason.trim().is_empty() || bundle.reason.len() > TEXT_MAX {
        return invalid("reason", format!("expected 1 to {TEXT_MAX} characters"));
    }
    if bundle.files.is_empty() && bundle.packages.is_empty() {
        return invalid("list of files", "the bundle contains no files and no packages");
    }
    check_count("files", bundle.files.len(), FILES_MAX)?;
    check_count("packages", bundle.packages.len(), PACKAGES_MAX)?;
    check_count("floors", bundle.floors.len(), RULES_MAX)?;
    check_count("rules in order", bundle.order.len(), RULES_MAX)?;
    check_count("entries in lowers", bundle.lowers.len(), FILES_MAX)?;
    check_sizes(bundle)?;
    bundle.files.iter().try_for_each(|(path, entry)| check_file(bundle, path, entry))?;
    check_packages(bundle)?;
    for (package, floor) in &bundle.floors {
        check_name("floor", package)?;
        Version::parse(compare::version_scheme(floor.scheme), &floor.version)
            .or_else(|error| invalid(format!("floor of {package}"), error.to_string()))?;
    }
    for rule in &bundle.order {
        check_name("rule in order", &rule.first)?;
        check_name("rule in order", &rule.then)?;
        if rule.first == rule.then {
            return invalid("rule in order", format!("{} cannot come before itself", rule.first));
        }
    }
    Ok(())
}

fn check_count(what: &str, count: usize, limit: usize) -> Result<(), ManifestError> {
    if count > limit {
        invalid(format!("number of {what}"), format!("the bundle has {count}, but the limit is {limit}"))
    } else {
        Ok(())
    }
}

/// Restricts names to plain characters, because they are printed, compared with package names, and typed by hand.
fn check_name(what: &str, text: &str) -> Result<(), ManifestError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '+');
    let good = text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_plain);
    if good && text.len() <= NAME_MAX {
        return Ok(());
    }
    let text: String = text.chars().take(NAME_MAX).collect();
    invalid(
        what,
        format!(
            "`{text}` is not a valid name; expected up to {NAME_MAX} letters, digits, `.`, `_`, `-` and `+`"
        ),
    )
}

fn check_sizes(bundle: &Bundle) -> Result<(), ManifestError> {
    let mut known: BTreeMap<ContentHash, u64> = BTreeMap::new();
    let of_files = bundle.files.values().filter_map(|file| match file.content {
        Content::Blake3(hash) => Some((hash, file.size)),
        Content::Link(_) => None,
    });
    for (hash, size) in
        bundle.packages.iter().map(|archive| (archive.package.blake3, archive.size)).chain(of_files)
    {
        if known.insert(hash, size).is_some_and(|other| other != size) {
            return invalid("list of sizes", format!("blob {hash} is listed with two different sizes"));
        }
    }
    let all = known.values().try_fold(0_u64, |all, size| all.checked_add(*size));
    match all {
        Some(all) if all <= SIZE_MAX => Ok(()),
        _ => invalid("size", format!("the bundle contains more than {} GiB", SIZE_MAX >> 30)),
    }
}

fn check_file(bundle: &Bundle, path: &AbsolutePath, file: &BundledFile) -> Result<(), ManifestError> {
    let text = path.to_string();
    let part = format!("file {path}");
    if text == "/" || text.ends_with('/') || text.contains("//") {
        return invalid(part, "the path does not name a file");
    }
    if let Some(dir) = forbidden_dir(path) {
        return invalid(part, format!("a bundle must not install files under {dir}"));
    }
    // A file under a symbolic link would be written to the link's target.
    let above =
        path.as_path().ancestors().skip(1).filter_map(|dir| dir.to_str()?.parse::<AbsolutePath>().ok());
    if let Some(above) = above.into_iter().find(|above| bundle.files.contains_key(above)) {
        return invalid(
            part,
            format!(
                "the path is under {above}, which this bundle installs as a file or link, not a directory"
            ),
        );
    }
    if file.mode > 0o7777 {
        return invalid(part, "the file mode is out of range");
    }
    let Content::Link(target) = &file.content else { return Ok(()) };
    if target.is_empty() || target.len() > 4_095 || target.chars().any(char::is_control) || file.size != 0 {
        return invalid(part, "the symbolic link has an invalid target or a non-zero size");
    }
    match bundle::resolve_link_target(path, target) {
        None => invalid(part, format!("the link target {target} escapes the root directory")),
        Some(to) => match forbidden_dir(&to) {
            Some(dir) => {
                invalid(part, format!("the link target {target} is under {dir}, which is not allowed"))
            }
            None => Ok(()),
        },
    }
}

fn forbidden_dir(path: &AbsolutePath) -> Option<&'static str> {
    FORBIDDEN_DIRS.into_iter().find(|dir| path.as_path().starts_with(dir))
}

fn check_packages(bundle: &Bundle) -> Result<(), ManifestError> {
    let mut seen = BTreeSet::new();
    for package in bundle.packages.iter().map(|archive| archive.package.package_version()) {
        check_name("package", &package.name)?;
        Version::parse(compare::version_scheme(package.scheme), &package.version)
            .or_else(|error| invalid(format!("package {}", package.name), error.to_string()))?;
        if !seen.insert(package.name.clone()) {
            return invalid(format!("package {}", package.name), "the package is listed twice");
        }
    }
    // A conflict with the bundle's own ordering rules can be detected without a cluster.
    let position = |name: &str| bundle.packages.iter().position(|archive| archive.package.name == name);
    for rule in &bundle.order {
        if let (Some(first), Some(then)) = (position(&rule.first), position(&rule.then))
            && first > then
        {
            let why =
                format!("{} is listed after {}, which contradicts an ordering rule", rule.first, rule.then);
            return invalid("order of packages", why);
        }
    }
    Ok(())
}
