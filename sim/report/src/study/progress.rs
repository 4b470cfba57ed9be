//! The progress line of a study.

use std::time::Instant;

use kernel::study::{StudyProgress, ValidatedStudy};

use crate::progress::{ProgressLine, clear_progress_line};

/// A progress line that is removed when it is dropped.
struct ProgressGuard {
    progress: ProgressLine,
    started: Instant,
}

impl Drop for ProgressGuard {
    fn drop(&mut self) {
        clear_progress_line();
    }
}

/// A callback for [`ValidatedStudy::run`] that shows a progress line until it is dropped.
pub fn progress_callback(runner: &ValidatedStudy<'_>) -> impl FnMut(StudyProgress) + use<> {
    let name = runner.name().to_string();
    let seeds = runner.seed_count() as f64;
    let mut line = None;
    move |counts| {
        let start = || ProgressGuard {
            progress: ProgressLine::new(&name, counts.total_count).with_item_noun("runs"),
            started: Instant::now(),
        };
        let line = line.get_or_insert_with(start);
        let pace =
            counts.finished_count as f64 / seeds / line.started.elapsed().as_secs_f64().max(1e-3);
        line.progress.set_label(format!("{name}  {pace:.2} cells/s"));
        line.progress.tick(counts.finished_count, counts.ended_early_count);
    }
}
