//! The computation of programs in one run: what it costs if it is charged, and the warning if it is not.

use std::time::Duration;

use host::NoteKind;
use host::simulated::computation::LONG_COMPUTATION;
use record::evidence::RunNote;

use super::env::Env;
use crate::costs::{CostLedger, CostTrace, Stop};

/// Machines differ by less than this factor, so a larger one suggests that the program has changed.
const STORED_COST_FACTOR_MAX: u32 = 5;

#[derive(Default)]
pub(crate) struct Computation {
    /// `None` unless computation is charged.
    ledger: Option<CostLedger>,
    has_doubted_stored_costs: bool,
    longest_ignored: Option<(Duration, RunNote)>,
}

impl Computation {
    /// Charges computation, with the costs of `traces` where they apply.
    pub fn charged(traces: Vec<CostTrace>) -> Computation {
        Computation { ledger: Some(CostLedger::following(traces)), ..Computation::default() }
    }

    pub fn is_charged(&self) -> bool {
        self.ledger.is_some()
    }

    /// See [`host::simulated::computation::ComputationService::cost_of_stop`].
    pub fn cost_of_stop(
        &mut self,
        env: &mut Env,
        stop: Stop,
        unpaid: Duration,
    ) -> Option<Duration> {
        let ledger = self.ledger.as_mut()?;
        let cost = Duration::from_micros(ledger.charge(stop, unpaid.as_micros() as u64));
        // The run that measured the costs may not have stopped at this read of a clock.
        let is_stored = ledger.is_following() && (stop.clock_read.is_none() || !cost.is_zero());
        if is_stored && !self.has_doubted_stored_costs && differ_widely(cost, unpaid) {
            self.has_doubted_stored_costs = true;
            let name = env.hosts[stop.host as usize].name().to_string();
            let text = format!(
                "the stored costs charge {} ms for a computation on {name} that took {} ms here; if \
                 the program has changed, run without `costs`",
                cost.as_millis(),
                unpaid.as_millis()
            );
            env.add_note(&name, NoteKind::Warning, &text, None);
        }
        (!cost.is_zero()).then(|| env.profile.scale_computation(cost))
    }

    pub fn planned_clock_read(&self, turn: Stop) -> Option<u64> {
        self.ledger.as_ref()?.planned_clock_read(turn)
    }

    pub fn warn_of_ignored(&mut self, length: Duration, warning: RunNote) {
        if self.longest_ignored.as_ref().is_none_or(|(longest, _)| *longest < length) {
            self.longest_ignored = Some((length, warning));
        }
    }

    /// Adds the warning to the run's notes. Returns the costs, if computation was charged.
    pub fn finish(&mut self, env: &mut Env) -> Option<CostTrace> {
        env.notes.extend(self.longest_ignored.take().map(|(_, warning)| warning));
        let trace = self.ledger.take()?.finish();
        if trace.is_empty() {
            let text = "`computation = \"charged\"` had no effect, because no node ran a program; the \
                        work of a Rust node has its costs in the profile";
            env.add_note("", NoteKind::Warning, text, None);
        }
        Some(trace)
    }
}

fn differ_widely(stored: Duration, measured: Duration) -> bool {
    let longer = stored.max(measured);
    longer >= LONG_COMPUTATION && longer > STORED_COST_FACTOR_MAX * stored.min(measured)
}
