//! A study's Pareto front and heat maps.

use report::chart::heat::{HeatMap, HeatMapPanel, HeatMapTile, TileHighlight};
use report::chart::scatter::{PlotPoint, ScatterPlot};
use report::text::format_significant;

use super::conclusions::StudyReport;
use crate::HeatMapSpec;
use crate::advice::StudyCell;
use crate::design::humanise_param_value;

/// The file name of a heat map. `column` is `None` for a study's first map.
pub fn heat_map_file_name(name: &str, column: Option<&str>) -> String {
    column.map_or_else(|| format!("{name}.svg"), |column| format!("{name}.{column}.svg"))
}

impl StudyReport<'_> {
    /// Plots the cells by the first two columns that the study minimises.
    pub(super) fn build_pareto_plot(&self) -> Option<ScatterPlot> {
        let &[x, y, ..] = &self.study.minimise[..] else { return None };
        self.build_scatter_plot([x, y])
    }

    pub(super) fn build_scatter_plot(&self, columns: [usize; 2]) -> Option<ScatterPlot> {
        let scales = columns.map(|column| self.display_unit(column));
        let to_point = |(i, cell): (usize, &StudyCell)| {
            let [x, y] = [0, 1].map(|axis| {
                let s = cell.summaries[columns[axis]].as_ref()?;
                let [low, high] = s.interval().unwrap_or([s.mean; 2]);
                Some([s.mean, low, high].map(|n| n / scales[axis].1))
            });
            let labels = self.result.loaded_study.param_labels(&cell.params);
            let shown: Vec<&str> = self.table_params().iter().map(|p| &*labels[*p]).collect();
            let mut label = shown.join(" ");
            if columns.iter().any(|column| self.result.is_lower_bound(i, *column)) {
                label.push_str(" (lower bound)");
            }
            Some(PlotPoint { x_with_ci: x?, y_with_ci: y?, table_marks: self.cell_marks(i), label })
        };
        let points: Vec<PlotPoint> =
            self.table.cells.iter().enumerate().filter_map(to_point).collect();
        let name = |axis: usize| {
            let column = &self.study.columns[columns[axis]];
            format!("{} {}", column.name, scales[axis].0).trim_end().to_string()
        };
        (!points.is_empty()).then(|| ScatterPlot { axis_labels: [0, 1].map(name), points })
    }

    /// Renders the study's heat maps, as (column name, SVG). The name is `None` for the first map.
    pub fn render_heat_maps(&self) -> Vec<(Option<&str>, String)> {
        let Some(map) = &self.study.map else { return Vec::new() };
        let name =
            |at: usize, column: usize| (at > 0).then_some(self.study.columns[column].name.as_str());
        let one = |(at, column): (usize, &usize)| {
            (name(at, *column), self.build_heat_map(map, *column).render_svg())
        };
        map.columns.iter().enumerate().map(one).collect()
    }

    pub(super) fn build_heat_map(&self, map: &HeatMapSpec, column: usize) -> HeatMap {
        let (unit, scale) = self.display_unit(column);
        let mut panels: Vec<HeatMapPanel> = Vec::new();
        for (i, cell) in self.table.cells.iter().enumerate() {
            let rest = self.table_params().into_iter().filter(|p| ![map.x, map.y].contains(p));
            let title = rest.map(|p| {
                let name = self.study.params[p].name.replace('_', " ");
                format!("{name} {}", humanise_param_value(&cell.params[p]))
            });
            let title = title.collect::<Vec<_>>().join(", ");
            let x = humanise_param_value(&cell.params[map.x]);
            let y = humanise_param_value(&cell.params[map.y]);
            let summary = cell.summaries[column].as_ref();
            let best = self.recommendations.iter().any(|a| a.recommends(i));
            let is_acceptable =
                self.violated_constraints[i].is_empty() && self.result.exclusions[i].is_none();
            let tile = HeatMapTile {
                value_thousandths: summary.map(|s| (s.mean / scale * 1_000.0).round() as i64),
                value_label: summary.map_or("-".to_string(), |s| {
                    format!(
                        "{}{}",
                        self.bound_prefix(i, column),
                        format_significant(s.mean / scale)
                    )
                }),
                note: summary.and_then(|s| s.interval()).map_or(String::new(), |bounds| {
                    let [low, high] = bounds.map(|bound| format_significant(bound / scale));
                    format!("[{low}, {high}]")
                }),
                highlight: match (best, is_acceptable) {
                    (true, _) => TileHighlight::Best,
                    (_, false) => TileHighlight::ViolatesConstraint,
                    _ => TileHighlight::None,
                },
            };
            let panel_index = panels.iter().position(|p| p.title == title).unwrap_or_else(|| {
                panels.push(HeatMapPanel::new(title));
                panels.len() - 1
            });
            panels[panel_index].add_tile(x, y, tile);
        }
        let name = |param: usize| self.study.params[param].name.replace('_', " ");
        let metric = self.study.columns[column].prose_name();
        HeatMap {
            title: format!("{}{}", self.study.title, self.format_user_overrides("   ")),
            metric_label: format!("{metric} {unit}").trim_end().to_string(),
            x_label: name(map.x),
            y_label: name(map.y),
            is_log_scale: map.log,
            panels,
        }
    }
}
