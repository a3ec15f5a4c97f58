//! Returns free heap memory to the kernel.

#![allow(unsafe_code, reason = "no safe interface to malloc_trim exists")]

/// Releases the free pages that glibc keeps; musl releases them by itself. Other threads may have to wait for the
/// allocator meanwhile, so the caller must have real-time priority if they do.
pub fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the function is thread-safe, takes no pointers, and touches only memory that is not allocated.
    unsafe {
        libc::malloc_trim(0);
    }
}
