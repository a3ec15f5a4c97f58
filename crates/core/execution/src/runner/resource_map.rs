//! The resources of a group on this node, by name.
//!
//! A B-tree allocates room for eleven values at once. Most groups have few resources, and the state of each is large,
//! so the values are boxed.

use super::local_resource::LocalResource;
use model::ResourceName;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct ResourceMap(BTreeMap<ResourceName, Box<LocalResource>>);

impl ResourceMap {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, name: &ResourceName) -> Option<&LocalResource> {
        self.0.get(name).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, name: &ResourceName) -> Option<&mut LocalResource> {
        self.0.get_mut(name).map(Box::as_mut)
    }

    pub(super) fn insert(&mut self, name: ResourceName, resource: LocalResource) {
        self.0.insert(name, Box::new(resource));
    }

    pub(super) fn remove(&mut self, name: &ResourceName) {
        self.0.remove(name);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ResourceName, &LocalResource)> {
        self.0.iter().map(|(name, resource)| (name, &**resource))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ResourceName, &mut LocalResource)> {
        self.0.iter_mut().map(|(name, resource)| (name, &mut **resource))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &ResourceName> {
        self.0.keys()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &LocalResource> {
        self.0.values().map(Box::as_ref)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut LocalResource> {
        self.0.values_mut().map(Box::as_mut)
    }
}
