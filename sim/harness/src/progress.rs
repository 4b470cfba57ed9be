//! Tells the user how far a long test has got, since the test harness shows nothing until it ends.

use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct Progress {
    test: String,
    total: u64,
    done: u64,
    shown_at: Instant,
}

impl Progress {
    pub fn start(test: &str, total: u64) -> Progress {
        Progress { test: test.to_string(), total, done: 0, shown_at: Instant::now() }
    }

    pub(crate) fn count_run(&mut self) {
        self.done += 1;
        if self.shown_at.elapsed() >= INTERVAL {
            self.shown_at = Instant::now();
            let Progress { test, total, done, .. } = self;
            eprintln!("{test}: {done} of {total} runs are done; MADSIM_TEST_NUM sets their number");
        }
    }
}
