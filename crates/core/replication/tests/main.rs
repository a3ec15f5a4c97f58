//! All integration tests of `replication`. They share one binary to save link and load time.

mod model;
mod rules;
mod volume_model;
