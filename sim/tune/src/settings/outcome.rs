//! The table that a search produces, and how a row is made from what the search has found.

use std::collections::BTreeSet;
use std::ops::Range;

use report::run::labels::HostLabels;
use report::run::why::describe_election_cause;
use runner::error::Error;
use seed::outcome::exit;
use seed::run::{Hooks, Options, run_seed};
use statistics::summary::SummaryStatistics;
use study::on_demand::RunnerError;
use study::row::StudyRunRow;

use super::bound::Bound;
use super::conditions::ConditionKind;
use super::quantity::Quantity;
use super::search::{Edge, Finding, Point, Rejection, Requirement, Run, Trials};
use super::trials::{RowTrials, replay_command, replay_overrides};

/// More than one in this many inconclusive runs in a confirmation get a warning, as in a sweep.
const INCONCLUSIVE_ONE_IN: usize = 10;

/// Notes that differ only in a host or a number would otherwise bury the table.
const UNCHECKED_NOTES_MAX: usize = 4;

/// The chosen settings for each value of the varied one.
pub struct SettingsTable {
    /// The name of the scenario.
    pub(super) scenario: String,
    pub(super) title: String,
    /// Describes the hardware and how it was modelled.
    pub(super) setup: String,
    pub(super) varied: Option<String>,
    pub(super) settings: Vec<String>,
    /// The derived settings that only size the load. The tables for people leave them out.
    pub(super) load_settings: Vec<String>,
    /// Each condition, with the bounds that hold under it.
    pub(super) conditions: Vec<(ConditionKind, Vec<Bound>)>,
    pub(super) search_seeds: Range<u64>,
    /// The margin that was asked for.
    pub(super) margin: f64,
    /// An interrupted search has only the first ones.
    pub(super) rows: Vec<Row>,
    pub(super) is_complete: bool,
}

impl SettingsTable {
    /// Returns 0 if every row has a recommendation for every setting.
    pub fn exit_code(&self) -> i32 {
        let codes = self.rows.iter().map(|row| match &row.result {
            RowResult::Holds(_) if row.is_recommended() => exit::OK,
            _ if row.is_inconclusive() => exit::VACUOUS,
            _ => exit::NOT_SHOWN,
        });
        if self.is_complete { codes.max().unwrap_or(exit::OK) } else { exit::INTERRUPTED }
    }

    /// Whether an interrupt came before the first row.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }
}

pub struct Row {
    /// The value of the varied setting.
    pub value: Option<String>,
    pub result: RowResult,
    pub warnings: Vec<Warning>,
}

/// Something that a reader of the row must know.
pub struct Warning {
    pub text: String,
    /// Replays the run that it is about.
    pub command: Option<String>,
}

pub enum RowResult {
    Holds(Confirmed),
    /// The closest misses of the requirements that were in the way.
    Infeasible(Vec<Miss>),
    /// Each candidate failed on new seeds, the last one like this.
    Unconfirmed(Miss),
}

/// Values that have held on seeds which the search did not use.
pub struct Confirmed {
    pub settings: Vec<ChosenSetting>,
    pub derived: Vec<(String, String)>,
    pub seeds: Range<u64>,
    /// The time without a leader after its crash, in milliseconds.
    pub outage_ms: Option<SummaryStatistics>,
    /// How long the load was in the first of the seeds, without a disruption.
    pub load_ns: u64,
}

pub struct ChosenSetting {
    pub value: Quantity,
    /// The last value that held, with the other settings as chosen.
    pub edge: Quantity,
    /// The distance between the two, as a fraction of the smaller.
    pub margin: f64,
    pub limit: Limit,
}

/// Why a setting goes no further.
pub enum Limit {
    /// The next value, and the run in which it fails.
    Requirement(Quantity, Box<Miss>),
    /// The user's limit, which has at least the margin.
    Given,
    /// No run failed at any value, so the setting gets no recommendation.
    Nothing,
}

/// A run that did not meet a requirement.
pub struct Miss {
    /// The chosen settings in that run.
    pub values: Vec<(String, String)>,
    pub requirement: Requirement,
    /// What was measured or violated.
    pub text: String,
    pub condition: ConditionKind,
    /// What delayed the heartbeat, if an election without a disruption is the problem.
    pub cause: Option<String>,
    pub seed: u64,
    /// Replays the run.
    pub command: String,
}

impl Miss {
    pub fn is_inconclusive(&self) -> bool {
        self.requirement == Requirement::Conclusive
    }

    /// What failed, under which condition, and why.
    pub fn describe(&self) -> String {
        let cause = self.cause.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("{} {}{cause}", self.text, self.condition)
    }
}

