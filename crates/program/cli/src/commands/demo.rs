//! `steadfast demo`: the arguments only; the binary implements the demo.

/// Demonstrate a three-node cluster on this machine
///
/// Without --scenario, the demo shows a menu when run in a terminal. Otherwise it runs the complete demonstration
/// and then exits.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct DemoArgs {
    /// Run only this scenario
    #[arg(long, value_name = "SCENARIO")]
    pub scenario: Option<String>,
}
