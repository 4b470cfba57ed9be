//! The usual implementation of [`Workload`].

use std::sync::Arc;

use seed::workload::{Workload, WorkloadRun};

/// A workload that calls `new_load` to make a new [`WorkloadRun`] for each run.
pub struct PerRunWorkload<F> {
    pub client_count: u64,
    pub new_load: F,
}

impl<L: WorkloadRun + 'static, F: Fn() -> L + Send + Sync> Workload for PerRunWorkload<F> {
    fn clients(&self) -> u64 {
        self.client_count
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new((self.new_load)())
    }
}
