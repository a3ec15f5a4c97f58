//! Compares this node's files with those that the services use on their owners, and checks the certificates of its own.

use super::checks::{Plan, runtime_id};
use crate::drill_turns::Urgency;
use crate::running::file_inspection::{FileCache, FilePass};
use crate::running::footprints::Snapshot;
use execution::drill::faults::{Fault, FaultKind, NoteKind};
use execution::drill::requirements::{GroupChecks, ResourceChecks};
use execution::observation::ServiceFootprint;
use execution::observation::files::{FileContent, FileFinding, PackageMatch, UsedFile};
use model::stored::{ClusterState, PackageVersion};
use model::{GroupName, Moment, NodeId};
use node_data::clock;
use packages::Packages;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The interval while the footprints do not change, and nothing prevents a takeover.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(17);

/// The faults that are kept for one resource. A missing package has hundreds of files.
const FAULTS_MAX: usize = 20;

/// The latest comparison, by configured name.
#[derive(Default)]
pub(super) struct FileComparison {
    faults: BTreeMap<GroupName, Vec<Fault>>,
    /// The footprints that were compared, and the groups for which this node was a standby.
    input: (Snapshot, BTreeSet<GroupName>),
    due: Moment,
    files: FileCache,
    /// Kept only while a packaged file differs.
    installed: Option<InstalledPackages>,
}

/// This node's versions of the packages that have been asked for.
struct InstalledPackages {
    database: Packages,
    versions: BTreeMap<String, Option<PackageVersion>>,
}

impl FileComparison {
    pub(super) fn list_faults(&self, group: &GroupName) -> impl Iterator<Item = &Fault> {
        self.faults.get(group).into_iter().flatten()
    }

    /// Compares again if that is due. `standbys` are the groups for which this node is a standby.
    pub(super) fn refresh(
        &mut self,
        urgency: Urgency,
        (state, me): (&ClusterState, NodeId),
        plan: &Plan,
        footprints: &Snapshot,
        standbys: BTreeSet<GroupName>,
    ) {
        let is_current =
            Arc::ptr_eq(&self.input.0, footprints) && self.input.1 == standbys && clock::moment() < self.due;
        let is_quiet =
            urgency == Urgency::Background && !self.faults.values().flatten().any(Fault::prevents_takeover);
        if is_current && is_quiet || footprints.is_empty() && self.faults.is_empty() {
            return;
        }
        let mut previous =
            self.installed.take().filter(|it| it.database.stamp() == it.database.current_stamp());
        let (mut pass, socket_error) =
            (FilePass::new(&mut self.files, state), observation::sockets::list_bound().err());
        self.faults.clear();
        for (group, checks, _) in &plan.groups {
            let is_owner = state.groups.get(group).is_some_and(|record| record.ownerships.contains_key(&me));
            let mut faults = Vec::new();
            for resource in checks.resources.iter().filter(|_| is_owner || standbys.contains(group)) {
                let Some(footprint) = footprints.get(&runtime_id(state, group, resource)) else { continue };
                let mut findings = find_differences(&mut pass, checks, footprint, is_owner);
                if findings
                    .iter()
                    .any(|(path, _)| footprint.files.get(*path).is_some_and(|it| it.package.is_some()))
                {
                    let installed = self
                        .installed
                        .get_or_insert_with(|| previous.take().unwrap_or_else(InstalledPackages::read));
                    installed.remove_explained(footprint, &mut findings);
                }
                faults.extend(
                    findings.into_iter().take(FAULTS_MAX).map(|(path, it)| to_fault(resource, path, &it)),
                );
                if !is_owner {
                    faults.extend(note_unknown_facts(resource, footprint, socket_error.as_ref()));
                }
            }
            self.faults.extend((!faults.is_empty()).then(|| (group.clone(), faults)));
        }
        (self.input, self.due) = ((footprints.clone(), standbys), clock::moment().plus(COMPARISON_INTERVAL));
    }
}

