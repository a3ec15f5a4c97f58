//! Paths of the requests about components that nodes send each other.

/// The components of the asked node: [`InventoryRequest`](crate::components::InventoryRequest), answered with a
/// [`model::stored::NodeInventory`].
pub const COMPONENTS: &str = "/peer/v1/components";
/// A piece of a validated file: [`PieceRequest`](crate::rollouts::PieceRequest), answered with its bytes.
pub const CONTENT: &str = "/peer/v1/content";
/// The file of a package that the asked node has kept: a [`model::stored::PackageVersion`], answered with the hash of its
/// content, which can then be asked for.
pub const PACKAGE: &str = "/peer/v1/package";
/// The files and packages that the asked node is to fetch before its turn comes:
/// [`Provision`](crate::rollouts::Provision).
pub const PROVIDE: &str = "/peer/v1/provide";
/// The present activity of the asked node in a rollout, in words; or nothing.
pub const ROLLOUT: &str = "/peer/v1/rollout";
