//! All integration tests of `store`. They share one binary, because each additional binary adds link and load time.

mod copy_records;
mod edits;
mod formed;
mod machine;
mod migration_model;
mod ownership;
mod replicas;
mod reservation_model;
mod reservations;
mod restore;
mod rollouts;
mod rotation;