fn note_unknown_facts(
    resource: &ResourceChecks,
    footprint: &ServiceFootprint,
    socket_error: Option<&std::io::Error>,
) -> impl Iterator<Item = Fault> {
    let ports = socket_error.map(|error| format!("it is unknown whether its ports are free: {error}"));
    let texts = ports.into_iter().chain(footprint.gap.map(|gap| gap.to_string()));
    let kind = FaultKind::Note(NoteKind::Unknown);
    texts.map(move |text| Fault { resource: resource.name.clone(), kind, text, step: None })
}

/// The findings that prevent a takeover come first. Published files have checks and alarms of their own.
fn find_differences<'f>(
    pass: &mut FilePass<'_>,
    checks: &GroupChecks,
    footprint: &'f ServiceFootprint,
    is_owner: bool,
) -> Vec<(&'f PathBuf, FileFinding)> {
    let now = clock::wall();
    let compared = footprint
        .files
        .iter()
        .filter(|(path, _)| checks.is_node_path(path) && !checks.published.contains(path));
    let find = |(path, owners): (&'f PathBuf, &UsedFile)| match &owners.content {
        FileContent::Certificate(validity) if is_owner => {
            Some((path, FileFinding::from_validity(now, validity)?))
        }
        _ if is_owner => None,
        // A path that cannot be examined may be on a disk of the group.
        _ => Some((
            path,
            FileFinding::compare(now, owners, describe_own(pass, path, owners, footprint).ok()?.as_ref())?,
        )),
    };
    let mut findings: Vec<_> = compared.filter_map(find).collect();
    findings.sort_by_key(|(_, finding)| finding.kind() != FaultKind::Mismatch);
    findings
}

fn describe_own(
    pass: &mut FilePass<'_>,
    path: &Path,
    owners: &UsedFile,
    footprint: &ServiceFootprint,
) -> std::io::Result<Option<UsedFile>> {
    let Some(_) = pass.inspect_file(path)? else { return Ok(None) };
    let compared = match owners.content {
        FileContent::Other => None,
        _ => pass.read_content(path)?.compared.clone(),
    };
    let is_readable = pass.is_readable(path, footprint.user.as_deref());
    Ok(Some(UsedFile { content: compared.unwrap_or(FileContent::Other), package: None, is_readable }))
}

fn to_fault(resource: &ResourceChecks, path: &Path, finding: &FileFinding) -> Fault {
    // A service may read its configuration before it drops its privileges.
    let step = resource.step.filter(|_| *finding == FileFinding::Unreadable && path.starts_with("/etc"));
    Fault { resource: resource.name.clone(), kind: finding.kind(), text: finding.describe(path), step }
}

impl InstalledPackages {
    fn read() -> Self {
        Self { database: Packages::read(Path::new("/")).0, versions: BTreeMap::new() }
    }

    /// Removes the findings that an update in progress explains.
    fn remove_explained(
        &mut self,
        footprint: &ServiceFootprint,
        findings: &mut Vec<(&PathBuf, FileFinding)>,
    ) {
        let owners: BTreeSet<&PackageVersion> =
            footprint.files.values().filter_map(|it| it.package.as_ref()).collect();
        let names = owners.iter().map(|package| package.name.as_str());
        let unknown: BTreeSet<&str> = names.filter(|name| !self.versions.contains_key(*name)).collect();
        if !unknown.is_empty() {
            let mut found = self.database.installed(&unknown);
            self.versions.extend(unknown.into_iter().map(|name| (name.to_owned(), found.remove(name))));
        }
        let own_version = |package: &PackageVersion| self.versions.get(&package.name)?.as_ref();
        let is_updating =
            owners.iter().any(|package| own_version(package).is_some_and(|own| own != *package));
        findings.retain(|(path, finding)| {
            let package = footprint.files.get(*path).and_then(|file| file.package.as_ref());
            let matched = match package.map(|package| (package, own_version(package))) {
                Some((package, Some(own))) if own != package => PackageMatch::OtherVersion,
                Some((_, None)) if is_updating => PackageMatch::AbsentDuringUpdate,
                _ => PackageMatch::Comparable,
            };
            !finding.is_explained_by(matched, path)
        });
    }
}
