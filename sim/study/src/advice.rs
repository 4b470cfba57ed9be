//! Draws conclusions from a study's table: which cells meet the constraints, which are on the
//! Pareto front, and which one is recommended.
//!
//! A constraint bounds a mean. A cell is on the front if it meets the constraints, and no other
//! such cell has means that are at least as good in every `[pareto]` column and better in one. With
//! `by` in `[recommend]`, each group has its own front.
//!
//! The recommended cell has the lowest mean among those that meet the constraints; ties go to the
//! earlier cell. Cells that do not differ significantly from it are named too, so that noise does
//! not pick a winner. If there are none, the text gives the margin to the next best cell. The cost
//! (`price`) and benefit (`gain`) are relative to a baseline cell (`against`).
//!
//! All differences are paired by seed (`statistics`). The text states when a confidence interval
//! contains 0, and when the recommended cell's mean meets a bound but its interval does not. A
//! difference without an interval is reported only if it has the same sign in every seed.
//!
//! Not supported: correction for multiple comparisons. Each margin is that of a single comparison.

use std::collections::BTreeSet;

use report::text::format_significant;
use seed::check::MetricUnit;
use statistics::summary::{
    Estimate, INTERVAL_SEEDS_MIN, SummaryStatistics, paired_mean_difference, percent_reduction,
    unseen_percent_max,
};

use super::column::choose_display_unit;
use super::definition::{Constraint, RecommendationRule, Study};
use super::design::humanise_param_value;

/// The measurements of one cell of a study.
#[derive(Clone, Debug, Default)]
pub struct StudyCell {
    /// The cell's value for each parameter.
    pub params: Vec<String>,
    /// The measured values, indexed by column and then by seed. `None` if the seed lacks the
    /// metric.
    pub values: Vec<Vec<Option<f64>>>,
    /// The statistics of each column. `None` if no seed has the metric.
    pub summaries: Vec<Option<SummaryStatistics>>,
}

impl StudyCell {
    /// Creates a cell, and computes the statistics of each column.
    pub fn of(params: Vec<String>, values: Vec<Vec<Option<f64>>>) -> StudyCell {
        let summary = |v: &Vec<Option<f64>>| {
            SummaryStatistics::of(&v.iter().copied().flatten().collect::<Vec<_>>())
        };
        let summaries = values.iter().map(summary).collect();
        StudyCell { params, values, summaries }
    }

    /// The mean of a column.
    pub fn mean(&self, column: usize) -> Option<f64> {
        self.summaries[column].as_ref().map(|s| s.mean)
    }

    /// Returns (this cell's value, the other's value) for each seed that has the metric in both
    /// cells.
    fn paired_values(&self, other: &StudyCell, column: usize) -> Vec<(f64, f64)> {
        let both = self.values[column].iter().zip(&other.values[column]);
        both.filter_map(|(a, b)| Some(((*a)?, (*b)?))).collect()
    }
}

/// A study's table.
#[derive(Clone, Debug, Default)]
pub struct StudyTable {
    /// The cells, in the order of the study's design.
    pub cells: Vec<StudyCell>,
    /// The unit of each column. `None` if no run has the metric.
    pub units: Vec<Option<MetricUnit>>,
}

/// The recommendation for one group of cells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The (parameter, value) pairs that define the group.
    pub group: Vec<(String, String)>,
    /// The index of the recommended cell, or `None` if no cell meets the constraints.
    pub cell: Option<usize>,
    /// The cells that do not differ significantly from the recommended one.
    pub as_good: Vec<usize>,
    /// The recommendation as text for the user.
    pub text: String,
}

impl Advice {
    /// Whether `cell` is the recommended cell, or does not differ significantly from it.
    pub fn recommends(&self, cell: usize) -> bool {
        self.cell == Some(cell) || self.as_good.contains(&cell)
    }
}

