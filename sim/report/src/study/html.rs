//! A study as an HTML page.

use kernel::study::{FailedRuns, Map};

use super::conclusions::StudyReport;
use crate::glossary::head;
use crate::html;
use crate::layout::{Layout, Part};

impl StudyReport<'_> {
    /// Builds the HTML report. If the study specifies no Pareto front or heat map, its first
    /// columns and parameters are plotted.
    pub fn layout(&self) -> Layout {
        let seeds = &self.result.seeds;
        let cells = host::human::counted(self.table.cells.len(), "cells");
        let mut page = Layout::new(&self.study.name);
        page.intro(&self.study.title);
        page.intro(&format!(
            "{cells} of {}, seeds {seeds:?}{}",
            self.study.scenario,
            self.set_options(", ")
        ));
        let advice = self.advice.iter().map(|advice| Part::Text(advice.text.clone()));
        page.section(const { head("recommended") }, advice);
        let turns = self.study.turns.iter().map(|bound| self.table.turns(self.study, bound));
        page.section(const { head("deciding parameters") }, turns.map(Part::Text));
        let first = || self.plot_columns([0, (self.study.columns.len() > 1).then_some(1)?]);
        page.section(
            const { head("Pareto front") },
            self.pareto_plot().or_else(first).map(Part::Scatter),
        );
        let default_map = Map { x: 0, y: 1, columns: vec![0], log: false };
        if let Some(map) =
            self.study.map.as_ref().or((self.study.params.len() > 1).then_some(&default_map))
        {
            let maps = map.columns.iter().map(|column| html::heat_map(&self.map(map, *column)));
            page.section(const { head("heat map") }, maps.map(Part::HtmlOnly));
        }
        let means = Part::Table(self.means(), 1 + self.study.params.len());
        let legend = Part::HtmlOnly(html::preformatted(self.legend().trim_start_matches('\n')));
        page.section(const { head("cells") }, [means, legend]);
        let failed = |f: &FailedRuns| {
            [Part::Text(format!("{} {}", f.runs, f.kind)), Part::Code(self.rerun_command(f))]
        };
        page.section(const { head("failed") }, self.result.failures.iter().flat_map(failed));
        page
    }
}
