//! Finds a few of a failing run's faults that suffice for its failure, by replaying it without the
//! others. Unlike `shrink`, it changes nothing else, so the result describes the run that is reported.

use std::sync::Arc;

use runner::parallel::{ShouldStopFn, run_until};
use runner::session::Session;
use seed::outcome::Outcome;
use seed::run::Options;
use seed::scenario::Scenario;
use util::minimise::{Minimised, minimise};

use super::fault_free::subject;
use super::with_only_faults;
use crate::result::SeedResult;

/// The work that all replays together may do, in polls; it takes a few seconds. A limit on work
/// instead of time gives the same report on every machine.
const WORK_MAX: u64 = 600_000;
/// The cost of a syscall, in polls.
const SYSCALL_WORK: u64 = 8;
const REPLAYS_MAX: u64 = 60;
/// How much later than the original a replay may fail.
const SLACK_NS: u64 = 500_000_000;

/// The faults with which a failure recurs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeededFaults {
    /// Their indices in `Outcome::fired`.
    pub indices: Vec<usize>,
    /// Whether the run gets past the failure without any one of them.
    pub is_minimal: bool,
    /// Another node that fails in the same way without any fault.
    pub other_failing_node: Option<String>,
}

impl NeededFaults {
    /// The result for a failure that needs no fault.
    pub fn none() -> NeededFaults {
        NeededFaults { indices: Vec::new(), is_minimal: true, other_failing_node: None }
    }
}

/// Returns `None` if the run did not fail, or is too long to replay. `stop` ends the search early,
/// which it must: with other faults, a node may compute for ever.
pub fn find_needed_faults(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    run: &Outcome,
    stop: ShouldStopFn<'_>,
) -> Option<NeededFaults> {
    let violation = run.class.and(run.violations.first())?;
    let work = run.polls + run.syscalls * SYSCALL_WORK;
    let mut replays = 0..(WORK_MAX / work.max(1)).min(REPLAYS_MAX);
    let until_ns = run.evidence.failed_at(violation.at_ns);
    let is_suspect = |index: &usize| {
        let fault = &run.fired[*index];
        !fault.hosts.is_empty() && fault.at <= until_ns
    };
    // The latest faults are dropped first, because that leaves the run the same for longest.
    let suspects: Vec<usize> = (0..run.fired.len()).rev().filter(is_suspect).collect();
    if replays.is_empty() && !suspects.is_empty() {
        return None;
    }
    let code_of = |run: &Outcome| {
        run.evidence.violation_kind.as_ref().map(|it| (it.code.clone(), it.place.clone()))
    };
    let original = SeedResult::of(run);
    let mut other_failing_node = None;
    let mut fails_with = |indices: &[usize]| {
        replays.next()?;
        let exact = indices.iter().rev().map(|index| run.fired[*index].clone()).collect();
        let options = Options {
            until: (!run.evidence.is_complete && !indices.is_empty())
                .then_some(run.virtual_ns + SLACK_NS),
            ..with_only_faults(options, exact)
        };
        let replay = run_until(scenario, session.registry, &options, stop).ok()??;
        let is_alike = replay.class == run.class
            && code_of(&replay) == code_of(run)
            && replay.violations.first().is_some_and(|it| it.check == violation.check);
        // On another node, the failure may have a cause that this run lacks.
        let replay = SeedResult::of(&replay);
        let is_same = is_alike && subject(&replay) == subject(&original);
        if indices.is_empty() && is_alike && !is_same {
            other_failing_node = subject(&replay).map(String::from);
        }
        Some(is_same)
    };
    let Minimised { items: mut indices, is_minimal } = minimise(&suspects, &mut fails_with);
    indices.reverse();
    Some(NeededFaults { indices, is_minimal, other_failing_node })
}
