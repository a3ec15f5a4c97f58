//! All integration tests of `declaration` in one binary, to avoid linking and loading several.

mod agents;
mod bounds;
mod cases;
mod diff;
mod hints;
mod hooks_and_defaults;
mod imported;
mod manual;
mod node_config;
mod properties;
mod renames;
mod secrets_and_webhooks;
mod stored;
mod syntax;
mod volumes;
