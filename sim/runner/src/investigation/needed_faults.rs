//! Finds a few of a failing run's faults that suffice for its failure, by replaying it without the
//! others. Unlike `shrink`, it changes nothing else, so the result describes the run that is reported.

use std::sync::Arc;
use std::time::{Duration, Instant};

use host::internal::minimise::{Minimised, minimise};
use seed::history::Trace;
use seed::internal::FinalLoss;
use seed::outcome::OutcomeWithEvidence;
use seed::plan::Plan;
use seed::run::Options;
use seed::scenario::Scenario;

use super::failed_at;
use crate::parallel::{ShouldStopFn, run_until};
use crate::session::Session;

/// The work that all replays together may do, in polls; it takes a few seconds. A limit on work
/// instead of time gives the same report on every machine.
const WORK_MAX: u64 = 600_000;
/// The cost of a syscall, in polls.
const SYSCALL_WORK: u64 = 8;
const REPLAYS_MAX: u64 = 60;
/// The search gives up after this time, in case the nodes compute much more than they poll.
pub const SEARCH_TIME_MAX: Duration = Duration::from_secs(20);
/// How much later than the original a replay may fail.
const SLACK_NS: u64 = 500_000_000;

/// The faults with which a failure recurs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NeededFaults {
    /// Their indices in `Outcome::fired`.
    pub indices: Vec<usize>,
    /// Whether the run gets past the failure without any one of them.
    pub is_minimal: bool,
    /// Another node that fails in the same way without any fault.
    pub other_failing_node: Option<String>,
}

/// Returns `None` if the run did not fail, or is too long to replay. `stop` ends the search early.
pub fn find_needed_faults(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    run: &OutcomeWithEvidence,
    stop: ShouldStopFn<'_>,
) -> Option<NeededFaults> {
    let outcome = &run.outcome;
    let violation = outcome.class.and(outcome.violations.first())?;
    let work = outcome.polls + run.syscalls * SYSCALL_WORK;
    let mut replays = 0..(WORK_MAX / work.max(1)).min(REPLAYS_MAX);
    let until_ns = failed_at(&run.evidence, violation.at_ns);
    let is_suspect = |index: &usize| {
        let fault = &outcome.fired[*index];
        !fault.hosts.is_empty() && fault.at <= until_ns
    };
    // The latest faults are dropped first, because that leaves the run the same for longest.
    let suspects: Vec<usize> = (0..outcome.fired.len()).rev().filter(is_suspect).collect();
    if replays.is_empty() && !suspects.is_empty() {
        return None;
    }
    let code_of = |run: &OutcomeWithEvidence| {
        run.evidence.violation_kind.as_ref().map(|it| (it.code.clone(), it.place.clone()))
    };
    let deadline = Instant::now() + SEARCH_TIME_MAX;
    // With other faults, a node may compute for ever.
    let is_over = || Instant::now() >= deadline || stop();
    let mut other_failing_node = None;
    let mut fails_with = |indices: &[usize]| {
        replays.next()?;
        let exact = indices.iter().rev().map(|index| outcome.fired[*index].clone()).collect();
        let mut plan =
            Plan { drawn: Vec::new(), exact, ..options.plan.clone().unwrap_or_default() };
        options.plan.as_ref().and_then(FinalLoss::of_plan).unwrap_or_default().record_in(&mut plan);
        let options = Options {
            plan: Some(plan),
            trace: Trace::Off,
            window: 0..0,
            until: (!run.evidence.is_complete && !indices.is_empty())
                .then_some(outcome.virtual_ns + SLACK_NS),
            ..options.clone()
        };
        let replay = run_until(scenario, session.registry, &options, &is_over).ok()??;
        let is_alike = replay.outcome.class == outcome.class
            && code_of(&replay) == code_of(run)
            && replay.outcome.violations.first().is_some_and(|it| it.check == violation.check);
        // On another node, the failure may have a cause that this run lacks.
        let is_same = is_alike && subject(&replay) == subject(run);
        if indices.is_empty() && is_alike && !is_same {
            other_failing_node = subject(&replay).map(String::from);
        }
        Some(is_same)
    };
    let Minimised { items: mut indices, is_minimal } = minimise(&suspects, &mut fails_with);
    indices.reverse();
    Some(NeededFaults { indices, is_minimal, other_failing_node })
}

/// The node that has died, or else the first that the violation blames.
fn subject(run: &OutcomeWithEvidence) -> Option<&str> {
    let blamed = run.outcome.violations.first()?.blamed_hosts();
    let dead = run.evidence.death.as_ref().map(|death| death.host.as_str());
    dead.into_iter().chain(blamed).find(|host| host.starts_with('n'))
}
