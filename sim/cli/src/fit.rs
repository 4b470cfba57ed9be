//! `reproduce REPORT --fit-on SCENARIO`: what the report's other scenarios would have been foretold,
//! had the constants been fitted on this one. The constants are those that the profile says were fitted
//! on rows of the report, and they are fitted on the rows of the named scenario that have the same
//! measures. Those rows count as fitted then, and the ones that the profile names as predicted.
//!
//! The search goes from the profile's values by factors, each constant alone, to the least sum of squared
//! logarithms of simulated over printed; when no step is better, steps become smaller. It is bounded: no
//! constant leaves a quarter to four times its value, and there are [`ROUNDS_MAX`] rounds. Models to
//! scale are run as they are for that, and judged at full scale.
//!
//! `--out` writes the profile. In `sim/profiles` it is one more machine, for `--set profile=NAME`; a
//! scenario that names it has to say which of its rows are fitted now. Left out: constants that depend on
//! each other so much that no single step helps.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use kernel::claims::accept::scaled;
use kernel::claims::{Role, Row, Simulated};
use kernel::profile::Constant;
use kernel::scenario::Scenario;

use crate::gather::{Measured, Order, Runs, gather};
use crate::reproduce::Bench;
use crate::scoreboard::Judged;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::session::{Session, known};
use report::interrupt::Interrupt;

/// Seeds of each trial.
const SEEDS: u64 = 2;
/// Rounds of trials, each with two for every constant.
const ROUNDS_MAX: usize = 10;
/// The factor of the first steps, and of the last.
const STEP_FIRST: f64 = 1.4;
const STEP_LAST: f64 = 1.04;
/// How far a constant may go, in percent.
const PERCENT: std::ops::RangeInclusive<u64> = 25..=400;

/// Constants and the rows that they were fitted on.
pub struct Fitted {
    profile: String,
    on: String,
    /// Name, value before, value now.
    constants: Vec<(String, String, String)>,
    /// As they are set.
    sets: Vec<(String, String)>,
    rows: BTreeSet<String>,
    trials: usize,
}

/// What is fitted on what.
struct Task {
    scenario: Arc<Scenario>,
    constants: Vec<Constant>,
    /// Measures and what the report prints of them.
    wanted: Vec<(String, f64)>,
    rows: BTreeSet<String>,
}

/// The measure of a row and the middle of what the report prints.
fn figure(row: &Row) -> Option<(&str, f64)> {
    let Simulated::Measure(name, printed) = &row.simulated else { return None };
    printed.interval().map(|(low, high)| (name.as_str(), (low + high) / 2.0))
}

impl Task {
    fn new(bench: &Bench<'_>, on: &str) -> Result<Task, Error> {
        let names: BTreeSet<&str> = bench.rows.iter().map(|(s, _)| s.name.as_str()).collect();
        known(on, names, "--fit-on: no scenario of this report")?;
        let (first, _) = bench.rows.iter().find(|(s, _)| s.name == on).expect("it is known");
        let profile = &first.head.profile;
        let fitted = bench.rows.iter().filter(|(_, row)| row.role == Role::Fitted);
        let here = fitted.filter(|(s, _)| s.head.profile == *profile);
        let (named, measures): (BTreeSet<String>, BTreeSet<&str>) =
            here.filter_map(|(_, row)| Some((row.name(), figure(row)?.0))).unzip();
        if named.is_empty() {
            let text = format!("--fit-on: no constant of {} was fitted on this report", profile.0);
            return Err(Error::usage(text));
        }
        let names_one = |c: &&Constant| c.fitted_on.iter().any(|row| named.contains(row));
        let constants = first.profile.constants.iter().filter(names_one).cloned().collect();
        let rows = bench.rows.iter().filter(|(s, _)| s.name == on);
        let rows = rows.filter(|(_, row)| figure(row).is_some_and(|f| measures.contains(f.0)));
        let rows: Vec<&(Arc<Scenario>, Row)> = rows.collect();
        let Some((scenario, _)) = rows.first() else {
            let measures: Vec<&str> = measures.into_iter().collect();
            let text = format!("--fit-on: `{on}` claims nothing about {}", measures.join(" or "));
            return Err(Error::usage(text));
        };
        // What a model to scale has of it.
        let modelled = |(s, row): &&(Arc<Scenario>, Row)| {
            let (name, value) = figure(row)?;
            let times = if row.sized { s.head.scale as f64 } else { 1.0 };
            Some((name.to_string(), value / times))
        };
        Ok(Task {
            scenario: scenario.clone(),
            constants,
            wanted: rows.iter().filter_map(modelled).collect(),
            rows: rows.iter().map(|(_, row)| row.name()).collect(),
        })
    }

    /// Values of all constants at so many percent of the profile's.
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

    /// How far runs are from the report.
    fn distance(&self, runs: &Runs) -> f64 {
        let one = |(name, wanted): &(String, f64)| match runs.measure(name, &(0..SEEDS)) {
            Measured::All(spread, _) if spread.p50 > 0.0 => (spread.p50 / wanted).ln().powi(2),
            _ => f64::INFINITY,
        };
        self.wanted.iter().map(one).sum()
    }
}

