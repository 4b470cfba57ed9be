//! Enumerates the cells of a study. A grid has every combination of the parameters' values, with
//! the first parameter varying slowest. A list has the cells that the file spells out.
//!
//! Fixing a parameter of a grid restricts it to one value, so fixing all of them leaves one cell.
//! Fixing any parameter of a list leaves only the first cell, with the fixed values substituted.
//!
//! Not supported: fractional factorial designs. Cells are cheap, and a grid that is too large can
//! be split into two studies.

/// The maximum number of cells in a study.
pub(crate) const CELLS_MAX: usize = 4_096;

/// A parameter that varies between the cells of a study.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Param {
    /// The name used in output and on the command line.
    pub name: String,
    /// The scenario keys that are set to the parameter's value.
    pub keys: Vec<String>,
    /// The parameter's values in a grid. Empty if the study lists its cells.
    pub values: Vec<String>,
    /// `file:line:column` of `keys`.
    pub place: String,
}

/// How the cells of a study are enumerated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StudyDesign {
    /// All combinations of the parameters' values.
    Grid,
    /// An explicit list of cells, each with a value for every parameter.
    List(Vec<Vec<String>>),
}

impl StudyDesign {
    /// Returns the number of cells when no parameter is fixed.
    pub fn count(&self, params: &[Param]) -> usize {
        match self {
            StudyDesign::Grid => params.iter().fold(1, |n, p| p.values.len().saturating_mul(n)),
            StudyDesign::List(cells) => cells.len(),
        }
    }

    /// Returns the parameter values of each cell. `fixed` pins parameters, given by index, to a
    /// single value.
    pub fn cells(&self, params: &[Param], fixed: &[(usize, String)]) -> Vec<Vec<String>> {
        // As with other settings, the last value given wins.
        let fixed_value =
            |param| fixed.iter().rev().find(|(at, _)| *at == param).map(|(_, v)| v.clone());
        let first_listed = match self {
            StudyDesign::List(cells) if fixed.is_empty() => return cells.clone(),
            StudyDesign::List(cells) => cells.first(),
            StudyDesign::Grid => None,
        };
        if let Some(first) = first_listed {
            let replaced = first.iter().enumerate();
            return vec![
                replaced
                    .map(|(i, listed_value)| fixed_value(i).unwrap_or(listed_value.clone()))
                    .collect(),
            ];
        }
        let mut cells = vec![Vec::new()];
        for (i, param) in params.iter().enumerate() {
            let values = fixed_value(i).map_or_else(|| param.values.clone(), |one| vec![one]);
            let extend_cell = |cell: &Vec<String>| {
                let longer =
                    values.iter().map(|v| [cell.as_slice(), std::slice::from_ref(v)].concat());
                longer.collect::<Vec<_>>()
            };
            cells = cells.iter().flat_map(extend_cell).collect();
        }
        cells
    }
}

/// Formats a parameter value for use in a sentence: `150ms..300ms` becomes `150-300 ms`.
pub(crate) fn humanise_param_value(value: &str) -> String {
    let split = |text: &str| {
        let end = text.find(|c: char| !(c.is_ascii_digit() || c == '.'));
        let (number, unit) = text.split_at(end.unwrap_or(text.len()));
        let is_quantity = !number.is_empty() && unit.chars().all(|c| c.is_ascii_alphabetic());
        is_quantity.then(|| (number.to_string(), unit.trim().to_string()))
    };
    let joined = |number: &str, unit: &str| format!("{number} {unit}").trim_end().to_string();
    let (low, high) = value.split_once("..").unwrap_or((value, ""));
    match (split(low), split(high)) {
        (Some((a, u)), Some((b, v))) if u == v => joined(&format!("{a}-{b}"), &u),
        (Some((a, u)), Some((b, v))) => format!("{} to {}", joined(&a, &u), joined(&b, &v)),
        (Some((a, u)), None) if high.is_empty() => joined(&a, &u),
        _ => value.to_string(),
    }
}