/// Returns an error message for the first constraint whose bound does not have the unit that
/// `unit_of` gives for its column. Columns with an unknown unit are skipped.
pub(super) fn constraint_unit_error(
    study: &Study,
    unit_of: impl Fn(usize) -> Option<MetricUnit>,
) -> Option<String> {
    study.constraints.iter().find_map(|c| {
        let column = &study.columns[c.column];
        let unit = unit_of(c.column)?;
        let needs_unit =
            [MetricUnit::Time, MetricUnit::Bytes].contains(&unit) && column.per.is_none();
        let is_bare_zero = c.unit.is_none() && c.bound == 0.0;
        if c.unit == needs_unit.then_some(unit) || is_bare_zero {
            return None;
        }
        let expected = match unit {
            MetricUnit::Time if needs_unit => "a duration, such as 500ms",
            MetricUnit::Bytes if needs_unit => "a size, such as 10MB",
            _ => "a number without a unit",
        };
        Some(format!("constraint `{}`: the bound of {} must be {expected}", c.text, column.name))
    })
}

/// What a recommendation depends on besides the study's definition and its table.
#[derive(Default)]
pub(super) struct AdviceContext<'a> {
    /// For each cell, why it must not be recommended. Empty if all cells may be.
    pub exclusions: &'a [Option<String>],
    /// For each cell, the columns that are only lower bounds. Empty if no cell has any.
    pub lower_bounds: &'a [Vec<usize>],
    /// The failure that `recommend.prevents` names.
    pub failure: Option<&'a str>,
    /// The parameters that the text does not repeat.
    pub fixed_inputs: Vec<usize>,
}

impl AdviceContext<'_> {
    fn exclusion(&self, cell: usize) -> Option<&str> {
        self.exclusions.get(cell)?.as_deref()
    }

    fn is_lower_bound(&self, cell: usize, column: usize) -> bool {
        self.lower_bounds.get(cell).is_some_and(|columns| columns.contains(&column))
    }
}

impl StudyTable {
    /// The unit of a column, as it appears in JSON.
    pub fn unit(&self, study: &Study, column: usize) -> String {
        self.units[column].map_or(String::new(), |unit| study.columns[column].unit(unit))
    }

    /// Returns an error message for the first constraint whose bound has a different unit than its
    /// column.
    pub(crate) fn constraint_unit_error(&self, study: &Study) -> Option<String> {
        constraint_unit_error(study, |column| self.units[column])
    }

