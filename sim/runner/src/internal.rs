//! What only Wavetank's own crates use. It may change in any version.

use std::sync::{Arc, Mutex};

use host::backend::Attachment;
use seed::internal::try_run;
pub use seed::internal::{
    BusyThread, Lapse, LapseKind, OperationClass, OperationShares, Place, Quantity, Queue,
    RunSeries, SPARKLINE_LEVELS, Series, SeriesRecorder, SeriesUnit, Share, Shares, TimeBreakdown,
    Wait,
};
pub use seed::internal::{
    Cancellation, Death, DeathCause, Facility, FinalLoss, IDLE_GAP_NS, RunError, SiteId, ci_weight,
    drawn_settings, exit_process, explicit_settings, fitted_range_of, groups_by_host,
    try_run_until, with_sites,
};
use seed::observe::{ObservedActivity, Observer, RunObservers};
use seed::outcome::{Outcome, OutcomeWithEvidence};
use seed::run::Options;
use seed::scenario::Scenario;

pub use crate::builder::{Table, Value};
pub use crate::costs::save_costs_in;
pub use crate::default_faults::{
    CLIENT_START_DELAY, USUAL_FAILOVER, default_faults, fault_during_load, partial_partitions,
};
use crate::error::Error;
pub use crate::external_programs::has_images;
pub use crate::library::{TUNE_TABLE, find_set_key};
use crate::session::Session;
pub use crate::session::save_costs_of_run;
pub use crate::shrink::strategy::last_occurrence;
#[cfg(feature = "full")]
use crate::study::LoadedStudy;
#[cfg(feature = "full")]
pub use crate::study::{
    cell::{Cell, CellInputs},
    on_demand::{CellRunner, CellRunnerConfig, RunnerError},
    row::StudyRunRow,
};
pub use crate::sweep::budget::share_of_budget;

/// A hash of the executables and files of the scenario's programs, if it has any.
pub fn programs_hash(scenario: &Scenario) -> Option<String> {
    crate::external_programs::external_programs_hash(scenario)
}

/// An observer that records nothing. A run with any observer has a [`TimeBreakdown`].
pub fn idle_observer() -> Arc<Mutex<dyn Observer>> {
    struct Idle;

    impl Observer for Idle {
        fn begin(&mut self, _: &[&str], _: usize) {}

        fn see(&mut self, _: seed::Time, _: &ObservedActivity<'_>) {}
    }

    Arc::new(Mutex::new(Idle))
}

/// Runs one seed. If the run has no outcome, the error's message starts with any `context`, and its
/// exit code tells invalid input from a failure of the simulator.
pub fn run_seed(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    context: &str,
) -> Result<Outcome, Error> {
    run_seed_with_evidence(session, scenario, options, context).map(|run| run.outcome)
}

/// Like [`run_seed`], with the evidence.
pub fn run_seed_with_evidence(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    context: &str,
) -> Result<OutcomeWithEvidence, Error> {
    let run = try_run(scenario, session.registry, options, Default::default(), None);
    run.map_err(|error| Error::of_run(context, &error))
}

/// Whether two runs break the same rule of the same check.
pub(crate) fn fails_alike(one: &OutcomeWithEvidence, other: &OutcomeWithEvidence) -> bool {
    let [one, other] = [one, other].map(|run| {
        let check = run.outcome.violations.first().map(|it| &it.check);
        (run.outcome.class, check, run.evidence.violation_kind.as_ref().map(|it| &it.code))
    });
    one == other
}

/// Like [`run_seed_with_evidence`], with a [`TimeBreakdown`].
pub fn run_seed_with_breakdown(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
) -> Result<OutcomeWithEvidence, Error> {
    let observers = RunObservers { observer: Some(idle_observer()), reached_ns: None };
    try_run(scenario, session.registry, options, observers, None)
        .map_err(|error| Error::of_run("", &error))
}

/// The scenario with which `--scenario` has replaced the study's own.
#[cfg(feature = "full")]
pub fn scenario_override(loaded: &LoadedStudy) -> Option<&str> {
    loaded.has_other_scenario.then_some(&loaded.study.scenario)
}

/// Like [`run_seed`], with observers and a value for `Host::attachment`.
pub fn run_seed_attached(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    observers: RunObservers,
    attachment: Attachment,
) -> Result<OutcomeWithEvidence, Error> {
    let run = try_run(scenario, session.registry, options, observers, Some(attachment));
    run.map_err(|error| Error::of_run("", &error))
}
