//! Runs one shrink candidate, and decides whether it fails like the original: with the same check,
//! class and verdict.

use std::sync::Arc;

use host::unit::nanos;
use seed::history::Trace;
use seed::outcome::{Outcome, Verdict};
use seed::plan::When;
use seed::registry::Registry;
use seed::run::Options;
use seed::scenario::Scenario;

use super::strategy::{FailingCase, FailureIdentity, ShrinkCase, infer_event_trigger};

/// The settings for running candidates, and the failure that they must reproduce.
pub(super) struct CandidateRunner {
    pub scenario: Arc<Scenario>,
    pub registry: &'static Registry,
    /// The seed, injected bugs and muted checks of every run.
    pub base_options: Options,
    pub expected_failure: FailureIdentity,
    /// The original's verdict. A candidate may also be [`Verdict::Shown`].
    pub original_verdict: Verdict,
    /// The virtual time at which a candidate run is abandoned.
    pub deadline_ns: Option<u64>,
}

impl CandidateRunner {
    fn run(&self, case: &ShrinkCase, trace: Trace) -> Option<Outcome> {
        let options = Options {
            plan: Some(case.plan.clone()),
            weave: case.weave,
            trace,
            until: self.deadline_ns,
            ..self.base_options.clone()
        };
        seed::run::run(&self.scenario, self.registry, &options).ok()
    }

    /// Runs the case; `None` unless it fails in the same way.
    pub fn reproduce_failure(&self, case: &ShrinkCase) -> Option<FailingCase> {
        let outcome = self.run(case, Trace::Ops)?;
        let same_verdict = [self.original_verdict, Verdict::Shown].contains(&outcome.verdict);
        if !same_verdict
            || FailureIdentity::of(&outcome, &self.scenario).as_ref()
                != Some(&self.expected_failure)
        {
            return None;
        }
        let head = &self.scenario.head;
        let load = outcome.virtual_ns.saturating_sub(nanos(head.boot));
        let max_load = nanos(head.duration).min(case.plan.load.unwrap_or(u64::MAX));
        Some(FailingCase {
            case: case.clone(),
            asked: outcome.asked.iter().copied().collect(),
            load: load.min(max_load),
            virtual_ns: outcome.virtual_ns,
            digest: outcome.digest,
        })
    }

    /// Returns the index and triggering event of each planned fault that has a fixed time but was
    /// originally triggered by an event.
    pub fn infer_event_triggers(&self, case: &ShrinkCase) -> Vec<(usize, When)> {
        let Some(outcome) = self.run(case, Trace::Full) else { return Vec::new() };
        let boot = nanos(self.scenario.head.boot);
        let lines = case.plan.exact.iter().enumerate().filter(|(_, line)| line.when.is_none());
        lines
            .filter_map(|(i, line)| Some((i, infer_event_trigger(&outcome, line, boot)?)))
            .collect()
    }
}
