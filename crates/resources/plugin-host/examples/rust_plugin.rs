//! `examples/plugins/rust` as an example target, which Cargo builds with the tests and copies to a known path.

use example_plugin as _;
