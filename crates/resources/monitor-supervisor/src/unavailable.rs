//! The reasons why a monitor or its types cannot be used on this node, as messages and as events.

use events::Draft;
use monitor_client::{MonitorExit, PluginLoadFailure, StartError};
use resource_api::message::LoadStage;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The directory in which dpkg lists the files of each package.
const DPKG_INFO_DIR: &str = "/var/lib/dpkg/info";

/// The reason why a monitor or its types cannot be used.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct UnavailableError {
    /// The reason, in a sentence or two.
    pub(super) why: String,
    /// The event to raise; `None` if another event has already reported the problem.
    pub(super) event: Option<Draft>,
}

impl UnavailableError {
    /// The ID of the event.
    pub(super) fn event_id(&self) -> Option<u32> {
        self.event.as_ref().map(|event| event.entry.id)
    }
}

/// The error for a library with these problems; `None` if there are none.
pub(super) fn not_loadable(
    plugin: &Path,
    types: &BTreeSet<String>,
    problems: &[elf::Problem],
) -> Option<UnavailableError> {
    let (first, others) = problems.split_first()?;
    let sentences: Vec<String> = problems.iter().map(ToString::to_string).collect();
    let nothing = || "nothing".to_owned();
    let others: Vec<String> = others.iter().map(ToString::to_string).collect();
    let event = events::PluginNotLoadable {
        types: join_types(types),
        plugin: plugin.display().to_string(),
        library: first.library().unwrap_or_else(|| plugin.display().to_string()),
        symbol: first.symbol().map(str::to_owned),
        expected: first.expected().unwrap_or_else(nothing),
        found: first.found().unwrap_or_else(nothing),
        more: Some(others.join("; ")).filter(|text| !text.is_empty()),
        command: repair_command(first, plugin),
    };
    Some(UnavailableError { why: sentences.join("; "), event: Some(event.into()) })
}

/// The error for a monitor that could not be started.
pub(super) fn not_started(monitor: &str, error: &StartError) -> UnavailableError {
    let why = error.to_string();
    let event = events::MonitorNotStarted { monitor: monitor.to_owned(), problem: why.clone() };
    UnavailableError { why, event: Some(event.into()) }
}

/// The error for a monitor whose runtime directory could not be created.
pub(super) fn no_runtime_dir(monitor: &str, error: &std::io::Error) -> UnavailableError {
    let why = format!("could not create the runtime directory: {error}");
    let event = events::MonitorNotStarted { monitor: monitor.to_owned(), problem: why.clone() };
    UnavailableError { why, event: Some(event.into()) }
}

/// The error for a monitor that exited before its library listed its types.
pub(super) fn exited_during_startup(
    plugin: &Path,
    types: &BTreeSet<String>,
    end: &MonitorExit,
    masked_output: String,
) -> UnavailableError {
    let plugin_path = plugin.display().to_string();
    match &end.load_failure {
        Some(PluginLoadFailure { stage: LoadStage::Load | LoadStage::Check, problems, .. }) => {
            let why = problems.join("; ");
            let event = events::PluginNotLoadable {
                types: join_types(types),
                plugin: plugin_path.clone(),
                library: plugin_path,
                symbol: None,
                expected: "a loadable plug-in".to_owned(),
                found: why.clone(),
                more: None,
                command: package_command(plugin),
            };
            UnavailableError { why, event: Some(event.into()) }
        }
        not_loaded => {
            let why = match not_loaded {
                Some(report) => report.problems.join("; "),
                None => format!("the plug-in process {} during startup", end.reason),
            };
            let printed = Some(masked_output).filter(|output| !output.is_empty());
            let (plugin, problem) = (plugin_path, why.clone());
            let event = events::PluginStartupFailed { types: join_types(types), plugin, problem, printed };
            UnavailableError { why: format!("the plug-in failed to start: {why}"), event: Some(event.into()) }
        }
    }
}

/// The error for a monitor that exits repeatedly. It has no event, because each exit was already reported.
pub(super) fn crash_looping(end: &MonitorExit) -> UnavailableError {
    UnavailableError {
        why: format!("the monitor process keeps exiting; the last process {}", end.reason),
        event: None,
    }
}

fn join_types(types: &BTreeSet<String>) -> String {
    types.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// The command that fixes the problem. Without a baseline there is nothing to restore, so the text also gives the best
/// alternative that can be determined on this machine.
fn repair_command(problem: &elf::Problem, plugin: &Path) -> String {
    let fallback = match problem {
        elf::Problem::MissingLibrary { library, .. } => {
            format!("`apt-file search {library}` to find the package to install")
        }
        problem => {
            let file = problem.library().map(PathBuf::from);
            package_command(file.as_deref().filter(|file| file.is_absolute()).unwrap_or(plugin))
        }
    };
    format!("`steadfast repair` on any node or, without a baseline, {fallback}")
}

fn package_command(file: &Path) -> String {
    match owning_package(Path::new(DPKG_INFO_DIR), file) {
        Some(package) => format!("`apt-get install --reinstall {package}`"),
        None => format!(
            "restore the vendor's original file (no Debian package owns it; see `ls -l {}`)",
            file.display()
        ),
    }
}

/// The Debian package that a file belongs to.
fn owning_package(packages: &Path, file: &Path) -> Option<String> {
    let target = file.to_str()?;
    // Since /usr was merged, packages may list a file without it.
    let short = target.strip_prefix("/usr").unwrap_or(target);
    let lists = std::fs::read_dir(packages).ok()?.flatten().map(|entry| entry.path());
    let lists = lists.filter(|path| path.extension().is_some_and(|extension| extension == "list"));
    let list = lists.into_iter().find(|path| {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.lines().any(|line| line == target || line == short)
    })?;
    Some(list.file_stem()?.to_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owning_package_is_found_with_merged_usr() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("libvendor4:amd64.list"), "/.\n/lib/libvendor.so.4\n").unwrap();
        std::fs::write(dir.path().join("libvendor4:amd64.md5sums"), "/usr/lib/other.so\n").unwrap();
        let owner = |file: &str| owning_package(dir.path(), Path::new(file));
        assert_eq!(owner("/usr/lib/libvendor.so.4").as_deref(), Some("libvendor4:amd64"));
        assert_eq!(owner("/lib/libvendor.so.4").as_deref(), Some("libvendor4:amd64"));
        assert_eq!(owner("/usr/lib/other.so"), None);
    }
}
