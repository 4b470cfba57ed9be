//! The table for people: as text, as an HTML report, as Markdown and as a plot.

use host::human::format_percent;
use report::html::{LineChart, LinePanel, VerdictSeverity};
use report::layout::{ReportDocument, SectionPart};
use report::markdown::escape_inline;
use study::column::choose_display_unit;

use super::outcome::{ChosenSetting, Confirmed, Row, RowResult, SettingsTable};
use super::search::has_margin;
use super::trials::format_values;
use crate::machine::format_ns;

/// Stands for a value that is not recommended or was not measured.
const ABSENT: &str = "-";

type Cells = Vec<Vec<String>>;

impl SettingsTable {
    /// The report for the terminal and for `--report`.
    pub fn to_report_document(&self) -> ReportDocument {
        let mut document = ReportDocument::new(&format!("tune {}", self.scenario));
        document.verdict =
            Some(match self.rows.iter().filter(|row| row.is_recommended()).count() {
                _ if !self.is_complete => (VerdictSeverity::Warn, "INTERRUPTED".into()),
                0 => (VerdictSeverity::Bad, "NO RECOMMENDATION".into()),
                count if count < self.rows.len() => (VerdictSeverity::Warn, "INCOMPLETE".into()),
                _ => (VerdictSeverity::Good, "CONFIRMED".into()),
            });
        document.add_intro(&self.setup);
        document.add_intro(&self.describe_requirements());
        let table = |cells: Cells| {
            let column_count = cells[0].len();
            (cells.len() > 1).then_some(SectionPart::Table(cells, column_count))
        };
        if self.rows.iter().any(|row| row.confirmed().is_some()) {
            let plot = SectionPart::HtmlOnly(self.plot().render_svg());
            let parts = table(self.value_cells()).into_iter();
            document.add_section(
                "recommended",
                parts.chain([SectionPart::Text(self.describe_evidence()), plot]),
            );
        }
        document.add_section("what sets each limit", table(self.limit_cells()));
        let with_command = |(text, command): (String, Option<&String>)| {
            [SectionPart::Text(text)].into_iter().chain(command.cloned().map(SectionPart::Code))
        };
        document
            .add_section("no recommendation", self.failures().into_iter().flat_map(with_command));
        document.add_section("warnings", self.warnings().into_iter().flat_map(with_command));
        document.add_section("replay each limit", self.replay_parts());
        document
    }

    /// The commands that replay the limits. So that the table fits a screen, the terminal gets only
    /// those of the last row.
    fn replay_parts(&self) -> Vec<SectionPart> {
        let commands_of = |row: &Row| {
            let chosen = row.confirmed().into_iter().flat_map(|it| &it.settings);
            let misses = chosen.filter_map(ChosenSetting::failing_run);
            misses.map(|miss| SectionPart::Code(miss.command.clone())).collect::<Vec<_>>()
        };
        let mut rows: Vec<_> = self.rows.iter().map(commands_of).collect();
        rows.retain(|commands| !commands.is_empty());
        let last = rows.pop().unwrap_or_default();
        let note = "These are the last row's. --report and --format json have those of every row.";
        let note = (!rows.is_empty()).then(|| SectionPart::Legend(note.into()));
        let earlier = rows.into_iter().flatten().map(SectionPart::into_html_only);
        earlier.chain(last).chain(note).collect()
    }

    /// The tables and their notes, without the commands, whose paths are local.
    pub fn to_markdown(&self) -> String {
        let mut blocks =
            vec![escape_inline(&format!("{} {}", self.setup, self.describe_requirements()))];
        if self.rows.iter().any(|row| row.confirmed().is_some()) {
            blocks.push(markdown_table(&self.value_cells()));
            blocks.push(self.describe_evidence());
            blocks.push(markdown_table(&self.limit_cells()));
        }
        let failures =
            self.failures().into_iter().map(|(text, _)| format!("No recommendation. {text}"));
        let warnings = self.warnings().into_iter().map(|(text, _)| format!("Warning. {text}"));
        blocks.extend(failures.chain(warnings).map(|text| escape_inline(&text)));
        blocks.join("\n\n") + "\n"
    }

    /// The plot as an SVG file.
    pub fn to_svg(&self) -> String {
        format!("{}\n", self.plot().render_svg())
    }

