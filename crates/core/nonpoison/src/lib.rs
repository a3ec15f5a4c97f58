//! The standard library's locks without poisoning, as in the unstable `std::sync::nonpoison`.
//!
//! A task that panics is restarted, so the data that it had locked must stay accessible.
//!
//! The locks of `parking_lot` do not poison either, but their waiters share a global table with locks of its own. A
//! real-time thread could wait there for a thread of normal priority that uses an unrelated lock.

use std::sync::{MutexGuard, PoisonError, RwLockReadGuard, RwLockWriteGuard};

/// A [`std::sync::Mutex`] that ignores poisoning.
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(std::sync::Mutex::new(value))
    }
}

impl<T: ?Sized> Mutex<T> {
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A [`std::sync::RwLock`] that ignores poisoning.
#[derive(Debug, Default)]
pub struct RwLock<T>(std::sync::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> Self {
        Self(std::sync::RwLock::new(value))
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_stays_accessible_after_a_panic() {
        let (mutex, rw_lock) = (Mutex::new(0), RwLock::new(0));
        let result = std::panic::catch_unwind(|| {
            let mut guards = (mutex.lock(), rw_lock.write());
            (*guards.0, *guards.1) = (1, 2);
            panic!("intentional panic");
        });
        assert!(result.is_err());
        assert_eq!((*mutex.lock(), *rw_lock.read()), (1, 2));
    }
}
