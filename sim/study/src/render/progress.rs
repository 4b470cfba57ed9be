//! The progress line of a study.

use report::progress::{ProgressLine, clear_progress_line};

use crate::{StudyProgress, ValidatedStudy};

/// A progress line that is removed when it is dropped.
struct ProgressGuard(ProgressLine);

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
        let start =
            || ProgressGuard(ProgressLine::new(&name, counts.total_count).with_item_noun("runs"));
        let ProgressGuard(line) = line.get_or_insert_with(start);
        let elapsed = line.started_at.elapsed().as_secs_f64().max(1e-3);
        let pace = counts.finished_count as f64 / seeds / elapsed;
        line.set_label(format!("{name}  {pace:.2} cells/s"));
        line.tick(counts.finished_count, counts.ended_early_count);
    }
}
