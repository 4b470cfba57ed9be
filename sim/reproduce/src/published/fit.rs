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

use kernel::claims::accept::scaled;
use kernel::claims::{Role, Row, Simulated};
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::profile::Constant;
use kernel::scenario::Scenario;
use kernel::session::{Session, known};
use kernel::sweep::batch::{Measured, Order, Runs};
use report::interrupt::Interrupt;

use super::score::ScoredRow;
use super::selection::Selection;
use crate::batch::run_batch;

/// The number of seeds per trial.
const SEEDS: u64 = 2;
/// The maximum number of rounds. Each round runs two trials per constant.
const ROUNDS_MAX: usize = 10;
/// The factor of the first step.
const STEP_FIRST: f64 = 1.4;
/// The search ends when the step factor falls below this value.
const STEP_LAST: f64 = 1.04;
/// The bounds of a constant, in percent of the profile's value.
const PERCENT: std::ops::RangeInclusive<u64> = 25..=400;

/// Fitted constants and the rows that they were fitted on.
pub(super) struct Fit {
    pub profile: String,
    pub scenario: String,
    pub constants: Vec<FittedConstant>,
    /// The constants as overrides of scenario keys.
    sets: Vec<(String, String)>,
    pub rows: BTreeSet<String>,
    pub trials: usize,
}

pub(super) struct FittedConstant {
    pub name: String,
    pub before: String,
    pub after: String,
}

/// The constants to fit, and the rows to fit them on.
struct Problem {
    scenario: Arc<Scenario>,
    constants: Vec<Constant>,
    /// Metrics with their published values.
    targets: Vec<(String, f64)>,
    rows: BTreeSet<String>,
}

/// Returns a row's metric and the midpoint of its published interval.
fn figure(row: &Row) -> Option<(&str, f64)> {
    let Simulated::Measure(name, printed) = &row.simulated else { return None };
    printed.interval().map(|(low, high)| (name.as_str(), (low + high) / 2.0))
}

impl Problem {
    fn new(selection: &Selection<'_>, on: &str) -> Result<Problem, Error> {
        let names: BTreeSet<&str> = selection.rows.iter().map(|(s, _)| s.name.as_str()).collect();
        known(on, names, "--fit-on: this report has no scenario")?;
        let (first, _) = selection
            .rows
            .iter()
            .find(|(s, _)| s.name == on)
            .expect("the name was validated above");
        let profile = &first.head.profile;
        let fitted = selection.rows.iter().filter(|(_, row)| row.role == Role::Fitted);
        let here = fitted.filter(|(s, _)| s.head.profile == *profile);
        let (named, measures): (BTreeSet<String>, BTreeSet<&str>) =
            here.filter_map(|(_, row)| Some((row.name(), figure(row)?.0))).unzip();
        if named.is_empty() {
            let text = format!(
                "--fit-on: profile {} has no constants that were fitted on this report",
                profile.0
            );
            return Err(Error::usage(text));
        }
        let names_one = |c: &&Constant| c.fitted_on.iter().any(|row| named.contains(row));
        let constants = first.profile.constants.iter().filter(names_one).cloned().collect();
        let rows = selection.rows.iter().filter(|(s, _)| s.name == on);
        let rows = rows.filter(|(_, row)| figure(row).is_some_and(|f| measures.contains(f.0)));
        let rows: Vec<&(Arc<Scenario>, Row)> = rows.collect();
        let Some((scenario, _)) = rows.first() else {
            let measures: Vec<&str> = measures.into_iter().collect();
            let text = format!("--fit-on: `{on}` has no claim about {}", measures.join(" or "));
            return Err(Error::usage(text));
        };
        // The published value, scaled down like the model.
        let modelled = |(s, row): &&(Arc<Scenario>, Row)| {
            let (name, value) = figure(row)?;
            let times = if row.sized { s.head.scale as f64 } else { 1.0 };
            Some((name.to_string(), value / times))
        };
        Ok(Problem {
            scenario: scenario.clone(),
            constants,
            targets: rows.iter().filter_map(modelled).collect(),
            rows: rows.iter().map(|(_, row)| row.name()).collect(),
        })
    }

    /// Returns the value of each constant at the given percentage of the profile's value.
    fn values(&self, percent: &[u64]) -> Vec<String> {
        let value = |(c, p): (&Constant, &u64)| {
            scaled(&c.value, *p).map_or_else(|| c.value.clone(), |(value, _)| value)
        };
        self.constants.iter().zip(percent).map(value).collect()
    }

    fn sets(&self, percent: &[u64]) -> Vec<(String, String)> {
        let keys = self.constants.iter().map(|c| format!("profile.{}.value", c.name));
        keys.zip(self.values(percent)).collect()
    }

    /// Returns the fit error: the sum of `ln(simulated / published)` squared over all targets.
    fn distance(&self, runs: &Runs) -> f64 {
        let one = |(name, wanted): &(String, f64)| match runs.measure(name, &(0..SEEDS)) {
            Measured::All(spread, _) if spread.p50 > 0.0 => (spread.p50 / wanted).ln().powi(2),
            _ => f64::INFINITY,
        };
        self.targets.iter().map(one).sum()
    }
}

