//! Shows an observer a single run, even if the seed starts again to enable `madsim::fs`.

use std::sync::{Arc, Mutex, PoisonError};

use crate::Time;
use crate::observe::{ObservedActivity, Observer};

/// Skips the activities that an earlier attempt has already reported.
pub(super) struct ResumableObserver {
    inner: Arc<Mutex<dyn Observer>>,
    has_begun: bool,
    reported_count: u64,
    left_to_skip: u64,
}

impl ResumableObserver {
    pub fn wrap(inner: Arc<Mutex<dyn Observer>>) -> Arc<Mutex<dyn Observer>> {
        let observer =
            ResumableObserver { inner, has_begun: false, reported_count: 0, left_to_skip: 0 };
        Arc::new(Mutex::new(observer))
    }
}

impl Observer for ResumableObserver {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.left_to_skip = self.reported_count;
        if !std::mem::replace(&mut self.has_begun, true) {
            self.inner.lock().unwrap_or_else(PoisonError::into_inner).begin(hosts, nodes);
        }
    }

    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        if self.left_to_skip > 0 {
            self.left_to_skip -= 1;
            return;
        }
        self.reported_count += 1;
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).see(at_ns, activity);
    }
}
