//! Notices changes to the files of a container image. Podman verifies a layer only when it pulls it, and a container
//! opens these files under other paths, so the trace of a drill does not show them.

use confined::Dir;
use resource_api::drill::{DrillStep, ImageStore};
use resource_api::instance::as_text;
use serde::Deserialize;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const INDEX_BYTES_MAX: usize = 16 << 20;

/// The limits of one walk through the layers of a group.
const ENTRIES_MAX: usize = 200_000;
const DEPTH_MAX: usize = 64;

/// An entry of Podman's `images.json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Image {
    id: String,
    digest: String,
    names: Vec<String>,
    /// The top layer.
    layer: String,
}

/// An entry of `layers.json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Layer {
    id: String,
    parent: String,
}

impl Image {
    fn has_reference(&self, reference: &str) -> bool {
        self.names.iter().any(|name| name == reference || name.strip_suffix(":latest") == Some(reference))
            || reference.split_once('@').is_some_and(|(_, digest)| digest == self.digest)
            || self.id.starts_with(reference.trim_start_matches("sha256:"))
    }
}

/// The directories with the files of the steps' images. With an unreadable index, the drill has failed anyway.
pub(crate) fn find_layer_dirs(store: &ImageStore, steps: &[DrillStep]) -> Vec<PathBuf> {
    let images: Vec<Image> = read_index(&store.image_index());
    let layers: Vec<Layer> = read_index(&store.root.join(format!("{}-layers/layers.json", store.driver)));
    let find_layer = |id: &str| layers.iter().find(|layer| layer.id == id);
    let references = steps.iter().filter_map(|step| match step {
        DrillStep::Resource { instance, .. } => instance.parameters.get("image").map(as_text),
        _ => None,
    });
    let used = references.filter_map(|reference| images.iter().find(|image| image.has_reference(&reference)));
    let chains = used.flat_map(|image| {
        std::iter::successors(find_layer(&image.layer), |layer| find_layer(&layer.parent)).take(layers.len())
    });
    let dir_of = |layer: &Layer| match store.driver.as_str() {
        "vfs" => format!("dir/{}", layer.id),
        "btrfs" => format!("subvolumes/{}", layer.id),
        _ => format!("{}/diff", layer.id),
    };
    chains.map(|layer| store.root.join(&store.driver).join(dir_of(layer))).collect()
}

fn read_index<T: serde::de::DeserializeOwned>(path: &Path) -> Vec<T> {
    let bytes = confined::read_file(path, INDEX_BYTES_MAX).ok();
    bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// The current value for the `image_stamp` of a footprint with these layers.
pub fn stamp_layers(layers: &[PathBuf]) -> Option<u64> {
    let (mut hasher, mut entries_left) = (DefaultHasher::new(), ENTRIES_MAX);
    for layer in layers {
        Dir::open(layer)
            .map(|dir| hash_tree(&dir, DEPTH_MAX, &mut entries_left, &mut hasher))
            .is_ok()
            .hash(&mut hasher);
    }
    (!layers.is_empty()).then(|| hasher.finish())
}

/// An entry that cannot be read counts as missing.
fn hash_tree(dir: &Dir, levels: usize, entries_left: &mut usize, hasher: &mut DefaultHasher) {
    for (name, _) in dir.list_names().into_iter().flatten().flatten() {
        let Some(left) = entries_left.checked_sub(1) else { return };
        *entries_left = left;
        let Ok(entry) = dir.entry(&name) else { continue };
        let file = entry.metadata();
        (&name, file.ino(), file.ctime(), file.ctime_nsec()).hash(hasher);
        if let Some(below) = entry.into_dir().ok().filter(|_| levels > 0) {
            hash_tree(&below, levels - 1, entries_left, hasher);
        }
    }
}
