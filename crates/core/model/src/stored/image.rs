//! The container images that nodes report. Since protocol 3.

use serde::{Deserialize, Serialize};

/// The result of looking up an image name in a node's Podman storage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ImageRecord {
    /// The image ID: the digest of the image's configuration, which includes the digests of its layers. Unlike the
    /// manifest digest, it does not change when the image is copied or compressed.
    Id(String),
    /// The node has no image with this name.
    Missing,
    /// Podman failed with this error.
    Unreadable(String),
}