    /// Returns the constraints that a cell violates. A constraint on an unmeasured column is
    /// neither violated nor met.
    pub(crate) fn violated_constraints<'a>(
        &self,
        study: &'a Study,
        cell: usize,
    ) -> Vec<&'a Constraint> {
        let breaks = |c: &&Constraint| self.cells[cell].mean(c.column).is_some_and(|m| !c.holds(m));
        study.constraints.iter().filter(breaks).collect()
    }

    /// Whether a cell has measurements that meet every constraint.
    fn meets_constraints(&self, study: &Study, cell: usize) -> bool {
        study.constraints.iter().all(|bound| self.cell_meets_bound(bound, cell))
    }

    /// Returns, for each cell, whether it is on the Pareto front of its group.
    pub(super) fn pareto_front(&self, study: &Study, context: &AdviceContext<'_>) -> Vec<bool> {
        let by = study.recommend.as_ref().map_or(&[][..], |r| &r.by);
        let is_feasible = |i| context.exclusion(i).is_none() && self.meets_constraints(study, i);
        let feasible: Vec<bool> = (0..self.cells.len()).map(is_feasible).collect();
        let means: Vec<Option<Vec<f64>>> = self
            .cells
            .iter()
            .map(|c| study.minimise.iter().map(|m| c.mean(*m)).collect())
            .collect();
        let dominates = |a: usize, b: usize| {
            let (Some(x), Some(y)) = (&means[a], &means[b]) else { return false };
            let no_worse = x.iter().zip(y).all(|(x, y)| x <= y);
            feasible[a] && self.cells_share_params(a, b, by) && no_worse && x != y
        };
        let on_front = |b: usize| {
            let is_candidate = !study.minimise.is_empty() && feasible[b] && means[b].is_some();
            is_candidate && !(0..self.cells.len()).any(|a| dominates(a, b))
        };
        (0..self.cells.len()).map(on_front).collect()
    }

    fn cells_share_params(&self, a: usize, b: usize, by: &[usize]) -> bool {
        by.iter().all(|p| self.cells[a].params[*p] == self.cells[b].params[*p])
    }

    /// Returns the recommendation for each group of cells.
    pub(super) fn advice(&self, study: &Study, context: &AdviceContext<'_>) -> Vec<Advice> {
        let Some(recommend) = &study.recommend else { return Vec::new() };
        let mut out = Vec::new();
        for first in 0..self.cells.len() {
            let in_group = |i: &usize| self.cells_share_params(first, *i, &recommend.by);
            if (0..first).any(|i| in_group(&i)) {
                continue;
            }
            let group: Vec<usize> = (0..self.cells.len()).filter(in_group).collect();
            let name =
                |p: &usize| (study.params[*p].name.clone(), self.cells[first].params[*p].clone());
            let names = recommend.by.iter().map(name).collect();
            out.push(self.advise_on_cell_group(study, recommend, context, names, &group));
        }
        out
    }

    fn advise_on_cell_group(
        &self,
        study: &Study,
        recommend: &RecommendationRule,
        context: &AdviceContext<'_>,
        names: Vec<(String, String)>,
        group: &[usize],
    ) -> Advice {
        let column = recommend.minimise;
        let is_feasible =
            |i: &&usize| context.exclusion(**i).is_none() && self.meets_constraints(study, **i);
        let mut ranked: Vec<(f64, usize)> = group
            .iter()
            .filter(is_feasible)
            .filter_map(|i| Some((self.cells[*i].mean(column)?, *i)))
            .collect();
        ranked.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        let shown = recommend.by.iter().zip(&names).filter(|p| !context.fixed_inputs.contains(p.0));
        let prefix: String =
            shown.map(|(_, (n, v))| format!("{n} {}: ", humanise_param_value(v))).collect();
        let no_recommendation = |reason: String| Advice {
            group: names.clone(),
            cell: None,
            as_good: Vec::new(),
            text: format!("{prefix}{reason}."),
        };
        let Some((_, best)) = ranked.first().copied() else {
            return no_recommendation(
                self.explain_no_recommendation(study, context, column, group),
            );
        };
        if let Some(reason) = self.explain_absent_failure(study, recommend, context.failure, group)
        {
            return no_recommendation(reason);
        }
        let label = self.distinguishing_label(study, best, group, &recommend.by);
        let mut sentences = vec![format!("{prefix}{label}.")];
        if let Some(failure) = context.failure {
            let price = recommend.price.filter(|price| !context.is_lower_bound(best, *price));
            let rule = RecommendationRule { price, ..recommend.clone() };
            sentences.extend(self.describe_cost_and_residual_risk(study, &rule, failure, best));
        }
        let described = recommend.gain.filter(|_| context.failure.is_some());
        sentences.extend(self.marginal_constraint_notes(study, best, described));
        let others: Vec<usize> = ranked[1..].iter().map(|(_, cell)| *cell).collect();
        let is_tied = |i: &usize| self.may_be_equal(column, best, *i);
        let as_good: Vec<usize> = others.iter().copied().filter(is_tied).collect();
        if !as_good.is_empty() {
            sentences.push(self.describe_ties(study, recommend, (best, &as_good), group));
        } else if let Some(next) = others.first() {
            sentences.push(self.describe_runner_up_margin(study, recommend, (best, *next), group));
        }
        for row in &recommend.against {
            sentences.extend(self.describe_tradeoff(study, recommend, context, row, best));
        }
        Advice { group: names, cell: Some(best), as_good, text: sentences.join(" ") }
    }

    /// Estimates the mean of `to` minus the mean of `from` in a column, paired by seed.
    fn paired_difference(&self, column: usize, from: usize, to: usize) -> Option<Estimate> {
        paired_mean_difference(&self.cells[from].paired_values(&self.cells[to], column))
    }

    /// Whether the seeds fail to show that two cells differ in a column.
    fn may_be_equal(&self, column: usize, from: usize, to: usize) -> bool {
        let pairs = self.cells[from].paired_values(&self.cells[to], column);
        match paired_mean_difference(&pairs) {
            Some(gap) if gap.has_interval() => gap.may_be_zero(),
            _ => !pairs.iter().all(|(a, b)| a < b) && !pairs.iter().all(|(a, b)| a > b),
        }
    }

    /// Describes the cells that do not differ significantly from the best, each with its difference
    /// unless that is zero.
    fn describe_ties(
        &self,
        study: &Study,
        recommend: &RecommendationRule,
        (best, as_good): (usize, &[usize]),
        group: &[usize],
    ) -> String {
        let column = recommend.minimise;
        let one = |cell: &usize| {
            let label = self.distinguishing_label(study, *cell, group, &recommend.by);
            match self
                .paired_difference(column, best, *cell)
                .filter(|gap| gap.value != 0.0 || gap.has_interval())
            {
                Some(gap) => {
                    format!(
                        "{label} ({})",
                        self.format_estimate(study, column, gap, PlusSign::Shown)
                    )
                }
                None => label,
            }
        };
        let all: Vec<String> = as_good.iter().map(one).collect();
        let name = study.columns[column].prose_name();
        format!("There is no significant difference in {name} from {}.", all.join("; "))
    }

    /// Explains why no cell of a group is recommended.
    fn explain_no_recommendation(
        &self,
        study: &Study,
        context: &AdviceContext<'_>,
        column: usize,
        group: &[usize],
    ) -> String {
        let candidates = group.iter().filter(|i| self.violated_constraints(study, **i).is_empty());
        let exclusions: Option<BTreeSet<&str>> =
            candidates.map(|i| context.exclusion(*i)).collect();
        if let Some(reasons) = exclusions.filter(|reasons| !reasons.is_empty()) {
            return format!(
                "no recommendation, because every cell violates a constraint or is excluded: {}",
                Vec::from_iter(reasons).join("; ")
            );
        }
        let needed = [column].into_iter().chain(study.constraints.iter().map(|c| c.column));
        let mut absent = needed.filter(|c| group.iter().all(|i| self.cells[*i].mean(*c).is_none()));
        if let Some(absent) = absent.next() {
            return format!("no run measured {}", study.columns[absent].name);
        }
        if group.iter().any(|i| self.meets_constraints(study, *i)) {
            let name = &study.columns[column].name;
            return format!("no run measured {name} in the cells that meet the constraints");
        }
        "no cell meets the constraints".to_string()
    }

    /// Describes each constraint that a cell's mean meets, but that its confidence interval does not
    /// confirm. The text already says how many runs meet the constraints on `described_column`.
    fn marginal_constraint_notes(
        &self,
        study: &Study,
        cell: usize,
        described_column: Option<usize>,
    ) -> Vec<String> {
        let caveat = |c: &Constraint| {
            let s = self.cells[cell].summaries[c.column].as_ref()?;
            let mut values = self.cells[cell].values[c.column].iter().flatten();
            match s.interval() {
                Some([low, high]) if c.holds(low) && c.holds(high) => return None,
                None if values.all(|value| c.holds(*value)) => {
                    return (described_column != Some(c.column)).then(|| {
                        format!(
                            "0 of its {} runs violate {}: a rate below {:.0}% (95% confidence).",
                            s.seeds,
                            c.text,
                            unseen_percent_max(s.seeds)
                        )
                    });
                }
                _ => {}
            }
            let amount = self.format_estimate(study, c.column, s.estimate(), PlusSign::Omitted);
            let name = study.columns[c.column].prose_name();
            Some(format!(
                "There are too few seeds to confirm {}: the mean of {name} is {amount}.",
                c.text
            ))
        };
        study.constraints.iter().filter_map(caveat).collect()
    }

    /// Describes the margin between the best cell and the next best.
    fn describe_runner_up_margin(
        &self,
        study: &Study,
        recommend: &RecommendationRule,
        (best, next): (usize, usize),
        group: &[usize],
    ) -> String {
        let column = recommend.minimise;
        let label = self.distinguishing_label(study, next, group, &recommend.by);
        let name = study.columns[column].prose_name();
        let Some(gap) = self.paired_difference(column, best, next) else {
            return format!("It cannot be compared with {label}, because no seed measured both.");
        };
        let caveat = if gap.has_interval() {
            ""
        } else if gap.seeds < INTERVAL_SEEDS_MIN {
            " (too few seeds for a confidence interval)"
        } else {
            " in every seed"
        };
        let gap = self.format_estimate(study, column, gap, PlusSign::Shown);
        format!("The next best, {label}, differs in {name} by {gap}{caveat}.")
    }

    /// Describes the cost and benefit of moving from a baseline to the recommended cell. The
    /// baseline is the recommended cell with the values in `row` substituted.
    fn describe_tradeoff(
        &self,
        study: &Study,
        recommend: &RecommendationRule,
        context: &AdviceContext<'_>,
        row: &[Option<String>],
        best: usize,
    ) -> Option<String> {
        let to = &self.cells[best];
        // Skip a baseline whose values belong to another group.
        let in_other_group = |p: &usize| row[*p].as_ref().is_some_and(|v| *v != to.params[*p]);
        if recommend.by.iter().any(in_other_group) {
            return None;
        }
        let wanted: Vec<&String> =
            row.iter().zip(&to.params).map(|(want, own)| want.as_ref().unwrap_or(own)).collect();
        let from = self.cells.iter().position(|c| c.params.iter().eq(wanted.iter().copied()))?;
        // An excluded cell that shows no violation measured nothing to compare with.
        if context.exclusion(from).is_some() && self.violated_constraints(study, from).is_empty() {
            return None;
        }
        if from == best {
            return Some("This cell is also the baseline.".to_string());
        }
        let differ: Vec<usize> =
            (0..to.params.len()).filter(|p| self.cells[from].params[*p] != to.params[*p]).collect();
        let a = self.format_params(study, from, &differ);
        let b = match differ[..] {
            [one] => humanise_param_value(&to.params[one]),
            _ => self.format_params(study, best, &differ),
        };
        let mut parts = Vec::new();
        let unknown_change = |column: usize| {
            let name = study.columns[column].prose_name();
            (context.is_lower_bound(from, column) || context.is_lower_bound(best, column))
                .then(|| format!("has an unknown effect on {name}, which is only a lower bound"))
        };
        if let Some(price) = recommend.price {
            parts.extend(
                unknown_change(price).or_else(|| self.describe_cost(study, price, (from, best))),
            );
        }
        if let Some(gain) = recommend.gain {
            parts.extend(
                unknown_change(gain).or_else(|| self.describe_benefit(study, gain, (from, best))),
            );
        }
        let broken = self.violated_constraints(study, from);
        let broken: Vec<&str> = broken.iter().map(|c| c.text.as_str()).collect();
        let mut text = format!("Going from {a} to {b} {}", parts.join(" and "));
        if !broken.is_empty() {
            text += &format!("; {a} violates {}", broken.join(", "));
        }
        Some(text + ".")
    }

    fn describe_cost(
        &self,
        study: &Study,
        column: usize,
        (from, to): (usize, usize),
    ) -> Option<String> {
        let name = study.columns[column].prose_name();
        let gap = self.paired_difference(column, from, to)?;
        let change = self.format_estimate(study, column, gap, PlusSign::Shown);
        Some(if gap.value == 0.0 && !gap.has_interval() {
            format!("leaves {name} unchanged")
        } else if self.may_be_equal(column, from, to) {
            format!("does not change {name} significantly ({change})")
        } else if gap.value > 0.0 {
            format!("changes {name} by {change}")
        } else {
            let saving = self.format_estimate(study, column, gap.negated(), PlusSign::Omitted);
            format!("reduces {name} by {saving}")
        })
    }

    fn describe_benefit(
        &self,
        study: &Study,
        column: usize,
        (from, to): (usize, usize),
    ) -> Option<String> {
        let name = study.columns[column].prose_name();
        let pairs = self.cells[from].paired_values(&self.cells[to], column);
        let Some(reduction) = percent_reduction(&pairs) else {
            let gap = paired_mean_difference(&pairs)?;
            if pairs.iter().all(|p| *p == (0.0, 0.0)) {
                return Some(format!("leaves {name} at zero"));
            }
            let change = self.format_estimate(study, column, gap, PlusSign::Shown);
            return Some(format!("changes {name} by {change}"));
        };
        let percent = |e: Estimate| {
            let [value, low, high] = [e.value, e.low, e.high].map(format_rounded_percent);
            if e.has_interval() { format!("{value}% [{low}, {high}]") } else { format!("{value}%") }
        };
        Some(if self.may_be_equal(column, from, to) {
            format!("does not change {name} significantly ({})", percent(reduction))
        } else if reduction.value > 0.0 {
            format!("reduces {name} by {}", percent(reduction))
        } else {
            format!("increases {name} by {}", percent(reduction.negated()))
        })
    }

    pub(super) fn format_estimate(
        &self,
        study: &Study,
        column: usize,
        e: Estimate,
        sign: PlusSign,
    ) -> String {
        let greatest = [e.value, e.low, e.high]
            .into_iter()
            .filter(|v| v.is_finite())
            .map(f64::abs)
            .fold(0.0, f64::max);
        let (unit, scale) = choose_display_unit(&self.unit(study, column), greatest);
        let [value, low, high] = [e.value, e.low, e.high].map(|v| format_significant(v / scale));
        let plus = if sign == PlusSign::Shown && e.value > 0.0 { "+" } else { "" };
        let value = format!("{plus}{value} {unit}");
        if !e.has_interval() || (sign == PlusSign::Omitted && low == high) {
            return value.trim_end().to_string();
        }
        format!("{} [{low}, {high}]", value.trim_end())
    }

    /// Labels a cell with the values of the parameters that vary within its group.
    fn distinguishing_label(
        &self,
        study: &Study,
        cell: usize,
        group: &[usize],
        by: &[usize],
    ) -> String {
        let varies = |p: &usize| {
            let values = group.iter().map(|i| &self.cells[*i].params[*p]);
            !by.contains(p) && values.clone().any(|v| *v != self.cells[group[0]].params[*p])
        };
        let varying: Vec<usize> = (0..study.params.len()).filter(varies).collect();
        if varying.is_empty() {
            "the only cell".to_string()
        } else {
            self.format_params(study, cell, &varying)
        }
    }

    /// Formats the names and values of the given parameters of a cell.
    fn format_params(&self, study: &Study, cell: usize, params: &[usize]) -> String {
        let value = |p: &usize| humanise_param_value(&self.cells[cell].params[*p]);
        let named = |p: &usize| format!("{} {}", study.params[*p].name.replace('_', " "), value(p));
        params.iter().map(named).collect::<Vec<_>>().join(", ")
    }
}

/// Rounds a percentage to an integer, without a negative zero.
fn format_rounded_percent(percent: f64) -> String {
    let text = format!("{percent:.0}");
    if text == "-0" { "0".to_string() } else { text }
}

/// Whether a positive amount is printed with a plus sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlusSign {
    Shown,
    Omitted,
}