    fn describe_requirements(&self) -> String {
        let Some((_, first)) = self.conditions.first() else { return String::new() };
        let mut bounds: String = first.iter().map(|bound| format!("{bound}, ")).collect();
        // All disruptions have the same bounds.
        let mut all = self.conditions.iter().flat_map(|(_, bounds)| bounds);
        if let Some(other) = all.find(|bound| !first.contains(bound)) {
            bounds += &format!("{other} under a disruption, ");
        }
        let conditions: Vec<String> =
            self.conditions.iter().map(|(kind, _)| kind.to_string()).collect();
        format!("Required: {bounds}the scenario's checks. Tested {}.", conditions.join(", "))
    }

    fn describe_evidence(&self) -> String {
        let confirmed = self.rows.iter().find_map(Row::confirmed).expect("a row has held");
        let seed_count = confirmed.seeds.end - confirmed.seeds.start;
        let undetected = format_percent(1.0 - 0.05_f64.powf(1.0 / seed_count as f64));
        let loads = self.rows.iter().filter_map(Row::confirmed).map(|it| it.load_ns);
        let load = format_ns(loads.min().unwrap_or(confirmed.load_ns));
        format!(
            "Each row held under every condition in {seed_count} seeds that the search did not use: a \
             failure rate below {undetected} (95% confidence). The margin is the distance to the last \
             value that held. Work that is rarer than once in {load} of load may not have been tested."
        )
    }

    /// Each setting of each row that has held, with its name.
    fn chosen_settings(&self) -> impl Iterator<Item = (&Row, &String, &ChosenSetting)> {
        self.rows.iter().flat_map(|row| {
            let chosen = row.confirmed().into_iter().flat_map(|it| &it.settings);
            self.settings.iter().zip(chosen).map(move |(name, chosen)| (row, name, chosen))
        })
    }

    fn value_cells(&self) -> Cells {
        let confirmed = || self.rows.iter().filter_map(Row::confirmed);
        let derived = |confirmed: &Confirmed| {
            let shown = confirmed.derived.iter().filter(|it| !self.load_settings.contains(&it.0));
            shown.cloned().collect::<Vec<_>>()
        };
        let has_outage = confirmed().any(|it| it.outage_ms.is_some());
        let mut header: Vec<String> = self.varied.iter().chain(&self.settings).cloned().collect();
        header.extend(confirmed().take(1).flat_map(derived).map(|(name, _)| name));
        header.push("margin".into());
        header.extend(has_outage.then(|| "outage after a crash".into()));
        let column_count = header.len();
        let cells_of = |row: &Row| {
            let mut cells = Vec::from_iter(row.value.clone());
            if let Some(confirmed) = row.confirmed() {
                let values = confirmed.settings.iter().map(ChosenSetting::recommendation);
                cells.extend(values.map(|value| value.map_or(ABSENT.into(), ToString::to_string)));
                cells.extend(derived(confirmed).into_iter().map(|(_, value)| value));
                cells.push(confirmed.margin().map_or(ABSENT.into(), format_percent));
                cells.extend(format_outage(confirmed));
            }
            cells.resize(column_count, ABSENT.into());
            cells
        };
        [header].into_iter().chain(self.rows.iter().map(cells_of)).collect()
    }

    fn limit_cells(&self) -> Cells {
        let columns = ["setting", "holds to", "fails at", "because"].map(String::from);
        let header = self.varied.iter().cloned().chain(columns).collect();
        let cells_of = |(row, name, chosen): (&Row, &String, &ChosenSetting)| {
            let failing = chosen.failing_value().map_or(ABSENT.into(), ToString::to_string);
            let cells = [name.clone(), chosen.edge.to_string(), failing, chosen.describe_limit()];
            row.value.iter().cloned().chain(cells).collect()
        };
        [header].into_iter().chain(self.chosen_settings().map(cells_of)).collect()
    }

    /// `text` after the value of its row, if there are rows.
    fn about_row(&self, row: &Row, text: &str) -> String {
        match self.varied.as_ref().zip(row.value.as_ref()) {
            Some((name, value)) => format!("{name}={value}: {text}"),
            None => text.into(),
        }
    }

