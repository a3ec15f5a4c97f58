//! Typed indices. Groups, nodes and resources are looked up by name once, when the problem is built, and are
//! identified by an index of their own type from then on.

use std::marker::PhantomData;
use std::ops::{Index, IndexMut};

macro_rules! index_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) struct $name(pub(crate) usize);

        impl From<usize> for $name {
            fn from(index: usize) -> Self {
                Self(index)
            }
        }

        impl From<$name> for usize {
            fn from(index: $name) -> usize {
                index.0
            }
        }
    };
}

index_type!(
    /// The index of a node, in join order.
    NodeIx
);
index_type!(
    /// The index of a group, in name order.
    GroupIx
);
index_type!(
    /// The index of a resource within its group, in configuration order.
    ResourceIx
);

/// A vector that is indexed by the typed index `I`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IndexVec<I, T> {
    rows: Vec<T>,
    index_type: PhantomData<I>,
}

impl<I: Copy + From<usize> + Into<usize>, T> IndexVec<I, T> {
    pub(crate) fn new(rows: Vec<T>) -> Self {
        Self { rows, index_type: PhantomData }
    }

    pub(crate) fn filled(len: usize, row: T) -> Self
    where
        T: Clone,
    {
        Self::new(vec![row; len])
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn get(&self, index: I) -> Option<&T> {
        self.rows.get(index.into())
    }

    pub(crate) fn indices(&self) -> impl DoubleEndedIterator<Item = I> + Clone + use<I, T> {
        (0..self.rows.len()).map(I::from)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (I, &T)> {
        self.rows.iter().enumerate().map(|(index, row)| (I::from(index), row))
    }

    pub(crate) fn into_rows(self) -> Vec<T> {
        self.rows
    }

    pub(crate) fn values(&self) -> std::slice::Iter<'_, T> {
        self.rows.iter()
    }
}

impl<I: Copy + Into<usize>, T> Index<I> for IndexVec<I, T> {
    type Output = T;
    fn index(&self, index: I) -> &T {
        #[cfg(test)]
        crate::tests::count_lookup();
        &self.rows[index.into()]
    }
}

impl<I: Copy + Into<usize>, T> IndexMut<I> for IndexVec<I, T> {
    fn index_mut(&mut self, index: I) -> &mut T {
        &mut self.rows[index.into()]
    }
}
