//! The peer endpoints for components. Their handlers are in the crate `daemon`.

use crate::components::InventoryRequest;
use crate::rollouts::{ChunkRequest, Provision};
use api::endpoint::caller::Peer;
use api::endpoint::{PeerEndpoint, RawBody};
use bundle::access::AccessByPath;
use model::stored::{NodeInventory, PackageVersion};
use model::{AbsolutePath, ContentHash};

/// Returns the components of the node.
pub const COMPONENTS: PeerEndpoint<Peer, InventoryRequest, NodeInventory> =
    PeerEndpoint::new("/peer/v1/components");

/// Returns the bytes of one chunk of a stored file.
pub const CONTENT: PeerEndpoint<Peer, ChunkRequest, RawBody> = PeerEndpoint::new("/peer/v1/content");

/// Returns the owner, group and mode of those paths that are files on the node. Since protocol 4.
pub const FILE_ACCESS: PeerEndpoint<Peer, Vec<AbsolutePath>, AccessByPath> =
    PeerEndpoint::new("/peer/v1/file-access");

/// Returns the content hash of a retained package file, which can then be fetched through [`CONTENT`].
pub const PACKAGE: PeerEndpoint<Peer, PackageVersion, ContentHash> = PeerEndpoint::new("/peer/v1/package");

/// Makes the node fetch files and packages before its turn in a rollout.
pub const PROVIDE: PeerEndpoint<Peer, Provision, ()> = PeerEndpoint::new("/peer/v1/provide");

/// Returns a description of the node's current rollout activity, if there is any.
pub const ROLLOUT: PeerEndpoint<Peer, (), Option<String>> = PeerEndpoint::new("/peer/v1/rollout");
