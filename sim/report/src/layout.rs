//! A report that is built once and rendered both as terminal text and as HTML, so the file that
//! `--report` writes always matches the printed output. It consists of a title, introductory lines,
//! and sections of paragraphs, tables, commands and charts.
//!
//! Interactive reports, such as that of a run, do not use this module.

use std::path::Path;

use host::unit::{parse_duration, parse_size};

use crate::chart::scatter::ScatterPlot;
use crate::html;
use crate::html::{Html, HtmlPage, Tone};
use crate::table::{table, wrapped};
use crate::terminal::{Paint, err};
use kernel::error::Error;
use kernel::files::write_atomically;

/// The width at which paragraphs wrap, in characters.
const WIDTH: usize = 110;

/// A table cell with this text is highlighted in HTML.
pub const MISSED: &str = "MISSED";

/// One element of a section.
pub enum Part {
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

impl Part {
    /// Converts this part to one that appears only in HTML.
    pub fn html_only(self) -> Part {
        Part::HtmlOnly(to_html(&self))
    }
}

/// A report that can be rendered as terminal text or as HTML.
pub struct Layout {
    title: String,
    /// A short verdict, shown beside the title.
    pub verdict: Option<(Tone, String)>,
    intro_lines: Vec<String>,
    sections: Vec<(&'static str, Vec<Part>)>,
}

impl Layout {
    /// Creates an empty report with a title.
    pub fn new(title: &str) -> Layout {
        Layout {
            title: title.to_string(),
            verdict: None,
            intro_lines: Vec::new(),
            sections: Vec::new(),
        }
    }

    /// Appends an introductory line below the title.
    pub fn intro(&mut self, line: &str) {
        self.intro_lines.push(line.to_string());
    }

    /// Appends a section, unless `parts` is empty.
    pub fn section(&mut self, heading: &'static str, parts: impl IntoIterator<Item = Part>) {
        let parts: Vec<Part> = parts.into_iter().collect();
        if !parts.is_empty() {
            self.sections.push((heading, parts));
        }
    }

    /// Renders the report for the terminal.
    pub fn text(&self, paint: Paint) -> String {
        let mut text = paint.bold(&self.title);
        text += &match &self.verdict {
            Some((Tone::Good, word)) => format!("   {}\n", paint.good(word)),
            Some((_, word)) => format!("   {}\n", paint.warn(word)),
            None => "\n".to_string(),
        };
        text.extend(self.intro_lines.iter().map(|line| wrapped(line, 2, WIDTH)));
        for (heading, parts) in &self.sections {
            if parts.iter().all(|part| matches!(part, Part::HtmlOnly(_))) {
                continue;
            }
            text += &format!("\n  {}\n", paint.bold(heading));
            text.extend(parts.iter().map(|part| match part {
                Part::Text(paragraph) | Part::Legend(paragraph) => wrapped(paragraph, 4, WIDTH),
                Part::Table(rows, first_numeric) => table(rows.clone(), 4, Some(*first_numeric)),
                Part::Code(lines) => lines.lines().map(|line| format!("      {line}\n")).collect(),
                Part::Scatter(plane) => {
                    plane.text().lines().map(|line| format!("  {line}\n")).collect()
                }
                Part::HtmlOnly(_) => String::new(),
            }));
        }
        text
    }

    /// Writes the report to `path` as HTML.
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        let mut page = html::with_chart_assets(HtmlPage::new(&self.title));
        if let Some((tone, word)) = &self.verdict {
            page = page.badge(*tone, word);
        }
        for line in &self.intro_lines {
            page = page.intro(Html::element("span", "soft", [html::text(line)]));
        }
        for (heading, parts) in &self.sections {
            page = page.section(heading, parts.iter().map(to_html).collect());
        }
        write_atomically(path, &page.render())?;
        err(&format!("report written to {}\n", path.display()));
        Ok(())
    }
}

fn to_html(part: &Part) -> Html {
    match part {
        Part::Text(paragraph) => Html::element("p", "", [html::text(paragraph)]),
        Part::Table(rows, _) => {
            let cell = |text: &String| match sort_key(text) {
                Some(number) => html::number(number, text),
                None if text == MISSED => Html::element("b", "bad", [html::text(text)]),
                None => html::text(text),
            };
            html::table(&rows[0], rows[1..].iter().map(|row| row.iter().map(cell).collect()))
        }
        Part::Code(lines) => html::command(lines),
        Part::Scatter(plane) => html::scatter_plot(plane),
        Part::HtmlOnly(html) => html.clone(),
        Part::Legend(_) => Html::default(),
    }
}

/// Returns the sort key of a cell: its leading number, duration or size. `1s..2s` thus sorts after
/// `300ms..600ms`.
fn sort_key(cell: &str) -> Option<f64> {
    let first = cell.split("..").next()?.split(['[', '(', '%']).next()?.trim_matches([' ', '~']);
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
        assert_eq!(cells.map(sort_key), expected);
    }
}
