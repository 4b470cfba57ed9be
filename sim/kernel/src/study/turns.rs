//! Finds the parameters that decide whether the bound in `[turns]` is met. It reports which
//! parameter values meet the bound. For a grid, it also reports the effect of changing each
//! parameter in turn from its first value to its last.
//!
//! A cell meets the bound if its mean does. As in a decision tree, the cells are split by the
//! parameter that leaves the least impurity; the earlier parameter wins a tie. Each group that is
//! still mixed is split once more.
//!
//! Not supported: interactions of more than two parameters. A group that is still mixed only
//! reports how many of its cells meet the bound.

use super::advice::Table;
use super::definition::{Constraint, Study};
use super::design::{Design, spoken};

/// The maximum depth of the decision tree.
const DEPTH: usize = 2;

/// The effect of changing one parameter while the others stay fixed.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The index of the parameter.
    pub param: usize,
    /// The parameter's value before and after the change.
    pub values: [String; 2],
    /// The column's mean before and after the change.
    pub means: [f64; 2],
}

impl Table {
    /// Returns a sentence that describes which parameter values meet `bound`. Cells without the
    /// metric are ignored.
    pub fn turns(&self, study: &Study, bound: &Constraint) -> String {
        let measured = |i: &usize| self.cells[*i].mean(bound.column).is_some();
        let cells: Vec<usize> = (0..self.cells.len()).filter(measured).collect();
        format!("Bound {}: {}.", bound.text, self.told_of(study, bound, &cells, DEPTH))
    }

    fn holds(&self, bound: &Constraint, cell: usize) -> bool {
        self.cells[cell].mean(bound.column).is_some_and(|mean| bound.holds(mean))
    }

    fn told_of(&self, study: &Study, bound: &Constraint, cells: &[usize], depth: usize) -> String {
        let kept = cells.iter().filter(|i| self.holds(bound, **i)).count();
        let all = cells.len();
        match (kept, all) {
            (_, 0) => return "no cell has a value for this metric".into(),
            (0, 1) => return "it is not met".into(),
            (1, 1) => return "it is met".into(),
            (0, _) => return format!("it is met in 0 of {all} cells"),
            (_, _) if kept == all => return format!("it is met in {all} of {all} cells"),
            _ => {}
        }
        let mixed = format!("it is met in {kept} of {all} cells");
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

    /// Returns the effect on `column` of changing each parameter of a grid, one after another, from
    /// its first value to its last. Returns nothing for a list of cells, which may lack the
    /// intermediate combinations.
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
