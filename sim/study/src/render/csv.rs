//! A study as CSV, with one line per cell and column. The statistics are empty if the column was
//! not measured, and the bounds if there is no confidence interval. Times are in ms, sizes in bytes.

use statistics::summary::SummaryStatistics;

use super::conclusions::StudyReport;
use crate::spreadsheet::to_csv;

impl StudyReport<'_> {
    /// The report as CSV.
    pub fn render_csv(&self) -> String {
        let header = "seeds,measure,unit,mean,p10,p50,p90,p99,p999,max,ci_low,ci_high,\
                     failed,broken,front,recommended,lower_bound,excluded";
        let params = self.study.params.iter().map(|p| p.name.clone());
        let mut rows = vec![params.chain(header.split(',').map(String::from)).collect()];
        for (at, cell) in self.table.cells.iter().enumerate() {
            let best = self.recommendations.iter().any(|a| a.recommends(at));
            let cell_status = [
                self.result.failed_runs_per_cell[at].to_string(),
                self.violated_constraints[at].join("; "),
                self.on_pareto_front[at].to_string(),
                best.to_string(),
            ];
            for (i, column) in self.study.columns.iter().enumerate() {
                let mut line = cell.params.clone();
                let unit = self.table.unit(self.study, i);
                let summary = cell.summaries[i].as_ref();
                let seeds = summary.map_or(0, |s| s.seeds);
                line.extend([seeds.to_string(), column.name.clone(), unit]);
                line.extend(statistics_csv_fields(summary));
                line.extend(cell_status.iter().cloned());
                line.push(self.result.is_lower_bound(at, i).to_string());
                line.push(self.result.exclusions[at].clone().unwrap_or_default());
                rows.push(line);
            }
        }
        to_csv(&rows)
    }
}

/// Returns the statistics of a CSV line in header order, or empty fields if nothing was measured.
fn statistics_csv_fields(summary: Option<&SummaryStatistics>) -> Vec<String> {
    let Some(s) = summary else { return vec![String::new(); 9] };
    let [low, high] = s.ci;
    let numbers = [s.mean, s.p10, s.p50, s.p90, s.p99, s.p999, s.max, low, high];
    numbers.iter().map(|n| if n.is_finite() { n.to_string() } else { String::new() }).collect()
}
