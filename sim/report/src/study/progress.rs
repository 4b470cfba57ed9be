//! The progress line of a study.

use std::time::Instant;

use kernel::study::{RunCounts, StudyRunner};

use crate::progress::{Progress, clear};

/// A progress line that is removed when it is dropped.
struct ProgressGuard {
    progress: Progress,
    started: Instant,
}

impl Drop for ProgressGuard {
    fn drop(&mut self) {
        clear();
    }
}

/// A callback for [`StudyRunner::run`] that shows a progress line until it is dropped.
pub fn progress(runner: &StudyRunner<'_>) -> impl FnMut(RunCounts) + use<> {
    let name = runner.name().to_string();
    let seeds = runner.seed_count() as f64;
    let mut line = None;
    move |counts| {
        let start = || ProgressGuard {
            progress: Progress::runs(&name, counts.total),
            started: Instant::now(),
        };
        let line = line.get_or_insert_with(start);
        let pace = counts.finished as f64 / seeds / line.started.elapsed().as_secs_f64().max(1e-3);
        line.progress.rename(format!("{name}  {pace:.2} cells/s"));
        line.progress.tick(counts.finished, counts.failed);
    }
}
