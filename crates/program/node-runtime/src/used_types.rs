//! The resource types that the cluster configuration uses, for tasks that poll and must not search all groups each time.

use model::TypeName;
use model::desired::ClusterSpec;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

#[derive(Default)]
pub(crate) struct UsedTypes {
    source: Weak<ClusterSpec>,
    types: BTreeSet<TypeName>,
}

impl UsedTypes {
    pub(crate) fn get(&mut self, spec: &Arc<ClusterSpec>) -> impl Iterator<Item = &TypeName> {
        if self.source.as_ptr() != Arc::as_ptr(spec) {
            let resources = spec.groups.iter().flat_map(|group| &group.resources);
            self.types = resources.map(|resource| resource.kind.clone()).collect();
            self.source = Arc::downgrade(spec);
        }
        self.types.iter()
    }
}