    /// Why rows have no recommendation, with the commands that show it.
    fn failures(&self) -> Vec<(String, Option<&String>)> {
        let mut failures = Vec::new();
        for row in &self.rows {
            let lead = match &row.result {
                RowResult::Holds(_) => continue,
                RowResult::Infeasible(misses) if misses.len() == 1 => {
                    "No value helps. The closest is"
                }
                RowResult::Infeasible(_) if row.is_inconclusive() => {
                    "No value could be shown to hold. One run had"
                }
                RowResult::Infeasible(_) => "The requirements conflict. One fails with",
                RowResult::Unconfirmed(_) => "Every candidate failed on new seeds. The last was",
            };
            for (index, miss) in row.misses().iter().enumerate() {
                let another =
                    if row.is_inconclusive() { "Another had" } else { "Another fails with" };
                let lead = if index == 0 { lead } else { another };
                let text = format!("{lead} {}: {}.", format_values(&miss.values), miss.describe());
                failures.push((self.about_row(row, &text), Some(&miss.command)));
            }
        }
        for (row, name, chosen) in
            self.chosen_settings().filter(|(.., it)| it.recommendation().is_none())
        {
            let text = format!(
                "Nothing fails with {name} anywhere from {} to {}. Either it has no effect, or no \
                 requirement depends on it; add a --bound or a --survive, or give --choose a limit.",
                chosen.value, chosen.edge
            );
            failures.push((self.about_row(row, &text), None));
        }
        failures
    }

    pub(super) fn warnings(&self) -> Vec<(String, Option<&String>)> {
        let own = self.rows.iter().flat_map(|row| {
            row.warnings.iter().map(|it| (self.about_row(row, &it.text), it.command.as_ref()))
        });
        let narrow = self.chosen_settings().filter(|(.., chosen)| {
            chosen.recommendation().is_some() && !has_margin(chosen.margin, self.margin)
        });
        let narrow = narrow.map(|(row, name, chosen)| {
            let [margin, wanted] = [chosen.margin, self.margin].map(format_percent);
            let text = format!(
                "{name} has a margin of {margin} instead of {wanted}, because another requirement or \
                 a limit rules out the next value."
            );
            (self.about_row(row, &text), None)
        });
        own.chain(narrow).collect()
    }

    fn plot(&self) -> LineChart {
        let setting_panel = |(index, name): (usize, &String)| {
            let chosen =
                || self.rows.iter().map(|row| row.confirmed().map(|it| &it.settings[index]));
            let amounts = chosen().flatten().map(|it| it.value.in_output_unit());
            let (greatest, unit) = amounts.max_by(|a, b| a.0.total_cmp(&b.0)).unwrap_or_default();
            let (unit, divisor) = choose_display_unit(unit, greatest);
            let dot = |chosen: Option<&ChosenSetting>| {
                let value = chosen?.recommendation()?;
                Some((value.in_output_unit().0 / divisor, value.lower_end().to_string()))
            };
            let cross = |chosen: Option<&ChosenSetting>| {
                Some(chosen?.failing_value()?.in_output_unit().0 / divisor)
            };
            LinePanel {
                y_label: format!("{name} {unit}").trim_end().into(),
                dots: chosen().map(dot).collect(),
                crosses: chosen().map(cross).collect(),
            }
        };
        let mut panels: Vec<_> = self.settings.iter().enumerate().map(setting_panel).collect();
        let outage = |row: &Row| {
            let mean = row.confirmed()?.outage_ms.as_ref()?.mean;
            Some((mean, format_ms(mean)))
        };
        let dots: Vec<_> = self.rows.iter().map(outage).collect();
        if dots.iter().any(Option::is_some) {
            let y_label = "mean outage after a crash ms".into();
            panels.push(LinePanel { y_label, crosses: vec![None; dots.len()], dots });
        }
        LineChart {
            title: self.title.clone(),
            legend: "Dots are the recommended values, and crosses the nearest that fail.".into(),
            x_label: self.varied.clone().unwrap_or_default(),
            categories: self.rows.iter().map(|row| row.value.clone().unwrap_or_default()).collect(),
            panels,
        }
    }
}

fn format_ms(ms: f64) -> String {
    format_ns((ms * 1e6) as u64)
}

fn format_outage(confirmed: &Confirmed) -> Option<String> {
    let outage = confirmed.outage_ms.as_ref()?;
    Some(format!("{} (max {})", format_ms(outage.mean), format_ms(outage.max)))
}

fn markdown_table(cells: &Cells) -> String {
    let line = |cells: &Vec<String>| {
        let escaped: Vec<String> = cells.iter().map(|cell| escape_inline(cell)).collect();
        format!("| {} |", escaped.join(" | "))
    };
    let mut lines: Vec<String> = cells.iter().map(line).collect();
    lines.insert(1, line(&vec!["---".into(); cells[0].len()]));
    lines.join("\n")
}
