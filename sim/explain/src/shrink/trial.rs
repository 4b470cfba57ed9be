//! Runs one shrink candidate, and decides whether it fails like the original: with the same check,
//! class and verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use hardware::files::SurvivorsByHost;
use host::unit::nanos;
use record::evidence::ViolationKind;
use record::violation_kind::PROGRAM_EXIT_KIND;
use runner::parallel::lock_ignoring_poison;
use seed::cancellation::Cancellation;
use seed::history::Trace;
use seed::observe::RunObservers;
use seed::outcome::{Outcome, Verdict};
use seed::plan::{ClientOpId, Timing};
use seed::registry::Registry;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

use super::clients::{ClientActivity, ClientObserver};
use super::strategy::{FailingCase, FailureIdentity, ShrinkCase, last_occurrence};

/// Tells apart the failures of external programs that share one check, as a sweep groups them:
/// returns the kind of a sanitizer's report or of a server's exit.
fn program_failure(run: &Outcome) -> Option<&ViolationKind> {
    let is_sanitizer = run.violations.first()?.check == "sanitizer";
    let kind = run.evidence.violation_kind.as_ref();
    kind.filter(|kind| is_sanitizer || kind.code == PROGRAM_EXIT_KIND)
}

/// The settings for running candidates, and the failure that they must reproduce.
pub(super) struct CandidateRunner {
    pub scenario: Arc<Scenario>,
    pub registry: &'static Registry,
    /// The seed, injected bugs and muted checks of every run.
    pub base_options: Options,
    pub expected_failure: FailureIdentity,
    /// The [`program_failure`] of the first candidate, which is the exact replay of the original.
    pub expected_program_failure: OnceLock<Option<ViolationKind>>,
    /// The original's verdict. A candidate may also be [`Verdict::Shown`].
    pub original_verdict: Verdict,
    /// The virtual time at which a candidate run is abandoned.
    pub deadline_ns: Option<u64>,
    /// Whether the scenario runs external programs. The clients of every candidate are then
    /// observed, which costs little next to the programs.
    pub has_programs: bool,
    pub observations: Mutex<ClientObservations>,
}

/// What the clients did in the observed candidates that failed.
#[derive(Default)]
pub(super) struct ClientObservations {
    skippable_ops: BTreeSet<ClientOpId>,
    activity_by_digest: BTreeMap<String, Vec<ClientActivity>>,
    final_loss_by_digest: BTreeMap<String, SurvivorsByHost>,
}

impl CandidateRunner {
    fn run(
        &self,
        case: &ShrinkCase,
        trace: Trace,
        observers: RunObservers,
        until: Cancellation<'_>,
    ) -> Option<Outcome> {
        let options = Options {
            plan: Some(case.plan.clone()),
            weave: case.weave,
            trace,
            until: self.deadline_ns,
            ..self.base_options.clone()
        };
        run_seed(&self.scenario, self.registry, &options, Hooks::observed(observers).until(until))
            .ok()
    }

    /// Runs the case; `None` unless it fails in the same way before it is cancelled.
    pub(crate) fn reproduce_failure(
        &self,
        case: &ShrinkCase,
        until: Cancellation<'_>,
    ) -> Option<FailingCase> {
        self.run_candidate(case, self.has_programs, until)
    }

    /// Whether a plan can skip this operation of a failing case.
    pub(crate) fn is_skippable(&self, op: ClientOpId) -> bool {
        !self.has_programs || lock_ignoring_poison(&self.observations).skippable_ops.contains(&op)
    }

    /// Returns what each client did in a failing case. Runs the case again unless it was observed.
    pub(crate) fn client_activity(&self, failing: &FailingCase) -> Vec<ClientActivity> {
        let observed = || {
            let observations = lock_ignoring_poison(&self.observations);
            observations.activity_by_digest.get(&failing.digest).cloned()
        };
        if observed().is_none() {
            self.run_candidate(&failing.case, true, Cancellation::default());
        }
        observed().unwrap_or_default()
    }

    /// What survived the final power loss of a case whose [`Self::client_activity`] has been taken.
    pub fn final_loss(&self, failing: &FailingCase) -> SurvivorsByHost {
        let observations = lock_ignoring_poison(&self.observations);
        observations.final_loss_by_digest.get(&failing.digest).cloned().unwrap_or_default()
    }

    fn run_candidate(
        &self,
        case: &ShrinkCase,
        is_observed: bool,
        until: Cancellation<'_>,
    ) -> Option<FailingCase> {
        let clients = Arc::new(Mutex::new(ClientObserver::default()));
        let mut observers = RunObservers::default();
        if is_observed {
            observers.observer = Some(clients.clone());
        }
        let outcome = self.run(case, Trace::Ops, observers, until)?;
        let kind = program_failure(&outcome).cloned();
        let expected_kind = self.expected_program_failure.get_or_init(|| kind.clone());
        let same_verdict = [self.original_verdict, Verdict::Shown].contains(&outcome.verdict);
        if !same_verdict
            || kind != *expected_kind
            || FailureIdentity::of(&outcome, &self.scenario).as_ref()
                != Some(&self.expected_failure)
        {
            return None;
        }
        if is_observed {
            let clients = std::mem::take(&mut *lock_ignoring_poison(&clients));
            let activity = clients.activity_by_client.into_values().collect();
            let mut observations = lock_ignoring_poison(&self.observations);
            observations.skippable_ops.extend(clients.skippable_ops);
            observations.activity_by_digest.insert(outcome.digest.clone(), activity);
            observations
                .final_loss_by_digest
                .insert(outcome.digest.clone(), outcome.final_loss.clone());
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
    pub(crate) fn infer_event_triggers(&self, case: &ShrinkCase) -> Vec<(usize, Timing)> {
        let Some(run) =
            self.run(case, Trace::Full, RunObservers::default(), Cancellation::default())
        else {
            return Vec::new();
        };
        let boot = nanos(self.scenario.head.boot);
        let lines = case.plan.exact.iter().enumerate().filter(|(_, line)| line.when.is_none());
        lines
            .filter_map(|(i, line)| {
                Some((i, last_occurrence(&run, &self.scenario.trigger_of(line)?, line, boot)?))
            })
            .collect()
    }
}
