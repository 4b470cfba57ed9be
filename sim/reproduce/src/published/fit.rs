//! Fits a report's constants on one scenario, to see how well they then predict the other
//! scenarios.
//!
//! The constants are those that the profile marks as fitted on rows of the report. They are
//! refitted on the chosen scenario's rows for the same metrics. Those rows then count as fitted,
//! and the rows that the profile originally named count as predicted.
//!
//! The search is a coordinate descent that starts from the profile's values. Its steps are
//! multiplicative, and shrink when no step improves the fit. Scaled-down scenarios run at their
//! reduced size.
//!
//! Not supported: constants that are so strongly coupled that changing one at a time cannot improve
//! the fit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use hardware::profile::Constant;
use interrupt::InterruptHandler;
use runner::claims::accept::scale_constant;
use runner::claims::{ClaimRole, ClaimRow, SimulatedQuantity};
use runner::error::Error;
use runner::files::write_atomically;
use runner::session::{Session, require_known_name};
use seed::scenario::Scenario;
use sweep::batch::{MetricValues, ScenarioRuns, ScenarioSeeds};

use super::score::ScoredRow;
use super::selection::ClaimSelection;
use crate::batch::run_scenario_batch;

/// The number of seeds per trial.
const SEEDS_PER_TRIAL: u64 = 2;
/// The maximum number of rounds. Each round runs two trials per constant.
const FIT_ROUNDS_MAX: usize = 10;
/// The factor of the first step.
const INITIAL_STEP_FACTOR: f64 = 1.4;
/// The search ends when the step factor falls below this value.
const STEP_FACTOR_MIN: f64 = 1.04;
/// The bounds of a constant, in percent of the profile's value.
const CONSTANT_PERCENT_BOUNDS: std::ops::RangeInclusive<u64> = 25..=400;

/// Fitted constants and the rows that they were fitted on.
pub(super) struct ProfileFit {
    pub profile_name: String,
    pub scenario_name: String,
    pub constants: Vec<FittedConstant>,
    pub fitted_row_names: BTreeSet<String>,
    pub trial_count: usize,
}

pub(super) struct FittedConstant {
    pub name: String,
    pub original_value: String,
    pub fitted_value: String,
}

impl FittedConstant {
    /// The fitted value, as an override of a scenario key.
    fn setting_override(&self) -> (String, String) {
        (format!("profile.{}.value", self.name), self.fitted_value.clone())
    }
}

/// The constants to fit, and the rows to fit them on.
struct FitProblem {
    scenario: Arc<Scenario>,
    constants: Vec<Constant>,
    /// Metrics with their published values.
    target_metrics: Vec<(String, f64)>,
    fitted_row_names: BTreeSet<String>,
}

/// Returns a row's metric and the midpoint of its published interval.
fn metric_and_midpoint(row: &ClaimRow) -> Option<(&str, f64)> {
    let SimulatedQuantity::Measure(name, printed) = &row.simulated else { return None };
    printed.interval().map(|(low, high)| (name.as_str(), (low + high) / 2.0))
}

impl FitProblem {
    fn new(selection: &ClaimSelection<'_>, scenario_name: &str) -> Result<FitProblem, Error> {
        let names: BTreeSet<&str> = selection.rows.iter().map(|(s, _)| s.name.as_str()).collect();
        require_known_name(scenario_name, names, "--fit-on: this report has no scenario")?;
        let (first, _) = selection
            .rows
            .iter()
            .find(|(s, _)| s.name == scenario_name)
            .expect("the name was validated above");
        let profile = &first.head.profile;
        let fitted = selection.rows.iter().filter(|(_, row)| row.role == ClaimRole::Fitted);
        let same_profile = fitted.filter(|(s, _)| s.head.profile == *profile);
        let (fitted_rows, metrics): (BTreeSet<String>, BTreeSet<&str>) = same_profile
            .filter_map(|(_, row)| Some((row.name(), metric_and_midpoint(row)?.0)))
            .unzip();
        if fitted_rows.is_empty() {
            let text = format!(
                "--fit-on: profile {} has no constants that were fitted on this report",
                profile.0
            );
            return Err(Error::usage(text));
        }
        let is_fitted = |c: &&Constant| c.fitted_on.iter().any(|row| fitted_rows.contains(row));
        let constants = first.profile.constants.iter().filter(is_fitted).cloned().collect();
        let rows = selection.rows.iter().filter(|(s, _)| s.name == scenario_name);
        let rows =
            rows.filter(|(_, row)| metric_and_midpoint(row).is_some_and(|f| metrics.contains(f.0)));
        let rows: Vec<&(Arc<Scenario>, ClaimRow)> = rows.collect();
        let Some((scenario, _)) = rows.first() else {
            let metrics: Vec<&str> = metrics.into_iter().collect();
            let text =
                format!("--fit-on: `{scenario_name}` has no claim about {}", metrics.join(" or "));
            return Err(Error::usage(text));
        };
        // The published value, scaled down like the model.
        let modelled = |(s, row): &&(Arc<Scenario>, ClaimRow)| {
            let (name, value) = metric_and_midpoint(row)?;
            let scale = if row.sized { s.head.scale as f64 } else { 1.0 };
            Some((name.to_string(), value / scale))
        };
        Ok(FitProblem {
            scenario: scenario.clone(),
            constants,
            target_metrics: rows.iter().filter_map(modelled).collect(),
            fitted_row_names: rows.iter().map(|(_, row)| row.name()).collect(),
        })
    }

