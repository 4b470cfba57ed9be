//! What only Wavetank's own crates use. It may change in any version.

pub use seed::internal::{
    BusyThread, Lapse, LapseKind, OperationClass, OperationShares, Place, Quantity, Queue,
    RunSeries, SPARKLINE_LEVELS, Series, SeriesRecorder, SeriesUnit, Share, Shares, TimeBreakdown,
    Wait,
};
pub use seed::internal::{
    Cancellation, Death, DeathCause, Facility, IDLE_GAP_NS, SiteId, drawn_settings, exit_process,
    fitted_range_of,
};
use seed::outcome::Outcome;
pub use seed::run::RunError;
use seed::scenario::Scenario;

pub use crate::builder::{Table, Value};
pub use crate::costs::save_costs_in;
pub use crate::default_faults::{
    CLIENT_START_DELAY, USUAL_FAILOVER, default_faults, fault_during_load, partial_partitions,
};
pub use crate::external_programs::has_images;
pub use crate::library::{TUNE_TABLE, find_set_key};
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

/// Whether two runs break the same rule of the same check.
pub(crate) fn fails_alike(one: &Outcome, other: &Outcome) -> bool {
    let [one, other] = [one, other].map(|run| {
        let check = run.violations.first().map(|it| &it.check);
        (run.class, check, run.evidence.violation_kind.as_ref().map(|it| &it.code))
    });
    one == other
}

/// The scenario with which `--scenario` has replaced the study's own.
#[cfg(feature = "full")]
pub fn scenario_override(loaded: &LoadedStudy) -> Option<&str> {
    loaded.has_other_scenario.then_some(&loaded.study.scenario)
}
