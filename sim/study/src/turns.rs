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

use super::advice::StudyTable;
use super::definition::{Constraint, Study};
use super::design::{StudyDesign, humanise_param_value};

/// The maximum depth of the decision tree.
const DECISION_TREE_DEPTH_MAX: usize = 2;

/// The effect of changing one parameter while the others stay fixed.
#[derive(Clone, Debug, PartialEq)]
pub struct ParamEffect {
    /// The index of the parameter.
    pub param: usize,
    /// The parameter's value before and after the change.
    pub values: [String; 2],
    /// The column's mean before and after the change.
    pub means: [f64; 2],
}

impl StudyTable {
    /// Returns a sentence that describes which parameter values meet `bound`. Cells without the
    /// metric are ignored.
    pub(crate) fn describe_where_bound_holds(&self, study: &Study, bound: &Constraint) -> String {
        let measured = |i: &usize| self.cells[*i].mean(bound.column).is_some();
        let cells: Vec<usize> = (0..self.cells.len()).filter(measured).collect();
        format!(
            "Bound {}: {}.",
            bound.text,
            self.describe_decision_tree(study, bound, &cells, DECISION_TREE_DEPTH_MAX)
        )
    }

    pub(super) fn cell_meets_bound(&self, bound: &Constraint, cell: usize) -> bool {
        self.cells[cell].mean(bound.column).is_some_and(|mean| bound.holds(mean))
    }

    fn describe_decision_tree(
        &self,
        study: &Study,
        bound: &Constraint,
        cells: &[usize],
        depth: usize,
    ) -> String {
        let met = cells.iter().filter(|i| self.cell_meets_bound(bound, **i)).count();
        let total = cells.len();
        match (met, total) {
            (_, 0) => return "no cell has a value for this metric".into(),
            (0, 1) => return "it is not met".into(),
            (1, 1) => return "it is met".into(),
            _ => {}
        }
        let summary = format!("it is met in {met} of {total} cells");
        if met == 0 || met == total || depth == 0 {
            return summary;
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
            let met = part.iter().filter(|i| self.cell_meets_bound(bound, **i)).count();
            (met * (part.len() - met)) as f64 / part.len() as f64
        };
        let impurity_after_split =
            |param: &usize| parts(*param).iter().map(|(_, part)| impurity(part)).sum::<f64>();
        let best = (0..study.params.len())
            .min_by(|a, b| impurity_after_split(a).total_cmp(&impurity_after_split(b)));
        let Some(best) = best.filter(|best| impurity_after_split(best) < impurity(cells)) else {
            return summary;
        };
        let name = study.params[best].name.replace('_', " ");
        let descriptions = |(value, part): (&str, Vec<usize>)| {
            let rest = self.describe_decision_tree(study, bound, &part, depth - 1);
            format!("with {name} {} {rest}", humanise_param_value(value))
        };
        let descriptions: Vec<String> = parts(best).into_iter().map(descriptions).collect();
        match depth {
            DECISION_TREE_DEPTH_MAX => descriptions.join("; "),
            _ => format!("{summary} ({})", descriptions.join(", ")),
        }
    }

    /// Returns the effect on `column` of changing each parameter of a grid, one after another, from
    /// its first value to its last. Returns nothing for a list of cells, which may lack the
    /// intermediate combinations.
    pub(crate) fn cumulative_param_effects(
        &self,
        study: &Study,
        column: usize,
    ) -> Vec<ParamEffect> {
        if study.design != StudyDesign::Grid {
            return Vec::new();
        }
        let ends = |p: &super::design::Param| [p.values.first().cloned(), p.values.last().cloned()];
        let mean = |values: &[String]| {
            self.cells.iter().find(|cell| cell.params == values).and_then(|cell| cell.mean(column))
        };
        let mut current: Vec<String> =
            study.params.iter().filter_map(|p| ends(p)[0].clone()).collect();
        let mut steps = Vec::new();
        for (param, definition) in study.params.iter().enumerate() {
            let [Some(first), Some(last)] = ends(definition) else { continue };
            let before = mean(&current);
            current[param] = last.clone();
            if let (Some(before), Some(after)) = (before, mean(&current)) {
                steps.push(ParamEffect { param, values: [first, last], means: [before, after] });
            }
        }
        steps
    }
}
