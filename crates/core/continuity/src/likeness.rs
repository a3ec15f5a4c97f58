//! Compares resources by what they control, regardless of their names.

use model::desired::{Exclusive, ExclusiveClaim, ResourceSpec, Value, normalize_path};
use std::collections::BTreeSet;

/// The parameters of built-in types and OCF agents that name the data of a database.
const DATA_PARAMETERS: [&str; 5] = ["data_directory", "datadir", "drbd_resource", "pgdata", "volume_name"];

/// The options with which database programs take their data directory.
const DATA_OPTIONS: [&str; 7] =
    ["--data-dir", "--datadir", "--dbpath", "--dir", "--pgdata", "--storage.tsdb.path", "-D"];

/// The extensions by which a configuration file is recognized among parameters and arguments.
const CONFIG_EXTENSIONS: [&str; 4] = [".cnf", ".conf", ".yaml", ".yml"];

/// Whether the resource stores data whose location or replicas the cluster records.
pub(crate) fn holds_data(spec: &ResourceSpec) -> bool {
    spec.is_database() || spec.replica_tracking().is_some()
}

/// The type, without the optional suffix of a systemd service.
fn canonical_type(spec: &ResourceSpec) -> &str {
    let kind = spec.kind.as_str();
    kind.strip_suffix(".service").filter(|_| spec.kind.unit().is_some()).unwrap_or(kind)
}

/// The words of a parameter. Secrets are omitted.
fn plain_words(value: &Value) -> Vec<&str> {
    match value {
        Value::Text(text) => vec![text],
        Value::List(items) => items.iter().map(String::as_str).collect(),
        Value::ListWithSecrets(items) => items.iter().filter_map(|item| item.as_text()).collect(),
        Value::Flag(_) | Value::Number(_) | Value::Secret(_) => Vec::new(),
    }
}

fn command_words(spec: &ResourceSpec) -> Vec<&str> {
    spec.parameters.get("command").filter(|_| !spec.is_container()).map(plain_words).unwrap_or_default()
}

/// The software that the resource runs: its type, with the program or the image if it names one.
pub(crate) fn software_of(spec: &ResourceSpec) -> String {
    let path = command_words(spec).first().copied().or(spec.container_image()).unwrap_or_default();
    let program = path.rsplit('/').next().and_then(|name| name.split([':', '@']).next()).unwrap_or_default();
    format!("{} {program}", canonical_type(spec))
}

/// A text that is equal for two resources if one can replace the other without a restart.
pub(crate) fn definition_of(spec: &ResourceSpec) -> String {
    format!("{} {:?}", canonical_type(spec), spec.restart_parameters().collect::<Vec<_>>())
}

/// The directories, volumes or devices that the configuration names as the resource's data.
fn data_locations(spec: &ResourceSpec) -> BTreeSet<String> {
    if !holds_data(spec) {
        return BTreeSet::new();
    }
    let parameters =
        DATA_PARAMETERS.iter().filter_map(|name| spec.parameters.get(*name)).flat_map(plain_words);
    let words = command_words(spec);
    let options = words.iter().enumerate().filter_map(|(index, word)| match word.split_once('=') {
        Some((option, value)) => DATA_OPTIONS.contains(&option).then_some(value),
        None => words.get(index + 1).copied().filter(|_| DATA_OPTIONS.contains(word)),
    });
    let volumes = spec
        .container_volumes()
        .filter(|volume| volume.is_writable())
        .map(|volume| volume.source().to_owned());
    let all = parameters.chain(options).map(str::to_owned).chain(volumes);
    all.map(|name| if name.starts_with('/') { normalize_path(&name) } else { name }).collect()
}

/// Whether two resources use the same data, as far as their configurations show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Likeness {
    /// They name the same data or configuration file, or are defined alike.
    Same,
    /// They run the same software, and at least one does not name its data.
    Possible,
    /// They run different software, and at least one does not name its data.
    Unlikely,
    /// They name different data.
    Different,
}

/// The parts of a resource's configuration that identify its data.
#[derive(Debug)]
pub(crate) struct DataTraits {
    pub(crate) definition: String,
    software: String,
    locations: BTreeSet<String>,
    config_files: BTreeSet<String>,
}

impl DataTraits {
    pub(crate) fn new(spec: &ResourceSpec) -> Self {
        let words = spec.parameters.values().flat_map(plain_words).filter_map(|word| word.rsplit('=').next());
        let files = words.filter(|word| CONFIG_EXTENSIONS.iter().any(|extension| word.ends_with(extension)));
        Self {
            definition: definition_of(spec),
            software: software_of(spec),
            locations: data_locations(spec),
            config_files: files.map(normalize_path).collect(),
        }
    }

    pub(crate) fn compare_with(&self, other: &Self) -> Likeness {
        if !self.locations.is_disjoint(&other.locations) {
            Likeness::Same
        } else if !self.locations.is_empty() && !other.locations.is_empty() {
            Likeness::Different
        } else if self.definition == other.definition || !self.config_files.is_disjoint(&other.config_files) {
            Likeness::Same
        } else if self.software == other.software {
            Likeness::Possible
        } else {
            Likeness::Unlikely
        }
    }
}

/// Something that only one resource can control.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Claim(ExclusiveClaim),
    Data(String),
    /// The unknown subject of the resources with this definition.
    Definition(String),
}

/// The things that the resource controls. A resource that tolerates running twice controls only its data.
pub(crate) fn subjects_of(spec: &ResourceSpec) -> impl Iterator<Item = Subject> + use<> {
    let own = (spec.exclusive != Exclusive::None).then(|| match spec.exclusive_claim() {
        Some((_, claim)) => Subject::Claim(claim),
        None => Subject::Definition(definition_of(spec)),
    });
    own.into_iter().chain(data_locations(spec).into_iter().map(Subject::Data))
}

/// Whether one resource must have stopped before the other starts: they control the same address, disk, unit or data.
pub fn control_the_same(one: &ResourceSpec, other: &ResourceSpec) -> bool {
    if one.exclusive == Exclusive::None || other.exclusive == Exclusive::None {
        return false;
    }
    let is_same_unit = one.kind.unit().is_some() && canonical_type(one) == canonical_type(other);
    let is_same_data = || DataTraits::new(one).compare_with(&DataTraits::new(other)) == Likeness::Same;
    is_same_unit || one.is_duplicate_of(other) || (holds_data(one) && holds_data(other) && is_same_data())
}