/// Fits the report's constants on the named scenario. Returns `None` if interrupted.
pub(super) fn fit(
    selection: &Selection<'_>,
    on: &str,
    jobs: usize,
    interrupt: &Interrupt,
) -> Result<Option<Fit>, Error> {
    let problem = Problem::new(selection, on)?;
    let session = selection.session;
    let mut trials = 0;
    let mut tried = |points: &[Vec<u64>]| -> Result<Option<Vec<f64>>, Error> {
        let order = |point: &Vec<u64>| Order::new(session, on, problem.sets(point), 0..SEEDS);
        let orders: Vec<Order> = points.iter().map(order).collect::<Result<_, _>>()?;
        trials += points.len();
        let runs = run_batch(session, "fit", &orders, jobs, interrupt)?;
        Ok(runs.map(|all| all.iter().map(|runs| problem.distance(runs)).collect()))
    };
    let mut at = vec![100; problem.constants.len()];
    let Some(mut best) = tried(std::slice::from_ref(&at))?.map(|d| d[0]) else { return Ok(None) };
    let mut step = STEP_FIRST;
    for _ in 0..ROUNDS_MAX {
        let moved = |(i, factor): (usize, f64)| {
            let mut point = at.clone();
            point[i] = (point[i] as f64 * factor).round() as u64;
            (point != at && PERCENT.contains(&point[i])).then_some(point)
        };
        let both = (0..at.len()).flat_map(|i| [(i, step), (i, 1.0 / step)]);
        let points: Vec<Vec<u64>> = both.filter_map(moved).collect();
        let Some(distances) = tried(&points)? else { return Ok(None) };
        let nearest = distances.iter().zip(&points).min_by(|a, b| a.0.total_cmp(b.0));
        match nearest.filter(|(distance, _)| **distance < best) {
            Some((distance, point)) => {
                best = *distance;
                at = point.clone();
            }
            None => step = step.sqrt(),
        }
        if step < STEP_LAST {
            break;
        }
    }
    if !best.is_finite() {
        let names: Vec<&str> = problem.targets.iter().map(|(name, _)| name.as_str()).collect();
        let text = format!("--fit-on: not every run of `{on}` produced {}", names.join(" and "));
        return Err(Error::data(text));
    }
    let sets = problem.sets(&at);
    let values = problem.values(&at);
    let profile = problem.scenario.head.profile.0.clone();
    let constants = problem.constants.iter().zip(values);
    let constants = constants
        .map(|(c, after)| FittedConstant { name: c.name.clone(), before: c.value.clone(), after })
        .collect();
    let scenario = on.to_string();
    let rows = problem.rows;
    Ok(Some(Fit { profile, scenario, constants, sets, rows, trials }))
}

impl Fit {
    /// Sets the constants in all scenarios that use the profile.
    pub fn apply(&self, selection: &mut Selection<'_>) {
        for scenario in selection.all.iter().filter(|s| s.head.profile.0 == self.profile) {
            selection.sets.entry(scenario.name.clone()).or_default().extend(self.sets.clone());
        }
    }

    /// Marks the rows used for this fit as fitted. Each previously fitted row takes the old role of
    /// the row that replaces it.
    pub fn reassign_roles(&self, rows: &mut [ScoredRow]) {
        let measure = |row: &Row| figure(row).map(|figure| figure.0.to_string());
        let fitted = rows.iter().filter(|scored| self.rows.contains(&scored.row.name()));
        let roles: BTreeMap<Option<String>, Role> =
            fitted.map(|scored| (measure(&scored.row), scored.row.role)).collect();
        let alike = |r: &&mut ScoredRow| r.scenario.head.profile.0 == self.profile;
        for scored in rows.iter_mut().filter(alike) {
            if self.rows.contains(&scored.row.name()) {
                scored.row.role = Role::Fitted;
                scored.constants = self.constants.iter().map(|c| c.name.clone()).collect();
            } else if scored.row.role == Role::Fitted {
                let role = roles.get(&measure(&scored.row)).copied();
                scored.row.role = role.unwrap_or(Role::Predicted);
            }
        }
    }

    /// Writes the profile with these constants.
    pub fn write_profile(&self, session: &Session, path: &Path) -> Result<(), Error> {
        let (_, text) = session.library.profile_text(&self.profile)?;
        write_atomically(path, &self.rewritten(&text))
    }

    /// Returns a profile's text with `value` and `fitted_on` replaced for each fitted constant.
    fn rewritten(&self, text: &str) -> String {
        let mut out = String::new();
        let mut now = None;
        let mut skips = false;
        let rows: Vec<String> = self.rows.iter().map(|row| format!("\"{row}\"")).collect();
        for line in text.lines() {
            if let Some(section) = line.strip_prefix('[').and_then(|l| l.strip_suffix(']')) {
                now = self.constants.iter().find(|c| c.name == section).map(|c| &c.after);
            }
            let value = line.starts_with("value =");
            let fitted = line.starts_with("fitted_on =");
            match now {
                _ if skips => {}
                Some(now) if value => out.push_str(&format!("value = \"{now}\"\n")),
                Some(_) if fitted => {
                    out.push_str(&format!("fitted_on = [{}]\n", rows.join(", ")));
                }
                _ => out.push_str(&format!("{line}\n")),
            }
            skips = (skips || now.is_some() && fitted) && !line.ends_with(']');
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
            before: "3ms".to_string(),
            after: "4ms".to_string(),
        }];
        let profile = "p".to_string();
        let scenario = "s".to_string();
        let rows = BTreeSet::from(["000: B".to_string()]);
        let fitted = Fit { profile, scenario, constants, sets: Vec::new(), rows, trials: 3 };
        let text = "[cores]\nvalue = \"4\"\nfitted_on = []\n[cost.row.per_mb]\nvalue = \"3ms\"\n\
                    fitted_on = [\n    \"000: A\",\n]\n[clock]\nvalue = \"0\"\n";
        let expected = "[cores]\nvalue = \"4\"\nfitted_on = []\n[cost.row.per_mb]\nvalue = \"4ms\"\n\
                        fitted_on = [\"000: B\"]\n[clock]\nvalue = \"0\"\n";
        assert_eq!(fitted.rewritten(text), expected);
    }
}
