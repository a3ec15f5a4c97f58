//! Real daemons on real (namespace) hosts: the promises of SPECIFICATION.md, one test each.
//!
//! Every test makes its own hosts (`cluster`), so tests run side by side and none sees another. They
//! wait for states with generous deadlines and never measure time. Where hosts cannot be made, each
//! test says by its name that it was skipped. A test that fails prints the ends of all daemons' logs
//! and what every node says of itself.
#![allow(clippy::unwrap_used, reason = "a helper of a test fails its test")]

#[macro_use]
mod cluster;

mod agents;
mod any_node;
mod attributes;
mod awake;
mod bundles;
mod clock;
mod clones;
mod components;
mod console;
mod credentials;
mod damaged_database;
mod declarative_file;
mod demo;
mod doctor;
mod even_split;
mod events_everywhere;
mod evict;
mod exclusive_things;
mod failover;
mod failover_badly;
mod fence_trust;
mod fencing;
mod forecast;
mod form_and_join;
mod full_disk;
mod gate_of_nftables;
mod guard;
mod hooks;
mod hostile_input;
mod import;
mod link_faults;
mod low_disk_space;
mod maintenance_restart;
mod mariadb;
mod mixed_versions;
mod network_faults;
mod only_vote;
mod ordinary_life;
mod planning;
mod plugins;
mod postgres;
mod priority;
mod promotable;
mod quick_start;
mod quorum;
mod reconfiguration;
mod recovery;
mod released_data;
mod replaced_node;
mod replicas;
mod restart;
mod restored_backup;
mod rights;
mod roles;
mod rolling_restart;
mod rollouts;
mod stalls;
mod start;
mod third_vote;
mod tokens;
mod types;
mod unconfigured_takeover;
mod versions;
mod watchdog;
mod witness;
mod witness_faults;
