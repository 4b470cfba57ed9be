//! Replays a failing run to learn what its report needs: which faults matter, and which events and
//! messages led to the violation. The replays change neither the verdict nor the digest.

mod causal_chain;
mod fault_free;
mod needed_faults;

use std::sync::{Arc, Mutex};

pub use causal_chain::{CausalChain, DisturbedMessage, MessageFate};
pub use fault_free::{is_same_failure, replay_without_faults};
pub use needed_faults::{NeededFaults, find_needed_faults};
use runner::external_programs::has_external_programs;
use runner::parallel::{ShouldStopFn, lock_ignoring_poison};
use runner::session::Session;
use seed::cancellation::Cancellation;
use seed::history::Trace;
use seed::observe::RunObservers;
use seed::outcome::{Outcome, RunTraceLine};
use seed::plan::{FiredFault, Plan};
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

/// A run with more events than this is not traced again.
const TRACED_EVENTS_MAX: u64 = 2_000_000;

/// Every event of a failing run, and the causes of its violation.
#[derive(Clone, Debug)]
pub struct DetailedTrace {
    /// The events, including the minor ones.
    pub lines: Vec<RunTraceLine>,
    /// What directly led to the violating event.
    pub chain: CausalChain,
}

/// Replays a failing run with a full trace. Returns `None` for programs, which are slow and have no
/// minor events worth showing, and if the replay is another run or `stop` ends it.
pub(crate) fn trace_in_detail(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    run: &Outcome,
    stop: ShouldStopFn<'_>,
) -> Option<DetailedTrace> {
    if has_external_programs(scenario) || run.events > TRACED_EVENTS_MAX {
        return None;
    }
    let violation = run.class.and(run.violations.first())?;
    let until_ns = run.evidence.failed_at(violation.at_ns);
    let recorder = Arc::new(Mutex::new(causal_chain::CauseRecorder::until(until_ns)));
    let observers = RunObservers { observer: Some(recorder.clone()), reached_ns: None };
    let options = Options { trace: Trace::Full, window: 0..0, ..options.clone() };
    let until = Cancellation::when(stop);
    let replay =
        run_seed(scenario, session.registry, &options, Hooks::observed(observers).until(until));
    let replay = replay.ok()?;
    let chain = lock_ignoring_poison(&recorder).chain();
    (replay.digest == run.digest).then_some(DetailedTrace { lines: replay.trace, chain })
}

/// The options for an untraced replay that has only the `faults` of the run with `options`.
pub(crate) fn with_only_faults(options: &Options, faults: Vec<FiredFault>) -> Options {
    let plan =
        Plan { drawn: Vec::new(), exact: faults, ..options.plan.clone().unwrap_or_default() };
    Options { plan: Some(plan), trace: Trace::Off, window: 0..0, ..options.clone() }
}
