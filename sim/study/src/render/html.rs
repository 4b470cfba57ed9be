//! A study as an HTML page.

use report::glossary::checked_glossary_term;
use report::html;
use report::layout::{ReportDocument, SectionPart};

use super::conclusions::StudyReport;
use crate::{FailedRunGroup, HeatMapSpec};

impl StudyReport<'_> {
    /// Builds the HTML report. If the study specifies no Pareto front or heat map, its first
    /// columns and parameters are plotted.
    pub fn build_html_layout(&self) -> ReportDocument {
        let seeds = &self.result.seed_range;
        let cells = host::human::count_with_noun(self.table.cells.len(), "cells");
        let mut page = ReportDocument::new(&self.study.name);
        page.add_intro(&self.study.title);
        page.add_intro(&format!(
            "{cells} of {}, seeds {seeds:?}{}",
            self.study.scenario,
            self.format_user_overrides(", ")
        ));
        for line in [self.describe_scale(), self.describe_fixed_inputs()].iter().flatten() {
            page.add_intro(line);
        }
        for warning in &self.result.warnings {
            page.add_intro(&format!("Warning: {warning}."));
        }
        let advice =
            self.recommendations.iter().map(|advice| SectionPart::Text(advice.text.clone()));
        page.add_section(const { checked_glossary_term("recommended") }, advice);
        let turns =
            self.study.turns.iter().map(|bound| self.result.describe_where_bound_holds(bound));
        page.add_section(
            const { checked_glossary_term("deciding parameters") },
            turns.map(SectionPart::Text),
        );
        let first = || self.build_scatter_plot([0, (self.study.columns.len() > 1).then_some(1)?]);
        page.add_section(
            const { checked_glossary_term("Pareto front") },
            self.build_pareto_plot().or_else(first).map(SectionPart::Scatter),
        );
        let default_map = HeatMapSpec { x: 0, y: 1, columns: vec![0], log: false };
        if let Some(map) =
            self.study.map.as_ref().or((self.study.params.len() > 1).then_some(&default_map))
        {
            let maps = map
                .columns
                .iter()
                .map(|column| html::render_heat_map(&self.build_heat_map(map, *column)));
            page.add_section(
                const { checked_glossary_term("heat map") },
                maps.map(SectionPart::HtmlOnly),
            );
        }
        let means = SectionPart::Table(self.means_table_rows(), 1 + self.table_params().len());
        let legend = SectionPart::HtmlOnly(html::preformatted(
            self.render_legend().trim_start_matches('\n'),
        ));
        page.add_section(const { checked_glossary_term("cells") }, [means, legend]);
        let failed = |f: &FailedRunGroup| {
            [
                SectionPart::Text(format!("{} {}", f.run_count, f.kind)),
                SectionPart::Code(self.rerun_command(f)),
            ]
        };
        page.add_section(
            const { checked_glossary_term("failed") },
            self.result.failures_by_kind.iter().flat_map(failed),
        );
        page
    }
}
