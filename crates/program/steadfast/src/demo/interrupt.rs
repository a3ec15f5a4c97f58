//! Turns Ctrl-C into a flag.
//!
//! A signal that terminated the process would skip the cleanup. The handler therefore only sets a flag, which every
//! wait checks. A second signal exits immediately.

use super::DemoError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::signal::unix::{SignalKind, signal};

/// Whether the demo has been interrupted.
#[derive(Clone)]
pub(super) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Installs handlers for SIGINT, SIGTERM and SIGHUP.
    pub(super) fn install() -> Result<Self, DemoError> {
        let flag = Arc::new(AtomicBool::new(false));
        let raised = flag.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        let runtime = runtime.map_err(DemoError::system("install signal handlers"))?;
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let guard = runtime.enter();
        let signals: Result<Vec<_>, _> = kinds.into_iter().map(signal).collect();
        let mut signals = signals.map_err(DemoError::system("install signal handlers"))?;
        drop(guard);
        let watch = move || {
            runtime.block_on(async {
                let [interrupt, terminate, hangup] = signals.as_mut_slice() else { return };
                loop {
                    tokio::select! { _ = interrupt.recv() => {} _ = terminate.recv() => {} _ = hangup.recv() => {} }
                    if raised.swap(true, Ordering::Relaxed) {
                        std::process::exit(super::EXIT_INTERRUPTED.into());
                    }
                }
            });
        };
        std::thread::Builder::new()
            .name("signals".to_owned())
            .spawn(watch)
            .map_err(DemoError::system("install signal handlers"))?;
        Ok(Self(flag))
    }

    /// Returns an error if a signal has been received.
    pub(super) fn check(&self) -> Result<(), DemoError> {
        if self.0.load(Ordering::Relaxed) { Err(DemoError::Interrupted) } else { Ok(()) }
    }
}
