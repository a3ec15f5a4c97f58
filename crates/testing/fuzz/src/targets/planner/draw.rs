//! Derives values from input bytes. Each byte makes one choice, so that mutating a byte changes one choice. After
//! the end of the input, every choice is the first and simplest.

/// The remaining input bytes.
pub(super) struct Draw<'a>(&'a [u8]);

impl<'a> Draw<'a> {
    pub(super) fn from(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// A number below `end`.
    pub(super) fn below(&mut self, end: usize) -> usize {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        usize::from(*first) % end.max(1)
    }

    /// Returns true with a probability of about 1 in `odds`.
    pub(super) fn one_in(&mut self, odds: usize) -> bool {
        self.below(odds) == odds - 1
    }

    pub(super) fn one_of<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        all.get(self.below(all.len())).cloned()
    }

    /// Selects each element with a probability of about 1 in `one_in`.
    pub(super) fn some_of<T: Clone>(&mut self, all: &[T], one_in: usize) -> Vec<T> {
        all.iter().filter(|_| self.one_in(one_in)).cloned().collect()
    }

    /// Calls `generate` with a probability of about 1 in `one_in`.
    pub(super) fn optional<T>(&mut self, one_in: usize, generate: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.one_in(one_in).then(|| generate(self))
    }
}
