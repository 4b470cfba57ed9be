//! Replays a failing run to learn what its report needs: which faults matter, and which events and
//! messages led to the violation. The replays change neither the verdict nor the digest.

mod causal_chain;
mod needed_faults;

use std::sync::{Arc, Mutex};

use seed::Time;
use seed::history::Trace;
use seed::observe::RunObservers;
use seed::outcome::{OutcomeWithEvidence, RunTraceLine};
use seed::run::{Options, run_with_evidence};
use seed::scenario::Scenario;

pub use causal_chain::{CausalChain, DisturbedMessage, MessageFate};
pub use needed_faults::{NeededFaults, SEARCH_TIME_MAX, find_needed_faults};

use crate::external_programs::has_external_programs;
use crate::parallel::lock_ignoring_poison;
use crate::session::Session;

/// A run with more events than this is not traced again.
const TRACED_EVENTS_MAX: u64 = 2_000_000;

/// Every event of a failing run, and the causes of its violation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DetailedTrace {
    /// The events, including the minor ones.
    pub lines: Vec<RunTraceLine>,
    /// What directly led to the violating event.
    pub chain: CausalChain,
}

/// When the failure of `run` happened. Checks may report it much later: a history is judged at the end.
pub fn failed_at(evidence: &seed::evidence::CheckEvidence, reported_at: Time) -> Time {
    let operations = &evidence.violation_operations;
    let last_operation = operations.iter().map(|it| it.completed_ns.unwrap_or(it.invoked_ns)).max();
    let kind = evidence.violation_kind.as_ref();
    let of_kind = kind.and_then(|kind| kind.occurred_at_ns.or(kind.timed_out_at_ns));
    of_kind.or(last_operation).unwrap_or(reported_at).min(reported_at)
}

/// Replays a failing run with a full trace. Returns `None` for programs, which are slow and have no
/// minor events worth showing, and if the replay is another run.
pub fn trace_in_detail(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    run: &OutcomeWithEvidence,
) -> Option<DetailedTrace> {
    if has_external_programs(scenario) || run.outcome.events > TRACED_EVENTS_MAX {
        return None;
    }
    let violation = run.outcome.class.and(run.outcome.violations.first())?;
    let until_ns = failed_at(&run.evidence, violation.at_ns);
    let recorder = Arc::new(Mutex::new(causal_chain::CauseRecorder::until(until_ns)));
    let observers = RunObservers { observer: Some(recorder.clone()), reached_ns: None };
    let options = Options { trace: Trace::Full, window: 0..0, ..options.clone() };
    let replay = run_with_evidence(scenario, session.registry, &options, observers).ok()?.outcome;
    let chain = lock_ignoring_poison(&recorder).chain();
    (replay.digest == run.outcome.digest).then_some(DetailedTrace { lines: replay.trace, chain })
}
