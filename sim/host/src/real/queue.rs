//! A serial job queue for one file, or for all directory operations. Jobs run one at a time, on any
//! free thread of the blocking pool. An fsync releases the queue when it starts, so that later jobs
//! do not wait for it.
//!
//! The jobs themselves are in `disk`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio_real::runtime::Handle;

use super::lock_ignoring_poison;

pub(super) type BlockingJob = Box<dyn FnOnce() + Send>;

/// Jobs that run sequentially on the blocking pool. The queue uses a thread only while it has jobs.
/// A job marked as concurrent lets later jobs start while it runs.
#[derive(Default)]
pub(super) struct SerialJobQueue(Mutex<(bool, VecDeque<(BlockingJob, MayOverlapLaterJobs)>)>);

/// Whether later jobs may start while this job is running.
pub(super) type MayOverlapLaterJobs = bool;

impl SerialJobQueue {
    pub(super) fn push(
        self: &Arc<SerialJobQueue>,
        io: &Handle,
        job: BlockingJob,
        concurrent: MayOverlapLaterJobs,
    ) {
        let mut state = lock_ignoring_poison(&self.0);
        state.1.push_back((job, concurrent));
        if !std::mem::replace(&mut state.0, true) {
            self.spawn_worker(io);
        }
    }

    fn spawn_worker(self: &Arc<SerialJobQueue>, io: &Handle) {
        let queue = self.clone();
        let worker_io = io.clone();
        drop(io.spawn_blocking(move || queue.run_worker(&worker_io)));
    }

    fn run_worker(self: &Arc<SerialJobQueue>, io: &Handle) {
        loop {
            let (job, concurrent) = {
                let mut state = lock_ignoring_poison(&self.0);
                let job = state.1.pop_front();
                if job.as_ref().is_none_or(|(_, concurrent)| *concurrent) {
                    state.0 = !state.1.is_empty();
                    if state.0 {
                        self.spawn_worker(io);
                    }
                }
                let Some(job) = job else { return };
                job
            };
            job();
            if concurrent {
                return;
            }
        }
    }
}
