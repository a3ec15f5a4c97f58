//! The fuzz targets: one per decoder, and one for the planner.

mod answer;
mod bundle;
mod certificate;
mod components;
mod credential;
mod database;
mod datagram;
mod documents;
mod frames;
mod guard;
mod http;
mod join;
mod metadata;
mod monitor_client;
mod peer;
mod planner;
mod records;
mod rpm;
mod talk;
mod texts;
mod tls;

/// A decoder and the invariants that it must satisfy for any input.
#[derive(Debug)]
pub struct Target {
    /// The name of the target on the command line, and of its directory in `corpus`.
    pub name: &'static str,
    /// A description of the input, for the usage message.
    pub description: &'static str,
    /// Runs the target on one input. An error describes the violated invariant.
    pub run: fn(&[u8]) -> Result<(), String>,
    /// Returns the seed inputs from which mutations are derived.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Tokens that mutations insert, in addition to the tokens common to all targets.
    pub dictionary: &'static [&'static str],
}

pub static TARGETS: [Target; 33] = [
    datagram::DATAGRAM,
    datagram::SEALED,
    join::TOKEN,
    join::REQUEST,
    http::HTTP,
    http::QUERY,
    tls::TLS,
    certificate::CERTIFICATE,
    texts::DECLARATION,
    texts::CONFIGURATION,
    peer::PEER,
    database::DATABASE,
    records::RECORDS,
    documents::DOCUMENTS,
    answer::ANSWER,
    answer::STREAM,
    credential::CREDENTIAL,
    frames::MONITOR,
    monitor_client::CLIENT,
    metadata::METADATA,
    components::ELF,
    components::SCRIPT,
    components::PACKAGES,
    components::BASELINE,
    bundle::BUNDLE,
    guard::DEB,
    rpm::RPM,
    guard::APT,
    guard::APT_JSON,
    guard::RPM_PLUGIN,
    planner::PLANNER,
    texts::FENCE_DEVICE,
    texts::IMPORT,
];

/// Looks up a target by name.
pub fn find_target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}

/// Returns `message` as an error unless `condition` is true.
fn ensure(condition: bool, message: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(message.to_owned()) }
}
