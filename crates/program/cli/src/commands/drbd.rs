//! `steadfast drbd`: the handlers that DRBD calls. They take the resource from the variable `DRBD_RESOURCE`.

/// A handler in the `handlers` section of a DRBD resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Subcommand)]
pub enum DrbdHandler {
    /// Remove the disconnected peers from the in-sync set; exit with 4 once that is committed
    FencePeer,
    /// Add the peers that have been resynchronized to the in-sync set without delay
    UnfencePeer,
    /// Report a split brain in `steadfast status`
    SplitBrain,
}