    /// Returns each constant at the given percentage of the profile's value.
    fn scaled_constants(&self, percent: &[u64]) -> Vec<FittedConstant> {
        let scale = |(c, p): (&Constant, &u64)| FittedConstant {
            name: c.name.clone(),
            original_value: c.value.clone(),
            fitted_value: scale_constant(&c.value, *p)
                .map_or_else(|| c.value.clone(), |(value, _)| value),
        };
        self.constants.iter().zip(percent).map(scale).collect()
    }

    /// Returns the fit error: the sum of `ln(simulated / published)` squared over all targets.
    fn squared_log_error(&self, runs: &ScenarioRuns) -> f64 {
        let error = |(name, published): &(String, f64)| match runs
            .metric_values(name, &(0..SEEDS_PER_TRIAL))
        {
            MetricValues::Complete(spread, _) if spread.p50 > 0.0 => {
                (spread.p50 / published).ln().powi(2)
            }
            _ => f64::INFINITY,
        };
        self.target_metrics.iter().map(error).sum()
    }
}

/// Fits the report's constants on the named scenario. Returns `None` if interrupted.
pub(super) fn fit_constants(
    selection: &ClaimSelection<'_>,
    scenario_name: &str,
    jobs: usize,
    interrupt: &InterruptHandler,
) -> Result<Option<ProfileFit>, Error> {
    let problem = FitProblem::new(selection, scenario_name)?;
    let session = selection.session;
    let mut trial_count = 0;
    let mut evaluate = |points: &[Vec<u64>]| -> Result<Option<Vec<f64>>, Error> {
        let order = |point: &Vec<u64>| {
            let constants = problem.scaled_constants(point);
            let sets = constants.iter().map(FittedConstant::setting_override).collect();
            ScenarioSeeds::new(session, scenario_name, sets, 0..SEEDS_PER_TRIAL)
        };
        let orders: Vec<ScenarioSeeds> = points.iter().map(order).collect::<Result<_, _>>()?;
        trial_count += points.len();
        let runs = run_scenario_batch(session, "fit", &orders, jobs, interrupt)?;
        Ok(runs.map(|all| all.iter().map(|runs| problem.squared_log_error(runs)).collect()))
    };
    let mut current = vec![100; problem.constants.len()];
    let Some(mut best) = evaluate(std::slice::from_ref(&current))?.map(|d| d[0]) else {
        return Ok(None);
    };
    let mut step = INITIAL_STEP_FACTOR;
    for _ in 0..FIT_ROUNDS_MAX {
        let neighbour = |(i, factor): (usize, f64)| {
            let mut point = current.clone();
            point[i] = (point[i] as f64 * factor).round() as u64;
            (point != current && CONSTANT_PERCENT_BOUNDS.contains(&point[i])).then_some(point)
        };
        let moves = (0..current.len()).flat_map(|i| [(i, step), (i, 1.0 / step)]);
        let points: Vec<Vec<u64>> = moves.filter_map(neighbour).collect();
        let Some(distances) = evaluate(&points)? else { return Ok(None) };
        let nearest = distances.iter().zip(&points).min_by(|a, b| a.0.total_cmp(b.0));
        match nearest.filter(|(distance, _)| **distance < best) {
            Some((distance, point)) => {
                best = *distance;
                current = point.clone();
            }
            None => step = step.sqrt(),
        }
        if step < STEP_FACTOR_MIN {
            break;
        }
    }
    if !best.is_finite() {
        let names: Vec<&str> =
            problem.target_metrics.iter().map(|(name, _)| name.as_str()).collect();
        let text = format!(
            "--fit-on: not every run of `{scenario_name}` produced {}",
            names.join(" and ")
        );
        return Err(Error::invalid_data(text));
    }
    Ok(Some(ProfileFit {
        profile_name: problem.scenario.head.profile.0.clone(),
        scenario_name: scenario_name.to_string(),
        constants: problem.scaled_constants(&current),
        fitted_row_names: problem.fitted_row_names,
        trial_count,
    }))
}

