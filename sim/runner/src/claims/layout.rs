//! The layout of a published report: its tables with their headings, columns and rows, read from a
//! file in `sim/reports/`.
//!
//! In a cell, or in a line below a table, `{ROW}` is a placeholder for the claim of that name.
//! Everything else is literal text. A layout copies only facts from the report (labels and
//! figures), not its prose.
//!
//! Where a report explains a figure, an `[[explanation]]` compares that explanation with the
//! simulated mechanism, in one sentence each.
//!
//! Every placeholder must name a row that some scenario claims, and every claimed row must appear,
//! so that no claim is hidden. Only tables and explanations are supported.

use config::doc::{Problem, SettingsReader, TomlDoc};
use seed::registry::unknown_name_error;

use super::ClaimRow;

/// A table of a report.
#[derive(Clone, Debug, Default)]
pub struct ReportTable {
    /// The heading above the table.
    pub heading: String,
    /// The column headers.
    pub columns: Vec<String>,
    /// The cells of each row.
    pub rows: Vec<Vec<String>>,
    /// Lines of text below the table.
    pub below: Vec<String>,
}

/// A report's explanation of a figure, next to the one that the simulation supports.
#[derive(Clone, Debug, Default)]
pub struct Explanation {
    /// The figure that is explained.
    pub of: String,
    /// The report's explanation, paraphrased.
    pub document: String,
    /// The explanation that holds in the simulation, and the evidence for it.
    pub holds: String,
}

/// A report's layout.
#[derive(Clone, Debug, Default)]
pub struct ReportLayout {
    /// The report's title.
    pub title: String,
    /// The tables, in file order.
    pub tables: Vec<ReportTable>,
    /// The explanations, in file order.
    pub explanations: Vec<Explanation>,
}

impl ReportLayout {
    /// Parses a layout, and checks that its placeholders match the report's `claimed` rows.
    pub fn read(
        file: &str,
        text: &str,
        claimed: &[&ClaimRow],
    ) -> Result<ReportLayout, Vec<Problem>> {
        let doc = TomlDoc::parse(file, text, "")?;
        let mut r = SettingsReader::new(&doc);
        let title = r.read_scalar("", "title").unwrap_or_default();
        if title.is_empty() {
            r.add_problem("title", "a report needs a `title`");
        }
        // Accept the key `number`, which only `Registry::lookup_published_report` uses.
        r.read_scalar("", "number");
        let tables =
            (0..doc.count_tables("table")).map(|i| read_report_table(&mut r, i, claimed)).collect();
        let count = doc.count_tables("explanation");
        let explanations = (0..count).map(|i| read_explanation(&mut r, i, claimed)).collect();
        r.finish();
        let layout = ReportLayout { title, tables, explanations };
        let placed = layout.placeholder_rows();
        let mut problems = r.problems;
        for row in claimed.iter().filter(|row| !placed.contains(&row.row.as_str())) {
            let text = format!("row `{}` is claimed, but has no placeholder in {file}", row.row);
            problems.push(Problem { place: row.place.clone(), key: "claim.row".into(), text });
        }
        if problems.is_empty() { Ok(layout) } else { Err(problems) }
    }

    /// Returns the names of the rows that have placeholders, in order of appearance.
    pub(crate) fn placeholder_rows(&self) -> Vec<&str> {
        let texts = self.tables.iter().flat_map(|t| t.rows.iter().flatten().chain(&t.below));
        let reasons = self.explanations.iter().flat_map(|e| [&e.of, &e.document, &e.holds]);
        texts.chain(reasons).flat_map(|text| placeholder_names(text)).collect()
    }
}

