//! A study's Pareto front and heat maps.

use kernel::study::Map;
use kernel::study::advice::Cell;
use kernel::study::column::figure;
use kernel::study::design::humanise_value;
use kernel::study::statistics::INTERVAL_SEEDS;

use super::conclusions::StudyReport;
use crate::chart::heat::{HeatMap, Mark, Panel, Tile};
use crate::chart::scatter::{PlotPoint, ScatterPlot};

/// The file name of a heat map. `column` is `None` for a study's first map.
pub fn map_file(name: &str, column: Option<&str>) -> String {
    column.map_or_else(|| format!("{name}.svg"), |column| format!("{name}.{column}.svg"))
}

impl StudyReport<'_> {
    /// Plots the cells by the first two columns that the study minimises.
    pub(super) fn pareto_plot(&self) -> Option<ScatterPlot> {
        let &[x, y, ..] = &self.study.minimise[..] else { return None };
        self.plot_columns([x, y])
    }

    pub(super) fn plot_columns(&self, columns: [usize; 2]) -> Option<ScatterPlot> {
        let scales = columns.map(|column| self.scale(column));
        let spot = |(i, cell): (usize, &Cell)| {
            let [x, y] = [0, 1].map(|axis| {
                let s = cell.summaries[columns[axis]].as_ref()?;
                Some([s.mean, s.ci[0], s.ci[1]].map(|n| n / scales[axis].1))
            });
            let name = self.result.loaded.labels(&cell.params).join(" ");
            Some(PlotPoint { x: x?, y: y?, marks: self.marks(i), name })
        };
        let spots: Vec<PlotPoint> = self.table.cells.iter().enumerate().filter_map(spot).collect();
        let name = |axis: usize| {
            let column = &self.study.columns[columns[axis]];
            format!("{} {}", column.name, scales[axis].0).trim_end().to_string()
        };
        (!spots.is_empty()).then(|| ScatterPlot { axis_labels: [0, 1].map(name), points: spots })
    }

    /// Renders the study's heat maps, as (column name, SVG). The name is `None` for the first map.
    pub fn maps(&self) -> Vec<(Option<&str>, String)> {
        let Some(map) = &self.study.map else { return Vec::new() };
        let name =
            |at: usize, column: usize| (at > 0).then_some(self.study.columns[column].name.as_str());
        let one = |(at, column): (usize, &usize)| (name(at, *column), self.map(map, *column).svg());
        map.columns.iter().enumerate().map(one).collect()
    }

    pub(super) fn map(&self, map: &Map, column: usize) -> HeatMap {
        let (unit, scale) = self.scale(column);
        let mut panels: Vec<Panel> = Vec::new();
        for (i, cell) in self.table.cells.iter().enumerate() {
            let rest = (0..self.study.params.len()).filter(|p| ![map.x, map.y].contains(p));
            let title = rest.map(|p| {
                let name = self.study.params[p].name.replace('_', " ");
                format!("{name} {}", humanise_value(&cell.params[p]))
            });
            let title = title.collect::<Vec<_>>().join(", ");
            let x = humanise_value(&cell.params[map.x]);
            let y = humanise_value(&cell.params[map.y]);
            let summary = cell.summaries[column].as_ref();
            let best = self.advice.iter().any(|a| a.names(i));
            let tile = Tile {
                value: summary.map(|s| (s.mean / scale * 1_000.0).round() as i64),
                text: summary.map_or("-".to_string(), |s| figure(s.mean / scale)),
                note: summary.filter(|s| s.seeds >= INTERVAL_SEEDS).map_or(String::new(), |s| {
                    format!("[{}, {}]", figure(s.ci[0] / scale), figure(s.ci[1] / scale))
                }),
                mark: match (best, self.violated[i].is_empty()) {
                    (true, _) => Mark::Best,
                    (_, false) => Mark::Violating,
                    _ => Mark::None,
                },
            };
            let place = panels.iter().position(|p| p.title == title).unwrap_or_else(|| {
                panels.push(Panel::new(title));
                panels.len() - 1
            });
            panels[place].put(x, y, tile);
        }
        let name = |param: usize| self.study.params[param].name.replace('_', " ");
        let metric = self.study.columns[column].spoken();
        HeatMap {
            title: format!("{}{}", self.study.title, self.set_options("   ")),
            metric: format!("{metric} {unit}").trim_end().to_string(),
            x: name(map.x),
            y: name(map.y),
            log: map.log,
            panels,
        }
    }
}