impl ProfileFit {
    /// Sets the constants in all scenarios that use the profile.
    pub fn apply(&self, selection: &mut ClaimSelection<'_>) {
        for scenario in
            selection.all_scenarios.iter().filter(|s| s.head.profile.0 == self.profile_name)
        {
            selection
                .setting_overrides
                .entry(scenario.name.clone())
                .or_default()
                .extend(self.constants.iter().map(FittedConstant::setting_override));
        }
    }

    /// Marks the rows used for this fit as fitted. Each previously fitted row takes the old role of
    /// the row that replaces it.
    pub(crate) fn reassign_row_roles(&self, rows: &mut [ScoredRow]) {
        let metric = |row: &ClaimRow| metric_and_midpoint(row).map(|figure| figure.0.to_string());
        let fitted =
            rows.iter().filter(|scored| self.fitted_row_names.contains(&scored.row.name()));
        let roles: BTreeMap<Option<String>, ClaimRole> =
            fitted.map(|scored| (metric(&scored.row), scored.row.role)).collect();
        let same_profile = |r: &&mut ScoredRow| r.scenario.head.profile.0 == self.profile_name;
        for scored in rows.iter_mut().filter(same_profile) {
            if self.fitted_row_names.contains(&scored.row.name()) {
                scored.row.role = ClaimRole::Fitted;
                scored.profile_constants = self.constants.iter().map(|c| c.name.clone()).collect();
            } else if scored.row.role == ClaimRole::Fitted {
                let role = roles.get(&metric(&scored.row)).copied();
                scored.row.role = role.unwrap_or(ClaimRole::Predicted);
            }
        }
    }

    /// Writes the profile with these constants.
    pub fn write_profile(&self, session: &Session, path: &Path) -> Result<(), Error> {
        let (_, text) = session.library.profile_text(&self.profile_name)?;
        write_atomically(path, &self.rewrite_profile_text(&text))
    }

    /// Returns a profile's text with `value` and `fitted_on` replaced for each fitted constant.
    /// Its `fitted_range` is removed, because that describes the earlier fit.
    fn rewrite_profile_text(&self, text: &str) -> String {
        let mut out = String::new();
        let mut new_value = None;
        let mut skipping = false;
        let rows: Vec<String> =
            self.fitted_row_names.iter().map(|row| format!("\"{row}\"")).collect();
        for line in text.lines() {
            if let Some(section) = line.strip_prefix('[').and_then(|l| l.strip_suffix(']')) {
                new_value =
                    self.constants.iter().find(|c| c.name == section).map(|c| &c.fitted_value);
            }
            let value = line.starts_with("value =");
            let fitted = line.starts_with("fitted_on =");
            match new_value {
                _ if skipping => {}
                Some(new_value) if value => out.push_str(&format!("value = \"{new_value}\"\n")),
                Some(_) if fitted => {
                    out.push_str(&format!("fitted_on = [{}]\n", rows.join(", ")));
                }
                Some(_) if line.starts_with("fitted_range =") => {}
                _ => out.push_str(&format!("{line}\n")),
            }
            skipping = (skipping || new_value.is_some() && fitted) && !line.ends_with(']');
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrite_changes_only_the_fitted_constants() {
        let constants = vec![FittedConstant {
            name: "cost.row.per_mb".to_string(),
            original_value: "3ms".to_string(),
            fitted_value: "4ms".to_string(),
        }];
        let profile_name = "p".to_string();
        let scenario_name = "s".to_string();
        let fitted_row_names = BTreeSet::from(["000: B".to_string()]);
        let fitted =
            ProfileFit { profile_name, scenario_name, constants, fitted_row_names, trial_count: 3 };
        let text = "[cores]\nvalue = \"4\"\nfitted_on = []\n[cost.row.per_mb]\nvalue = \"3ms\"\n\
                    fitted_on = [\n    \"000: A\",\n]\nfitted_range = \"1MB\"\n\
                    [clock]\nvalue = \"0\"\n";
        let expected = "[cores]\nvalue = \"4\"\nfitted_on = []\n[cost.row.per_mb]\nvalue = \"4ms\"\n\
                        fitted_on = [\"000: B\"]\n[clock]\nvalue = \"0\"\n";
        assert_eq!(fitted.rewrite_profile_text(text), expected);
    }
}
