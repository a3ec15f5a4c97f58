//! All integration tests of `store`, in one binary: each more would be linked and loaded by itself.

mod copy_records;
mod machine;
mod ownership;
mod rollouts;
