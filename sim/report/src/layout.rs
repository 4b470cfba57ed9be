//! A report that is built once and rendered both as terminal text and as HTML, so the file that
//! `--report` writes always matches the printed output. It consists of a title, introductory lines,
//! and sections of paragraphs, tables, commands and charts.
//!
//! Interactive reports, such as that of a run, do not use this module.

use std::path::Path;

use host::unit::{parse_duration, parse_size};
use runner::error::Error;
use runner::files::write_atomically;

use crate::chart::scatter::ScatterPlot;
use crate::html::{self, Html, HtmlPage, VerdictSeverity};
use crate::table::{render_table, wrap_text};
use crate::terminal::{ColourMode, print_stderr};

/// The width at which paragraphs wrap, in characters.
const WRAP_WIDTH: usize = 110;

/// A table cell with this text is highlighted in HTML.
pub const MISSED_CELL_TEXT: &str = "MISSED";

/// One element of a section.
pub enum SectionPart {
    /// A paragraph.
    Text(String),
    /// A table: its rows, starting with the header, and the index of the first right-aligned
    /// column.
    Table(Vec<Vec<String>>, usize),
    /// Commands or configuration for the user to copy.
    Code(String),
    /// A scatter plot.
    Scatter(ScatterPlot),
    /// Content that appears only in HTML.
    HtmlOnly(Html),
    /// A legend of marks, which appears only in the terminal.
    Legend(String),
}

impl SectionPart {
    /// Converts this part to one that appears only in HTML.
    pub fn into_html_only(self) -> SectionPart {
        SectionPart::HtmlOnly(part_to_html(&self))
    }
}

/// A report that can be rendered as terminal text or as HTML.
#[derive(Default)]
pub struct ReportDocument {
    title: String,
    /// A short verdict, shown beside the title.
    pub verdict: Option<(VerdictSeverity, String)>,
    intro_lines: Vec<String>,
    sections: Vec<(&'static str, Vec<SectionPart>)>,
}

impl ReportDocument {
    /// Creates an empty report with a title.
    pub fn new(title: &str) -> ReportDocument {
        ReportDocument { title: title.to_string(), ..ReportDocument::default() }
    }

    /// Appends an introductory line below the title.
    pub fn add_intro(&mut self, line: &str) {
        self.intro_lines.push(line.to_string());
    }

    /// Appends a section, unless `parts` is empty.
    pub fn add_section(
        &mut self,
        heading: &'static str,
        parts: impl IntoIterator<Item = SectionPart>,
    ) {
        let parts: Vec<SectionPart> = parts.into_iter().collect();
        if !parts.is_empty() {
            self.sections.push((heading, parts));
        }
    }

    /// Renders the report for the terminal.
    pub fn render_text(&self, colour: ColourMode) -> String {
        let mut text = colour.bold(&self.title);
        text += &match &self.verdict {
            Some((VerdictSeverity::Good, word)) => format!("   {}\n", colour.good(word)),
            Some((_, word)) => format!("   {}\n", colour.warn(word)),
            None => "\n".to_string(),
        };
        text.extend(self.intro_lines.iter().map(|line| wrap_text(line, 2, WRAP_WIDTH)));
        for (heading, parts) in &self.sections {
            if parts.iter().all(|part| matches!(part, SectionPart::HtmlOnly(_))) {
                continue;
            }
            text += &format!("\n  {}\n", colour.bold(heading));
            text.extend(parts.iter().map(|part| match part {
                SectionPart::Text(paragraph) | SectionPart::Legend(paragraph) => {
                    wrap_text(paragraph, 4, WRAP_WIDTH)
                }
                SectionPart::Table(rows, first_numeric) => {
                    render_table(rows.clone(), 4, Some(*first_numeric))
                }
                SectionPart::Code(lines) => {
                    lines.lines().map(|line| format!("      {line}\n")).collect()
                }
                SectionPart::Scatter(plot) => {
                    plot.render_text().lines().map(|line| format!("  {line}\n")).collect()
                }
                SectionPart::HtmlOnly(_) => String::new(),
            }));
        }
        text
    }

    /// Writes the report to `path` as HTML.
    pub fn write_html(&self, path: &Path) -> Result<(), Error> {
        let mut page = html::with_chart_assets(HtmlPage::new(&self.title));
        if let Some((severity, word)) = &self.verdict {
            page = page.with_badge(*severity, word);
        }
        for line in &self.intro_lines {
            page = page.with_intro(Html::text_element("span", "soft", line));
        }
        for (heading, parts) in &self.sections {
            page = page.with_section(heading, parts.iter().map(part_to_html).collect());
        }
        write_atomically(path, &page.render())?;
        print_stderr(&format!("report written to {}\n", path.display()));
        Ok(())
    }
}

fn part_to_html(part: &SectionPart) -> Html {
    match part {
        SectionPart::Text(paragraph) => Html::text_element("p", "", paragraph),
        SectionPart::Table(rows, _) => {
            let cell = |text: &String| match cell_sort_key(text) {
                Some(number) => html::sortable_number(number, text),
                None if text == MISSED_CELL_TEXT => Html::text_element("b", "bad", text),
                None => html::escaped_text(text),
            };
            html::sortable_table(
                &rows[0],
                rows[1..].iter().map(|row| row.iter().map(cell).collect()),
            )
        }
        SectionPart::Code(lines) => html::copyable_command(lines),
        SectionPart::Scatter(plot) => html::render_scatter_plot(plot),
        SectionPart::HtmlOnly(html) => html.clone(),
        SectionPart::Legend(_) => Html::default(),
    }
}

/// Returns the sort key of a cell: its leading number, duration or size. `1s..2s` thus sorts after
/// `300ms..600ms`.
fn cell_sort_key(cell: &str) -> Option<f64> {
    let first =
        cell.split("..").next()?.split(['[', '(', '%']).next()?.trim_matches([' ', '~', '>', '=']);
    let time = || parse_duration(first).ok().map(|time| time.as_secs_f64());
    let size = || parse_size(first).ok().map(|size| size.0 as f64);
    first.parse().ok().filter(|n: &f64| n.is_finite()).or_else(time).or_else(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_sort_by_value() {
        let cells = ["300ms..600ms", "1s..2s", "76.5 [40.5, 117]", "10KB", "+12 %", "~3", "inf"];
        let expected =
            [Some(0.3), Some(1.0), Some(76.5), Some(10_000.0), Some(12.0), Some(3.0), None];
        assert_eq!(cells.map(cell_sort_key), expected);
    }
}
