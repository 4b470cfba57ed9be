//! Runs one candidate, and decides whether it fails as the original did: in the same check and class, and
//! with the same verdict.

use std::sync::Arc;

use host::unit::nanos;
use seed::history::Trace;
use seed::outcome::{Outcome, Verdict};
use seed::plan::When;
use seed::registry::Registry;
use seed::run::Options;
use seed::scenario::Scenario;

use super::strategy::{Case, Failure, Seen, waited};

/// How candidates are run, and how they have to fail.
pub(super) struct Trial {
    pub scenario: Arc<Scenario>,
    pub registry: &'static Registry,
    /// The seed, injected bugs and muted checks of every run.
    pub base: Options,
    pub failure: Failure,
    /// The original's verdict. A candidate may also be [`Verdict::Shown`].
    pub verdict: Verdict,
    /// The virtual time at which a candidate is given up.
    pub deadline_ns: Option<u64>,
}

impl Trial {
    fn run(&self, case: &Case, trace: Trace) -> Option<Outcome> {
        let options = Options {
            plan: Some(case.plan.clone()),
            weave: case.weave,
            trace,
            until: self.deadline_ns,
            ..self.base.clone()
        };
        seed::run::run(&self.scenario, self.registry, &options).ok()
    }

    /// Runs the case; `None` unless it fails in the same way.
    pub fn try_case(&self, case: &Case) -> Option<Seen> {
        let outcome = self.run(case, Trace::Ops)?;
        let alike = [self.verdict, Verdict::Shown].contains(&outcome.verdict);
        if !alike || Failure::of(&outcome, &self.scenario).as_ref() != Some(&self.failure) {
            return None;
        }
        let head = &self.scenario.head;
        let load = outcome.virtual_ns.saturating_sub(nanos(head.boot));
        let max_load = nanos(head.duration).min(case.plan.load.unwrap_or(u64::MAX));
        Some(Seen {
            case: case.clone(),
            asked: outcome.asked.iter().copied().collect(),
            load: load.min(max_load),
            virtual_ns: outcome.virtual_ns,
            digest: outcome.digest,
        })
    }

    /// For the lines of the plan that have a fixed time, by index: the event that triggered them, if any.
    pub fn triggers(&self, case: &Case) -> Vec<(usize, When)> {
        let Some(outcome) = self.run(case, Trace::Full) else { return Vec::new() };
        let boot = nanos(self.scenario.head.boot);
        let lines = case.plan.exact.iter().enumerate().filter(|(_, line)| line.when.is_none());
        lines.filter_map(|(i, line)| Some((i, waited(&outcome, line, boot)?))).collect()
    }
}
