//! On what it turns whether a bound is kept. `[turns]` names a bound; this says with which value of which
//! parameter it is kept and with which it is not, and, of a grid, what each parameter changes when one
//! after the other goes from its first value to its last.
//!
//! Cells are parted by the parameter that tells best those that keep the bound from those that do not (the
//! least impurity, as decision trees have it), the earlier of equals; and each part that is still mixed once
//! more. A cell keeps the bound if its mean does. Left out: more than two parameters that act
//! together; then the last part says in how many of its cells it holds.

use super::advice::Table;
use super::definition::{Constraint, Study};
use super::design::{Design, spoken};

/// So many parameters are named one below the other.
const DEPTH: usize = 2;

/// A step from one value of a parameter to another, all others left as they are.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The parameter.
    pub param: usize,
    /// Its values before and after.
    pub values: [String; 2],
    /// Means of the column before and after.
    pub means: [f64; 2],
}

impl Table {
    /// With which values a bound is kept, as a sentence. Cells without the measure count for neither side.
    pub fn turns(&self, study: &Study, bound: &Constraint) -> String {
        let measured = |i: &usize| self.cells[*i].mean(bound.column).is_some();
        let cells: Vec<usize> = (0..self.cells.len()).filter(measured).collect();
        format!("{} holds {}.", bound.text, self.told_of(study, bound, &cells, DEPTH))
    }

    fn holds(&self, bound: &Constraint, cell: usize) -> bool {
        self.cells[cell].mean(bound.column).is_some_and(|mean| bound.holds(mean))
    }

    fn told_of(&self, study: &Study, bound: &Constraint, cells: &[usize], depth: usize) -> String {
        let kept = cells.iter().filter(|i| self.holds(bound, **i)).count();
        let all = cells.len();
        match (kept, all) {
            (_, 0) => return "in no cell that was measured".into(),
            (0, 1) => return "not there".into(),
            (1, 1) => return "there".into(),
            (0, _) => return format!("in none of {all} cells"),
            (_, _) if kept == all => return format!("in all {all} cells"),
            _ => {}
        }
        let mixed = format!("in {kept} of {all} cells");
        if depth == 0 {
            return mixed;
        }
        let parts = |param: usize| {
            let mut parts: Vec<(&str, Vec<usize>)> = Vec::new();
            for cell in cells {
                let value = self.cells[*cell].params[param].as_str();
                match parts.iter_mut().find(|(known, _)| *known == value) {
                    Some((_, part)) => part.push(*cell),
                    None => parts.push((value, vec![*cell])),
                }
            }
            parts
        };
        let impurity = |part: &[usize]| {
            let kept = part.iter().filter(|i| self.holds(bound, **i)).count();
            (kept * (part.len() - kept)) as f64 / part.len() as f64
        };
        let left =
            |param: &usize| parts(*param).iter().map(|(_, part)| impurity(part)).sum::<f64>();
        let best = (0..study.params.len()).min_by(|a, b| left(a).total_cmp(&left(b)));
        let Some(best) = best.filter(|best| left(best) < impurity(cells)) else { return mixed };
        let name = study.params[best].name.replace('_', " ");
        let told = |(value, part): (&str, Vec<usize>)| {
            let rest = self.told_of(study, bound, &part, depth - 1);
            format!("with {name} {} {rest}", spoken(value))
        };
        let separator = if depth == DEPTH { "; " } else { ", " };
        let told: Vec<String> = parts(best).into_iter().map(told).collect();
        match depth {
            DEPTH => told.join(separator),
            _ => format!("{mixed} ({})", told.join(separator)),
        }
    }

    /// What each parameter of a grid changes, one after the other from its first value to its last.
    /// Nothing of a list, whose cells need not lie on such a way.
    pub fn ladder(&self, study: &Study, column: usize) -> Vec<Step> {
        if study.design != Design::Grid {
            return Vec::new();
        }
        let ends = |p: &super::design::Param| [p.values.first().cloned(), p.values.last().cloned()];
        let mean = |values: &[String]| {
            self.cells.iter().find(|cell| cell.params == values).and_then(|cell| cell.mean(column))
        };
        let mut at: Vec<String> = study.params.iter().filter_map(|p| ends(p)[0].clone()).collect();
        let mut steps = Vec::new();
        for (param, known) in study.params.iter().enumerate() {
            let [Some(first), Some(last)] = ends(known) else { continue };
            let before = mean(&at);
            at[param] = last.clone();
            if let (Some(before), Some(after)) = (before, mean(&at)) {
                steps.push(Step { param, values: [first, last], means: [before, after] });
            }
        }
        steps
    }
}