/// Fits the report's constants on one scenario; `None` if a signal came.
pub fn fit(
    bench: &Bench<'_>,
    on: &str,
    jobs: usize,
    interrupt: &Interrupt,
) -> Result<Option<Fitted>, Error> {
    let task = Task::new(bench, on)?;
    let session = bench.session;
    let mut trials = 0;
    let mut tried = |points: &[Vec<u64>]| -> Result<Option<Vec<f64>>, Error> {
        let order = |point: &Vec<u64>| Order::new(session, on, task.sets(point), 0..SEEDS);
        let orders: Vec<Order> = points.iter().map(order).collect::<Result<_, _>>()?;
        trials += points.len();
        let runs = gather(session, "fit", &orders, jobs, interrupt)?;
        Ok(runs.map(|all| all.iter().map(|runs| task.distance(runs)).collect()))
    };
    let mut at = vec![100; task.constants.len()];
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
            Some((distance, point)) => (best, at) = (*distance, point.clone()),
            None => step = step.sqrt(),
        }
        if step < STEP_LAST {
            break;
        }
    }
    if !best.is_finite() {
        let names: Vec<&str> = task.wanted.iter().map(|(name, _)| name.as_str()).collect();
        let text = format!("--fit-on: runs of `{on}` do not all come to {}", names.join(" and "));
        return Err(Error::data(text));
    }
    let sets = task.sets(&at);
    let values = task.values(&at);
    let profile = task.scenario.head.profile.0.clone();
    let constants = task.constants.iter().zip(values);
    let constants = constants.map(|(c, now)| (c.name.clone(), c.value.clone(), now)).collect();
    let on = on.to_string();
    let rows = task.rows;
    Ok(Some(Fitted { profile, on, constants, sets, rows, trials }))
}

impl Fitted {
    /// Sets the constants in all scenarios that have the profile.
    pub fn set(&self, bench: &mut Bench<'_>) {
        for scenario in bench.all.iter().filter(|s| s.head.profile.0 == self.profile) {
            bench.sets.entry(scenario.name.clone()).or_default().extend(self.sets.clone());
        }
    }

    /// Gives rows the roles that they have now: who was fitted is what the one is that took its place.
    pub fn mark(&self, rows: &mut [Judged]) {
        let measure = |row: &Row| figure(row).map(|figure| figure.0.to_string());
        let fitted = rows.iter().filter(|judged| self.rows.contains(&judged.row.name()));
        let roles: BTreeMap<Option<String>, Role> =
            fitted.map(|judged| (measure(&judged.row), judged.row.role)).collect();
        let alike = |j: &&mut Judged| j.scenario.head.profile.0 == self.profile;
        for judged in rows.iter_mut().filter(alike) {
            if self.rows.contains(&judged.row.name()) {
                judged.row.role = Role::Fitted;
                judged.constants = self.constants.iter().map(|c| c.0.clone()).collect();
            } else if judged.row.role == Role::Fitted {
                let role = roles.get(&measure(&judged.row)).copied();
                judged.row.role = role.unwrap_or(Role::Predicted);
            }
        }
    }

    /// What was fitted, for people.
    pub fn told(&self) -> String {
        let rows = self.rows.len();
        let trials = self.trials;
        let mut text = format!("fitted on {rows} rows of {} by {trials} trials:\n", self.on);
        for (name, before, now) in &self.constants {
            text.push_str(&format!("  {name} = {now}   # {before} in {}\n", self.profile));
        }
        text
    }

    /// Writes the profile with these constants.
    pub fn write(&self, session: &Session, path: &Path) -> Result<(), Error> {
        let (_, text) = session.library.profile_text(&self.profile)?;
        write_atomically(path, &self.rewritten(&text))
    }

    /// A profile's text with what was fitted in the place of what was there.
    fn rewritten(&self, text: &str) -> String {
        let mut out = String::new();
        let mut now = None;
        let mut skips = false;
        let rows: Vec<String> = self.rows.iter().map(|row| format!("\"{row}\"")).collect();
        for line in text.lines() {
            if let Some(section) = line.strip_prefix('[').and_then(|l| l.strip_suffix(']')) {
                now = self.constants.iter().find(|c| c.0 == section).map(|c| &c.2);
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
    fn a_profile_is_rewritten_where_it_was_fitted() {
        let constants = vec![("cost.row.per_mb".to_string(), "3ms".to_string(), "4ms".to_string())];
        let profile = "p".to_string();
        let on = "s".to_string();
        let rows = BTreeSet::from(["000: B".to_string()]);
        let fitted = Fitted { profile, on, constants, sets: Vec::new(), rows, trials: 3 };
        let text = "[cores]\nvalue = \"4\"\nfitted_on = []\n[cost.row.per_mb]\nvalue = \"3ms\"\n\
                    fitted_on = [\n    \"000: A\",\n]\n[clock]\nvalue = \"0\"\n";
        let expected = "[cores]\nvalue = \"4\"\nfitted_on = []\n[cost.row.per_mb]\nvalue = \"4ms\"\n\
                        fitted_on = [\"000: B\"]\n[clock]\nvalue = \"0\"\n";
        assert_eq!(fitted.rewritten(text), expected);
    }
}
