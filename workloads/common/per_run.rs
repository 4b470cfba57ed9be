//! The usual implementation of [`Workload`].

use std::sync::Arc;

use seed::workload::{Load, Workload};

/// A workload that calls `start` to make a new [`Load`] for each run.
pub(crate) struct PerRun<F> {
    pub(crate) clients: u64,
    pub(crate) start: F,
}

impl<L: Load + 'static, F: Fn() -> L + Send + Sync> Workload for PerRun<F> {
    fn clients(&self) -> u64 {
        self.clients
    }

    fn start(&self) -> Arc<dyn Load> {
        Arc::new((self.start)())
    }
}
