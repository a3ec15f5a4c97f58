//! End-to-end tests: real daemons on namespace hosts, with one test for each guarantee in SPECIFICATION.md.
//!
//! Each test creates its own hosts (see `cluster`), so tests run in parallel and in isolation. They wait for states
//! with generous deadlines instead of measuring time. If hosts cannot be created, the test is reported as skipped. A
//! failing test prints the tail of each daemon's log and the status of each node.
#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

#[macro_use]
mod cluster;

mod agents;
mod any_node;
mod attributes;
mod automation;
mod awake;
mod backups;
mod bundles;
mod clock;
mod clones;
mod cluster_stop;
mod components;
mod config_history;
mod console;
mod container;
mod credentials;
mod damaged_database;
mod declarative_file;
mod demo;
mod doctor;
mod drbd;
mod even_split;
mod events_everywhere;
mod evict;
mod exclusive_things;
mod failover;
mod failover_badly;
mod fence_trust;
mod fencing;
mod file_servers;
mod forecast;
mod form_and_join;
mod full_disk;
mod gate_of_nftables;
mod guard;
mod history;
mod hooks;
mod hostile_input;
mod import;
mod incident_messages;
mod keepalived;
mod link_faults;
mod logs;
mod low_disk_space;
mod maintenance_restart;
mod mariadb;
mod mixed_versions;
mod network_faults;
mod new_addresses;
mod only_vote;
mod ordinary_life;
mod planning;
mod plugins;
mod postgres;
mod postgresql;
mod priority;
mod promotable;
mod quick_start;
mod quorum;
mod reconfiguration;
mod recovery;
mod redis;
mod released_data;
mod replaced_node;
mod replicas;
mod reservation_fence;
mod restart;
mod restored_backup;
mod rights;
mod roles;
mod rolling_restart;
mod rollouts;
mod secrets;
mod shared_disks;
mod stalls;
mod start;
mod systemd_units;
mod third_vote;
mod tickle;
mod tokens;
mod tracking;
mod types;
mod unconfigured_takeover;
mod versions;
mod watchdog;
mod webhooks;
mod witness;
mod witness_faults;
mod working_dir;
