//! Work on one file, or on the names of all of them: one job after another, on whichever thread of the
//! blocking pool is free. A sync leaves the queue as it begins, so that what comes behind it need not wait.
//!
//! Left out: what the jobs do, which is `disk`'s.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio_real::runtime::Handle;

use super::locked;

pub(super) type Job = Box<dyn FnOnce() + Send>;

/// Jobs that run one after another on the blocking pool, which they occupy only while there are
/// any. One that says so lets those behind it go on beside it.
#[derive(Default)]
pub(super) struct Queue(Mutex<(bool, VecDeque<(Job, Leaves)>)>);

/// Whether a job leaves the queue as it begins.
pub(super) type Leaves = bool;

impl Queue {
    pub(super) fn push(self: &Arc<Queue>, io: &Handle, job: Job, leaves: Leaves) {
        let mut state = locked(&self.0);
        state.1.push_back((job, leaves));
        if !std::mem::replace(&mut state.0, true) {
            self.go_on(io);
        }
    }

    fn go_on(self: &Arc<Queue>, io: &Handle) {
        let queue = self.clone();
        let next = io.clone();
        drop(io.spawn_blocking(move || queue.run(&next)));
    }

    fn run(self: &Arc<Queue>, io: &Handle) {
        loop {
            let (job, leaves) = {
                let mut state = locked(&self.0);
                let job = state.1.pop_front();
                if job.as_ref().is_none_or(|(_, leaves)| *leaves) {
                    state.0 = !state.1.is_empty();
                    if state.0 {
                        self.go_on(io);
                    }
                }
                let Some(job) = job else { return };
                job
            };
            job();
            if leaves {
                return;
            }
        }
    }
}
