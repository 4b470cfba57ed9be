//! The parsed contents of a study file.

use std::ops::Range;

use super::column::Column;
use super::design::{Param, StudyDesign};
use seed::check::MetricUnit;
use seed::scenario::Compare;

/// A study, ready to be run.
#[derive(Clone, Debug)]
pub struct Study {
    /// The file name without its extension.
    pub name: String,
    /// A one-line title.
    pub title: String,
    /// The question that the study answers, and why it matters.
    pub about: String,
    /// The base scenario of all cells.
    pub scenario: String,
    /// The `file:line:column` of the `scenario` key.
    pub place: String,
    /// The default seeds of every cell.
    pub seeds: Range<u64>,
    /// Whether `update-results` runs the study by default. A slow study is only run when it is
    /// named; otherwise only its inputs are compared.
    pub blessed: bool,
    /// The scenario keys and values that are set in every cell.
    pub sets: Vec<(String, String)>,
    /// The `file:line:column` of the `set` key.
    pub sets_place: String,
    /// The parameters that vary between cells, in order.
    pub params: Vec<Param>,
    /// How the cells are enumerated.
    pub design: StudyDesign,
    /// The columns of the result table, in order.
    pub columns: Vec<Column>,
    /// Bounds that a cell must meet to be recommended.
    pub constraints: Vec<Constraint>,
    /// The indices of the columns that the Pareto front minimises. If empty, no front is computed.
    pub minimise: Vec<usize>,
    /// How the recommended cell is chosen.
    pub recommend: Option<RecommendationRule>,
    /// The bound of `[turns]`. The study reports which parameters decide whether it is met.
    pub turns: Option<Constraint>,
    /// The heat map to draw.
    pub map: Option<HeatMapSpec>,
}

/// A bound on a column's mean.
#[derive(Clone, Debug, PartialEq)]
pub struct Constraint {
    /// The constraint as written in the file.
    pub text: String,
    /// The index of the column.
    pub column: usize,
    /// The comparison between the mean and the bound.
    pub compare: Compare,
    /// The bound, in the unit that is printed: ms, bytes, and so on.
    pub bound: f64,
    /// The unit that the bound was written in: a time, a size, or `None` for a plain number.
    pub unit: Option<MetricUnit>,
}

/// How to choose the recommended cell among those that meet the constraints.
#[derive(Clone, Debug, PartialEq)]
pub struct RecommendationRule {
    /// The indices of the parameters to group cells by. One cell is recommended per group; if
    /// empty, all cells form one group.
    pub by: Vec<usize>,
    /// The index of the column whose mean is minimised.
    pub minimise: usize,
    /// The baseline cells to compare with, each as one value per parameter. `None` stands for the
    /// recommended cell's value.
    pub against: Vec<Vec<Option<String>>>,
    /// The index of the column that shows the cost of moving from a baseline to the recommended
    /// cell.
    pub price: Option<usize>,
    /// The index of the column that moving from a baseline to the recommended cell should reduce.
    pub gain: Option<usize>,
}

/// A heat map, with one panel for each combination of the parameters other than `x` and `y`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeatMapSpec {
    /// The index of the parameter on the horizontal axis.
    pub x: usize,
    /// The index of the parameter on the vertical axis, from top to bottom.
    pub y: usize,
    /// The indices of the columns that determine the colour. Each gets a separate map.
    pub columns: Vec<usize>,
    /// Whether the colour scale is logarithmic.
    pub log: bool,
}

impl Constraint {
    /// Returns whether `mean` meets the bound.
    pub fn holds(&self, mean: f64) -> bool {
        match self.compare {
            Compare::AtMost => mean <= self.bound,
            Compare::AtLeast => mean >= self.bound,
            Compare::Equal => mean == self.bound,
        }
    }
}

impl Study {
    /// Returns the index of the parameter with this name.
    pub(crate) fn param_index(&self, name: &str) -> Option<usize> {
        self.params.iter().position(|p| p.name == name)
    }

    /// Returns the parameter values of each cell. `fixed` pins parameters, given by index, to a
    /// single value.
    pub fn cells(&self, fixed: &[(usize, String)]) -> Vec<Vec<String>> {
        self.design.cells(&self.params, fixed)
    }

    /// Returns the scenario keys and values of a cell: first those common to all cells, then those
    /// of its parameters.
    pub fn cell_overrides(&self, cell: &[String]) -> Vec<(String, String)> {
        let cell_sets = self.params.iter().zip(cell);
        let cell_sets =
            cell_sets.flat_map(|(p, value)| p.keys.iter().map(|k| (k.clone(), value.clone())));
        self.sets.iter().cloned().chain(cell_sets).collect()
    }
}