impl Confirmed {
    /// The smallest margin of a recommended setting.
    pub fn margin(&self) -> Option<f64> {
        let recommended = self.settings.iter().filter(|it| it.recommendation().is_some());
        recommended.map(|it| it.margin).min_by(f64::total_cmp)
    }
}

impl ChosenSetting {
    /// The value next to the edge, if it fails.
    pub(crate) fn failing_value(&self) -> Option<&Quantity> {
        if let Limit::Requirement(value, _) = &self.limit { Some(value) } else { None }
    }

    /// The run in which [`Self::failing_value`] fails.
    pub fn failing_run(&self) -> Option<&Miss> {
        if let Limit::Requirement(_, miss) = &self.limit { Some(miss) } else { None }
    }

    pub(crate) fn describe_limit(&self) -> String {
        match &self.limit {
            Limit::Requirement(_, miss) => miss.describe(),
            Limit::Given => format!("{} is the limit of the search", self.value.lower_end()),
            Limit::Nothing => "no value fails".into(),
        }
    }

    pub fn recommendation(&self) -> Option<&Quantity> {
        (!matches!(self.limit, Limit::Nothing)).then_some(&self.value)
    }
}

impl Row {
    pub fn confirmed(&self) -> Option<&Confirmed> {
        if let RowResult::Holds(confirmed) = &self.result { Some(confirmed) } else { None }
    }

    /// The runs that show why no values hold.
    pub fn misses(&self) -> &[Miss] {
        match &self.result {
            RowResult::Holds(_) => &[],
            RowResult::Infeasible(misses) => misses,
            RowResult::Unconfirmed(miss) => std::slice::from_ref(miss),
        }
    }

    /// Whether the search has failed at values that the runs could not judge, and that might hold.
    pub fn is_inconclusive(&self) -> bool {
        self.misses().iter().any(Miss::is_inconclusive)
    }

    pub(crate) fn is_recommended(&self) -> bool {
        self.confirmed()
            .is_some_and(|it| it.settings.iter().all(|it| it.recommendation().is_some()))
    }

    /// Describes what the search has found with `trials`, from the runs that those have stored.
    pub fn of(finding: &Finding, trials: &mut RowTrials<'_, '_>) -> Result<Row, RunnerError> {
        let mut warnings = Vec::new();
        let result = match finding {
            Finding::Confirmed { point, edges, seeds } => {
                let mut settings = Vec::new();
                for (index, edge) in edges.iter().enumerate() {
                    settings.push(chosen_setting(trials, index, point[index], edge)?);
                }
                let outage_ms = review_confirmation(trials, point, seeds, &mut warnings)?;
                let derived = trials.problem.derived_values(trials.row, point);
                let first = trials.result(point, Run { condition: 0, seed: seeds.start })?;
                let load_ns = first.expect("the point has held").load_ns;
                let seeds = seeds.clone();
                RowResult::Holds(Confirmed { settings, derived, seeds, outage_ms, load_ns })
            }
            // Each of these stands for its own requirement, which another run may well meet.
            Finding::Infeasible(rejections) => RowResult::Infeasible(
                rejections.iter().map(|it| miss(trials, it)).collect::<Result<_, _>>()?,
            ),
            Finding::Unconfirmed(rejection) => {
                RowResult::Unconfirmed(simplest_miss(trials, rejection)?)
            }
        };
        if let Some(rejection) = trials.safety_violation.clone() {
            let miss = miss(trials, &rejection)?;
            let text = format!("{}. Other values may only make that rarer.", miss.describe());
            warnings.push(Warning { text, command: Some(miss.command) });
        }
        let value = trials.problem.row_value(trials.row).map(|(_, value)| value);
        Ok(Row { value, result, warnings })
    }
}

fn chosen_setting(
    trials: &mut RowTrials<'_, '_>,
    index: usize,
    rung: usize,
    edge: &Edge,
) -> Result<ChosenSetting, RunnerError> {
    let setting = &trials.problem.settings[index];
    let limit = match &edge.beyond {
        Some(rejection) if edge.is_set_by_a_run() => {
            let value = setting.value(rejection.point[index]);
            Limit::Requirement(value, Box::new(simplest_miss(trials, rejection)?))
        }
        _ if setting.ladder.limit.is_some() => Limit::Given,
        _ => Limit::Nothing,
    };
    Ok(ChosenSetting {
        value: setting.value(rung),
        edge: setting.value(edge.rung),
        margin: setting.ladder.distance(edge.rung, rung),
        limit,
    })
}

