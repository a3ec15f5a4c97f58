//! The paths of the component requests that nodes send to each other.

/// Returns the components of the node. The request is an [`InventoryRequest`](crate::components::InventoryRequest), and
/// the response a [`model::stored::NodeInventory`].
pub const COMPONENTS: &str = "/peer/v1/components";
/// Returns the bytes of one chunk of a stored file. The request is a [`ChunkRequest`](crate::rollouts::ChunkRequest).
pub const CONTENT: &str = "/peer/v1/content";
/// Returns the content hash of a retained package file, which can then be fetched through [`CONTENT`]. The request is a
/// [`model::stored::PackageVersion`].
pub const PACKAGE: &str = "/peer/v1/package";
/// Makes the node fetch files and packages before its turn in a rollout. The request is a
/// [`Provision`](crate::rollouts::Provision).
pub const PROVIDE: &str = "/peer/v1/provide";
/// Returns a description of the node's current rollout activity, if there is any.
pub const ROLLOUT: &str = "/peer/v1/rollout";
