//! A study as CSV, with one line per cell and column. The statistics are empty if the column was
//! not measured, and the bounds if there is no confidence interval. Times are in ms, sizes in bytes.

use report::csv::quote_csv_field;

use super::conclusions::StudyReport;
use crate::statistics::SummaryStatistics;

impl StudyReport<'_> {
    /// The report as CSV.
    pub fn render_csv(&self) -> String {
        let header = "seeds,measure,unit,mean,p10,p50,p90,p99,p999,max,ci_low,ci_high,\
                     failed,broken,front,recommended,lower_bound,excluded";
        let params = self.study.params.iter().map(|p| quote_csv_field(&p.name));
        let mut text = params.chain([header.to_string()]).collect::<Vec<_>>().join(",") + "\n";
        for (at, cell) in self.table.cells.iter().enumerate() {
            let best = self.recommendations.iter().any(|a| a.recommends(at));
            let cell_status = [
                self.result.failed_runs_per_cell[at].to_string(),
                quote_csv_field(&self.violated_constraints[at].join("; ")),
                self.on_pareto_front[at].to_string(),
                best.to_string(),
            ];
            for (i, column) in self.study.columns.iter().enumerate() {
                let mut line: Vec<String> =
                    cell.params.iter().map(|v| quote_csv_field(v)).collect();
                let unit = self.table.unit(self.study, i);
                let summary = cell.summaries[i].as_ref();
                let seeds = summary.map_or(0, |s| s.seeds);
                line.extend([seeds.to_string(), quote_csv_field(&column.name), unit]);
                line.extend(statistics_csv_fields(summary));
                line.extend(cell_status.iter().cloned());
                line.push(self.result.is_lower_bound(at, i).to_string());
                line.push(quote_csv_field(self.result.exclusions[at].as_deref().unwrap_or("")));
                text.push_str(&(line.join(",") + "\n"));
            }
        }
        text
    }
}

/// Returns the statistics of a CSV line in header order, or empty fields if nothing was measured.
fn statistics_csv_fields(summary: Option<&SummaryStatistics>) -> Vec<String> {
    let Some(s) = summary else { return vec![String::new(); 9] };
    let [low, high] = s.ci;
    let numbers = [s.mean, s.p10, s.p50, s.p90, s.p99, s.p999, s.max, low, high];
    numbers.iter().map(|n| if n.is_finite() { n.to_string() } else { String::new() }).collect()
}
