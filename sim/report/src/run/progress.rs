//! The progress line of a single run.

use host::unit::nanos;
use seed::run::Options;
use seed::scenario::Scenario;

use crate::progress::ProgressLine;

/// Creates the progress line of a run. Its total is the latest virtual time at which the load and
/// the recovery can end.
pub fn run_progress_line(scenario: &Scenario, options: &Options) -> ProgressLine {
    let head = &scenario.head;
    let planned_ns = options.plan.as_ref().and_then(|plan| plan.load).unwrap_or(u64::MAX);
    let load_ns = nanos(head.duration).min(planned_ns);
    let end_ns = load_ns.saturating_add(nanos(head.boot + head.recovery));
    ProgressLine::new(&format!("{}  seed {}", scenario.name, options.seed), end_ns)
}
