//! The situations in which the requirements must hold: the scenario as it is, each disruption, and
//! a crash of the leader, which also measures the outage.
//!
//! A disruption or the crash takes the place of the scenario's own faults. Two faults at once would
//! make it a matter of chance which of them an election is blamed on.

use std::fmt;
use std::time::Duration;

use host::unit::{DurationRange, nanos, show_duration};
use runner::builder::{Table, Value};
use runner::error::Error;
use runner::session::{Session, require_known_name};
use seed::scenario::Scenario;
use study::row::StudyRunRow;

use super::bound::Bound;
use super::names::effective_value;
use super::problem::Problem;
use super::quantity::round_down;
use super::scenario_files::OwnFaults;
use crate::timeouts::TolerableFault;

/// The time without a leader. Only a scenario whose nodes report their roles has it.
pub(crate) const OUTAGE_METRIC: &str = "no_leader_max";
/// By default, faults begin between this share of the load and twice that.
const FAULTS_FROM_SHARE: f64 = 0.2;
/// The end of the load heals every fault.
const UNTIL_THE_LOAD_ENDS: Duration = Duration::from_secs(24 * 3_600);
const NEEDS_MAJORITY_KEY: &str = "cluster.config.leader_needs_majority";

/// What happens under a condition.
#[derive(Clone, Debug, PartialEq)]
pub enum ConditionKind {
    NoFaults,
    /// The faults that every seed of the scenario has.
    OwnFaults,
    Disruption(TolerableFault),
    LeaderCrash,
}

impl fmt::Display for ConditionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConditionKind::NoFaults => f.write_str("without faults"),
            ConditionKind::OwnFaults => f.write_str("under the scenario's faults"),
            ConditionKind::Disruption(disruption) => write!(f, "under {disruption}"),
            ConditionKind::LeaderCrash => f.write_str("after a leader crash"),
        }
    }
}

/// A variant of the scenario, and what its runs must meet.
#[derive(Clone, Debug)]
pub struct Condition {
    pub kind: ConditionKind,
    /// The path of its scenario.
    pub file: String,
    pub bounds: Vec<Bound>,
    /// A shorter load may have ended the disruption early.
    pub load_min_ns: u64,
    /// Whether a run counts only if its fault has delayed something.
    pub needs_effect: bool,
    /// The latest time at which the leader crashes for the rest of the load. An outage that may have
    /// lasted until its return does not show that another member can take over.
    pub leader_gone_from_ns: Option<u64>,
}

impl Condition {
    /// The metrics that its runs record.
    pub fn metrics(&self) -> Vec<String> {
        recorded_metrics(&self.bounds)
    }
}

/// The metric of each bound, followed by [`OUTAGE_METRIC`].
pub(crate) fn recorded_metrics(bounds: &[Bound]) -> Vec<String> {
    bounds.iter().map(|it| it.metric.clone()).chain([OUTAGE_METRIC.into()]).collect()
}

/// Whether the members that remain after a crash can have a leader.
fn can_fail_over(scenario: &Scenario) -> bool {
    let needs_majority = effective_value(scenario, NEEDS_MAJORITY_KEY) != Some("off");
    scenario.cluster.hosts >= if needs_majority { 3 } else { 2 }
}

/// Writes the conditions of a row, which has `scenario`. `pilot` is a run of it, with the
/// [`recorded_metrics`] of the problem's bounds. It shows how long the load is, and whether there
/// is a leader.
pub(crate) fn write_conditions(
    session: &Session,
    problem: &Problem,
    scenario: &Scenario,
    pilot: &StudyRunRow,
) -> Result<Vec<Condition>, Error> {
    let is_measured = |column: usize| pilot.data.get(column).is_some_and(Option::is_some);
    for (_, bound) in problem.bounds.iter().enumerate().filter(|(column, _)| !is_measured(*column))
    {
        let known = session.registry.measures.iter().map(|(name, _)| *name);
        require_known_name(&bound.metric, known, "--bound: unknown metric")?;
    }
    let has_leader = is_measured(problem.bounds.len());
    let with_default = |mut bounds: Vec<Bound>, metric: &str| {
        if has_leader && bounds.iter().all(|it| it.metric != metric) {
            bounds.insert(0, Bound::none_of(metric));
        }
        bounds
    };
    let bounds = with_default(problem.bounds.clone(), "needless_elections");
    let when = problem.faults_at.unwrap_or_else(|| {
        let min = Duration::from_nanos(round_down(FAULTS_FROM_SHARE * pilot.load_ns as f64) as u64);
        DurationRange { min, max: 2 * min }
    });
    let write = |kind, stem: &str, variant: Table, bounds: Vec<Bound>, load_min| {
        let texts = bounds.iter().map(Bound::to_string);
        let file = problem.files.write(stem, &variant.set("check.bounds", Value::list(texts)))?;
        // A default disruption is short, and may well fall between two fsyncs of a light load.
        let needs_effect =
            matches!(kind, ConditionKind::Disruption(_)) && !problem.has_default_disruptions;
        Ok::<_, Error>(Condition {
            kind,
            file,
            bounds,
            load_min_ns: nanos(load_min),
            needs_effect,
            leader_gone_from_ns: None,
        })
    };
    let with_fault =
        |fault: Table| problem.files.variant(OwnFaults::None).append("extra_fault", [fault]);
    let target = if has_leader { "leader" } else { "one" };
    let fault = |kind: &str| Table::of_kind(kind).set("on", target).set("when", when);
    // Rows whose loads differ in length must not share a file.
    let at = show_duration(when.min);

    let (kind, stem) = match problem.files.certain_fault_count() {
        0 => (ConditionKind::NoFaults, "no-faults"),
        _ => (ConditionKind::OwnFaults, "own-faults"),
    };
    let variant = problem.files.variant(OwnFaults::Certain);
    let mut conditions = vec![write(kind, stem, variant, bounds.clone(), Duration::ZERO)?];
    for (index, disruption) in problem.disruptions.iter().enumerate() {
        let params = disruption.fault_params.iter().map(|(key, value)| (key, value.as_str()));
        let entry = fault(&disruption.fault_name).set("lasts", disruption.duration).set_all(params);
        let condition = write(
            ConditionKind::Disruption(disruption.clone()),
            &format!("{}-{}-at-{at}", disruption.fault_name, index + 1),
            with_fault(entry),
            // A pause or a partition would excuse an election from being needless.
            with_default(problem.bounds.clone(), "reelections"),
            when.max + disruption.duration,
        )?;
        session.library.load(&condition.file, &problem.overrides(0, &problem.start())).map_err(
            |error| {
                Error::usage(format!(
                    "--survive '{disruption}': {}",
                    TolerableFault::describe_error(error)
                ))
            },
        )?;
        conditions.push(condition);
    }
    if has_leader {
        // With an early restart, a cluster that never fails over would seem to.
        let stays_down = can_fail_over(scenario);
        let (stem, crash) = if stays_down {
            ("crash", fault("crash").set("lasts", UNTIL_THE_LOAD_ENDS))
        } else {
            ("restart", fault("crash"))
        };
        let stem = format!("{stem}-at-{at}");
        let condition =
            write(ConditionKind::LeaderCrash, &stem, with_fault(crash), bounds, Duration::ZERO)?;
        let leader_gone_from_ns = stays_down.then(|| nanos(when.max));
        conditions.push(Condition { leader_gone_from_ns, ..condition });
    }
    Ok(conditions)
}