/// Blames a disruption or a crash only if the same seed does not fail without it as well.
fn simplest_miss(
    trials: &mut RowTrials<'_, '_>,
    rejection: &Rejection,
) -> Result<Miss, RunnerError> {
    let is_failure = |it: &Rejection| {
        matches!(it.main_breach().requirement, Requirement::Check(_) | Requirement::Bound(_))
    };
    let mut undisturbed = None;
    if is_failure(rejection) {
        let run = Run { condition: 0, ..rejection.run };
        undisturbed = trials.first_rejection(&rejection.point, &[run])?.filter(is_failure);
    }
    miss(trials, undisturbed.as_ref().unwrap_or(rejection))
}

fn miss(trials: &mut RowTrials<'_, '_>, rejection: &Rejection) -> Result<Miss, RunnerError> {
    let Rejection { point, run, .. } = rejection;
    let RowTrials { session, problem, conditions, .. } = *trials;
    let condition = &conditions[run.condition];
    let row = trials.result(point, *run)?;
    let seed = row.as_ref().map_or(run.seed, |row| row.seed);
    let overrides = replay_overrides(problem.overrides(trials.row, point), row.as_ref());
    let breach = rejection.main_breach();

    let is_election =
        breach.requirement == Requirement::Bound(Bound::none_of("needless_elections").to_string());
    let mut cause = None;
    if is_election && !matches!(condition.kind, ConditionKind::Disruption(_)) {
        // Only an observed run knows what a heartbeat has waited for.
        let scenario = session.load_scenario(&condition.file, &overrides.settings)?;
        let observed =
            run_seed(&scenario, session.registry, &Options::seed(seed), Hooks::with_breakdown())
                .map_err(Error::from)?;
        cause = observed
            .breakdown
            .and_then(|it| describe_election_cause(&it, &HostLabels::of(&scenario)));
    }
    Ok(Miss {
        values: problem.chosen_values(point),
        requirement: breach.requirement.clone(),
        text: breach.text.clone(),
        condition: condition.kind.clone(),
        cause,
        seed,
        command: replay_command(session, &condition.file, seed, &overrides),
    })
}

/// Warns of what a confirmation has not tested, and returns the outage after its crashes.
fn review_confirmation(
    trials: &mut RowTrials<'_, '_>,
    point: &Point,
    seeds: &Range<u64>,
    warnings: &mut Vec<Warning>,
) -> Result<Option<SummaryStatistics>, RunnerError> {
    let mut outage_ms = None;
    let mut extrapolated_constants = BTreeSet::new();
    let mut unchecked = BTreeSet::new();
    let mut warn = |text| warnings.push(Warning { text, command: None });
    for (index, condition) in trials.conditions.iter().enumerate() {
        let mut rows: Vec<StudyRunRow> = Vec::new();
        for seed in seeds.clone() {
            rows.push(
                trials.result(point, Run { condition: index, seed })?.expect("the point has held"),
            );
        }
        for extrapolation in rows.iter().flat_map(|row| &row.extrapolations) {
            if extrapolated_constants.insert(extrapolation.constant.clone()) {
                warn(format!("{extrapolation}."));
            }
        }
        for text in rows.iter().flat_map(|row| &row.unchecked) {
            if unchecked.len() < UNCHECKED_NOTES_MAX && unchecked.insert(text.clone()) {
                warn(format!("Not checked: {text}."));
            }
        }
        let replaced = rows.iter().filter(|row| !seeds.contains(&row.seed)).count();
        if replaced > rows.len() / INCONCLUSIVE_ONE_IN {
            warn(format!(
                "{replaced} of {} runs {} were inconclusive, and were replaced with other seeds.",
                rows.len(),
                condition.kind
            ));
        }
        let unmet = rows.iter().filter(|row| !row.unmet_faults.is_empty()).count();
        match &condition.kind {
            ConditionKind::Disruption(disruption) if unmet > rows.len() / INCONCLUSIVE_ONE_IN => {
                warn(format!(
                    "{disruption} delayed nothing in {unmet} of {} runs, which have not tested it.",
                    rows.len()
                ));
            }
            ConditionKind::LeaderCrash => {
                // `needless_elections` is cut off with the outage, so a run that held has all of it.
                let outage_ns = |row: &StudyRunRow| Some((*row.data.last()?)?.0);
                let values: Vec<f64> =
                    rows.iter().filter_map(outage_ns).map(|ns| ns as f64 / 1e6).collect();
                outage_ms = SummaryStatistics::of(&values);
            }
            _ => {}
        }
    }
    Ok(outage_ms)
}