fn read_report_table(r: &mut SettingsReader<'_>, i: usize, claimed: &[&ClaimRow]) -> ReportTable {
    let at = format!("table.{i}");
    let heading = r.read_scalar(&at, "heading").unwrap_or_default();
    let columns = r.read_list(&at, "columns");
    let below = r.read_list(&at, "below");
    let mut rows = Vec::new();
    for k in 0..r.doc.count_tables(&format!("{at}.row")) {
        let row = format!("{at}.row.{k}");
        let cells = r.read_list(&row, "cells");
        let key = format!("{row}.cells");
        if cells.len() != columns.len() {
            let have = host::human::count_with_noun(cells.len(), "cells");
            let want = host::human::count_with_noun(columns.len(), "columns");
            r.add_problem(&key, format!("the row has {have}, but the table has {want}"));
        }
        cells.iter().for_each(|cell| check_placeholders(r, &key, cell, claimed));
        rows.push(cells);
    }
    below.iter().for_each(|line| check_placeholders(r, &format!("{at}.below"), line, claimed));
    ReportTable { heading, columns, rows, below }
}

fn read_explanation(r: &mut SettingsReader<'_>, i: usize, claimed: &[&ClaimRow]) -> Explanation {
    let at = format!("explanation.{i}");
    let [of, document, holds] = ["of", "report", "holds"].map(|name| {
        let text = r.read_scalar(&at, name).unwrap_or_default();
        let key = format!("{at}.{name}");
        match text.is_empty() {
            true => r.add_problem(&at, format!("an explanation needs `{name}`")),
            false => check_placeholders(r, &key, &text, claimed),
        }
        text
    });
    Explanation { of, document, holds }
}

fn check_placeholders(r: &mut SettingsReader<'_>, key: &str, text: &str, claimed: &[&ClaimRow]) {
    let names = || claimed.iter().map(|row| row.row.as_str());
    for name in placeholder_names(text).filter(|name| !names().any(|known| known == *name)) {
        r.add_problem(key, unknown_name_error("row", name, names()));
    }
}

/// Returns the row names of the `{ROW}` placeholders in `text`.
pub fn placeholder_names(text: &str) -> impl Iterator<Item = &str> {
    text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0))
}

/// Replaces each `{ROW}` placeholder in `text` with `show(ROW)`.
pub fn fill_placeholders(text: &str, show: impl Fn(&str) -> String) -> String {
    let mut pieces = text.split('{');
    let mut out = pieces.next().unwrap_or_default().to_string();
    for piece in pieces {
        match piece.split_once('}') {
            Some((name, rest)) => out.push_str(&format!("{}{rest}", show(name))),
            None => out.push_str(&format!("{{{piece}")),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_found_and_filled() {
        let text = "log {10 log}, {10 data} and {open";
        assert_eq!(placeholder_names(text).collect::<Vec<_>>(), ["10 log", "10 data"]);
        assert_eq!(
            fill_placeholders(text, |name| format!("<{name}>")),
            "log <10 log>, <10 data> and {open"
        );
    }

    #[test]
    fn invalid_layouts_are_rejected() {
        let text = "title = \"T\"\n[[table]]\nheading = \"H\"\ncolumns = [\"a\", \"b\"]\n\
                    [[table.row]]\ncells = [\"x\"]\n[[table.row]]\ncells = [\"x\", \"{1 nobody}\"]\n";
        let problems = ReportLayout::read("d.toml", text, &[]).unwrap_err();
        let texts: Vec<String> = problems.iter().map(ToString::to_string).collect();
        assert_eq!(
            texts[0],
            "d.toml:6:9: table.0.row.0.cells: the row has 1 cell, but the table has 2 columns"
        );
        assert_eq!(texts[1], "d.toml:8:9: table.0.row.1.cells: unknown row `1 nobody`");
        assert_eq!(texts.len(), 2);
        let text = "title = \"T\"\n[[explanation]]\nof = \"x\"\nreport = \"{1 nobody}\"\n";
        let problems = ReportLayout::read("d.toml", text, &[]).unwrap_err();
        let texts: Vec<String> = problems.iter().map(|p| p.text.clone()).collect();
        assert_eq!(texts, ["unknown row `1 nobody`", "an explanation needs `holds`"]);
        assert!(
            ReportLayout::read("d.toml", "titel = \"T\"\n", &[]).unwrap_err()[0]
                .text
                .contains("title")
        );
    }
}
