//! What a study came to, for people, as JSON, as CSV and as a picture. Nothing here depends on wall clocks
//! or on how the runs were cut up, so all four are the same for the same program and seeds.
//!
//! People get means with their intervals; quantiles as well where the table stays readable, and always in
//! the other two. Numbers have three significant digits for people and all of them for machines.

use kernel::study::Study;
use kernel::study::advice::{Advice, Cell, Table};
use kernel::study::column::{figure, shown_in};
use kernel::study::design::spoken;
use kernel::study::statistics::{INTERVAL_SEEDS, RESAMPLES, Summary};
use serde_json::{Map, Value, json};

use super::{Failed, Finished};
use host::text::quoted;
use report::chart::heat::{Heat, Mark, Panel, Tile};
use report::chart::plane::{Plane, Spot};
use report::glossary;
use report::glossary::{head, heads};
use report::html;
use report::layout::{Layout, Part};
use report::table::{row, table, wrapped};
use report::terminal::Paint;

/// Quantiles are printed for people up to so many lines.
const QUANTILES_MAX: usize = 48;
/// The front is drawn from so many cells on.
const PICTURED_MIN: usize = 8;

/// A study's result, ready to be shown.
pub struct Page<'a> {
    study: &'a Study,
    finished: &'a Finished,
    table: &'a Table,
    front: Vec<bool>,
    broken: Vec<Vec<&'a str>>,
    advice: Vec<Advice>,
}

impl<'a> Page<'a> {
    /// Draws the conclusions.
    pub fn new(finished: &'a Finished) -> Page<'a> {
        let study = &finished.asked.study;
        let table = &finished.table;
        let cells = 0..table.cells.len();
        let texts = |i| table.broken(study, i).iter().map(|c| c.text.as_str()).collect();
        let front = table.front(study);
        let advice = table.advice(study);
        Page { study, finished, table, front, broken: cells.map(texts).collect(), advice }
    }

    /// For people.
    pub fn human(&self, paint: Paint) -> String {
        let seeds = &self.finished.seeds;
        let mut text = format!(
            "{}   {} cells, seeds {}..{}{}\n\n",
            paint.bold(&self.study.name),
            self.table.cells.len(),
            seeds.start,
            seeds.end,
            self.typed("   ")
        );
        let other = Some(&self.study.scenario).filter(|_| self.study.place == "--scenario");
        let other = other.map_or(String::new(), |name| format!(", asked of {name}"));
        text.push_str(&format!("  {}{other}\n\n", self.study.title));
        text.push_str(&table(self.means(), 2, Some(1 + self.study.params.len())));
        text.push_str(&self.failures());
        text.push_str(&self.legend());
        text.push_str(&self.picture());
        if self.table.cells.len() * self.study.columns.len() <= QUANTILES_MAX {
            text.push_str(&format!("\n  quantiles, nearest rank\n{}", self.quantiles()));
        }
        for advice in &self.advice {
            let told = wrapped(&advice.text, 4, 100);
            text.push_str(&format!("\n  {}\n{told}", paint.bold(const { head("recommended") })));
        }
        text.push_str(&self.turns(paint));
        text
    }

    /// The front, where there are cells enough to see something.
    fn picture(&self) -> String {
        match self.plane().filter(|_| self.table.cells.len() >= PICTURED_MIN) {
            Some(plane) => format!("\n{}", plane.text()),
            None => String::new(),
        }
    }

    /// The cells by the first two columns of the front.
    fn plane(&self) -> Option<Plane> {
        let &[x, y, ..] = &self.study.minimise[..] else { return None };
        self.plane_of([x, y])
    }

    fn plane_of(&self, columns: [usize; 2]) -> Option<Plane> {
        let scales = columns.map(|column| self.scale(column));
        let spot = |(i, cell): (usize, &Cell)| {
            let [x, y] = [0, 1].map(|axis| {
                let s = cell.summaries[columns[axis]].as_ref()?;
                Some([s.mean, s.ci[0], s.ci[1]].map(|n| n / scales[axis].1))
            });
            let name = self.finished.asked.told(&cell.params).join(" ");
            Some(Spot { x: x?, y: y?, marks: self.marks(i), name })
        };
        let spots: Vec<Spot> = self.table.cells.iter().enumerate().filter_map(spot).collect();
        let name = |axis: usize| {
            let column = &self.study.columns[columns[axis]];
            format!("{} {}", column.name, scales[axis].0).trim_end().to_string()
        };
        (!spots.is_empty()).then(|| Plane { names: [0, 1].map(name), spots })
    }

    /// As a page to look at. A study that says nothing of a front or a map is drawn by its first columns and
    /// parameters.
    pub fn layout(&self) -> Layout {
        let seeds = &self.finished.seeds;
        let cells = self.table.cells.len();
        let mut page = Layout::new(&self.study.name);
        page.lead(&self.study.title);
        page.lead(&format!(
            "{cells} cells of {}, seeds {seeds:?}{}",
            self.study.scenario,
            self.typed(", ")
        ));
        let advice = self.advice.iter().map(|advice| Part::Text(advice.text.clone()));
        page.section(const { head("recommended") }, advice);
        let turns = self.study.turns.iter().map(|bound| self.table.turns(self.study, bound));
        page.section(const { head("on what it turns") }, turns.map(Part::Text));
        let first = || self.plane_of([0, (self.study.columns.len() > 1).then_some(1)?]);
        page.section(const { head("front") }, self.plane().or_else(first).map(Part::Plane));
        let usual = kernel::study::Map { x: 0, y: 1, columns: vec![0], log: false };
        if let Some(map) =
            self.study.map.as_ref().or((self.study.params.len() > 1).then_some(&usual))
        {
            let maps = map.columns.iter().map(|column| html::heat(&self.map(map, *column)));
            page.section(const { head("map") }, maps.map(Part::Drawn));
        }
        let means = Part::Table(self.means(), 1 + self.study.params.len());
        let legend = Part::Drawn(html::preformatted(self.legend().trim_start_matches('\n')));
        page.section(const { head("cells") }, [means, legend]);
        let failed =
            |f: &Failed| [Part::Text(format!("{} {}", f.runs, f.kind)), Part::Typed(self.again(f))];
        page.section(const { head("failed") }, self.finished.failures.iter().flat_map(failed));
        page
    }

    /// What runs the first of them again.
    fn again(&self, failed: &Failed) -> String {
        let Finished { asked, program, .. } = self.finished;
        let (cell, seed) = failed.first;
        let scenario = quoted(&self.study.scenario);
        let sets = set(&asked.sets_of(cell));
        format!("{program} run {scenario} --seed {seed} {sets}").trim_end().to_string()
    }

    /// What was set on the command line, as it was typed, after `before`; nothing if nothing was.
    fn typed(&self, before: &str) -> String {
        let sets = set(&self.finished.asked.typed);
        if sets.is_empty() { sets } else { format!("{before}{sets}") }
    }

    /// The kinds of failed runs, each with how its first is run again.
    fn failures(&self) -> String {
        let line = |f: &Failed| format!("  failed  {} {}: {}\n", f.runs, f.kind, self.again(f));
        let lines: String = self.finished.failures.iter().map(line).collect();
        if lines.is_empty() { lines } else { format!("\n{lines}") }
    }

    /// On what a bound turns: one step after the other, and the sentence.
    fn turns(&self, paint: Paint) -> String {
        let Some(bound) = &self.study.turns else { return String::new() };
        let (unit, scale) = self.scale(bound.column);
        let name = format!("{} {unit}", self.study.columns[bound.column].name);
        let mut text = String::new();
        let steps = self.table.ladder(self.study, bound.column);
        if !steps.is_empty() {
            let [parameter, from, to, then] = const { heads(["parameter", "from", "to", "then"]) };
            let mut rows = vec![row([parameter, from, to, name.trim_end(), then])];
            rows.extend(steps.iter().map(|step| {
                let [before, after] = step.means.map(|mean| figure(mean / scale));
                let [from, to] = &step.values;
                row([&self.study.params[step.param].name, from, to, &before, &after])
            }));
            let title = paint.bold(const { head("one after the other") });
            text.push_str(&format!("\n  {title}\n{}", table(rows, 4, Some(3))));
        }
        let told = wrapped(&self.table.turns(self.study, bound), 4, 100);
        text + &format!("\n  {}\n{told}", paint.bold(const { head("on what it turns") }))
    }

    fn means(&self) -> Vec<Vec<String>> {
        let columns = 0..self.study.columns.len();
        let scales: Vec<(String, f64)> = columns.clone().map(|c| self.scale(c)).collect();
        let mut head = vec![String::new()];
        head.extend(self.study.params.iter().map(|p| p.name.clone()));
        head.extend(
            columns.clone().map(|c| format!("{} {}", self.study.columns[c].name, scales[c].0)),
        );
        head.push(const { glossary::head("runs_failed") }.to_string());
        let mut rows = vec![head.iter().map(|h| h.trim_end().to_string()).collect::<Vec<_>>()];
        for (i, cell) in self.table.cells.iter().enumerate() {
            let mut row = vec![self.marks(i)];
            row.extend(cell.params.iter().cloned());
            row.extend(columns.clone().map(|c| interval(cell.summaries[c].as_ref(), scales[c].1)));
            row.push(self.finished.failed[i].to_string());
            rows.push(row);
        }
        rows
    }

    fn marks(&self, cell: usize) -> String {
        let best = self.advice.iter().any(|a| a.names(cell));
        let marks = [(best, '>'), (self.front[cell], '*'), (!self.broken[cell].is_empty(), 'x')];
        marks.iter().filter(|m| m.0).map(|m| m.1).collect()
    }

    fn legend(&self) -> String {
        let several = self.table.cells.iter().any(|c| seeds_of(c) >= INTERVAL_SEEDS);
        let bootstrap = format!(
            "Means, and in brackets 95 % intervals of the mean by {RESAMPLES} bootstrap \
             resamples; differences between cells are paired by seed."
        );
        let told = if several {
            bootstrap.as_str()
        } else {
            "Means of fewer than 3 seeds: too few for intervals."
        };
        let mut text = format!("\n{}", wrapped(told, 2, 100));
        let mut say = |there: bool, line: String| {
            if there {
                text.push_str(&format!("  {line}\n"));
            }
        };
        let columns: Vec<&str> =
            self.study.minimise.iter().map(|c| self.study.columns[*c].name.as_str()).collect();
        let bounds: Vec<&str> = self.study.constraints.iter().map(|c| c.text.as_str()).collect();
        let several = self.advice.iter().any(|a| !a.as_good.is_empty());
        let equals = if several { ", with all that these seeds cannot tell from it" } else { "" };
        say(!self.advice.is_empty(), format!("> recommended{equals}"));
        say(!columns.is_empty(), format!("* on the Pareto front of {}", columns.join(", ")));
        say(!bounds.is_empty(), format!("x breaks a constraint: {}", bounds.join(", ")));
        text
    }

    fn quantiles(&self) -> String {
        let words = const { heads(["column", "seeds", "p10", "p50", "p90", "p99", "p999", "max"]) };
        let params = self.study.params.iter().map(|p| p.name.as_str());
        let head = params.chain(words).map(str::to_string);
        let mut rows = vec![head.collect::<Vec<_>>()];
        for c in 0..self.study.columns.len() {
            let (unit, scale) = self.scale(c);
            for cell in &self.table.cells {
                let Some(s) = &cell.summaries[c] else { continue };
                let mut row = cell.params.clone();
                row.push(format!("{} {unit}", self.study.columns[c].name).trim_end().to_string());
                row.push(s.seeds.to_string());
                let numbers = [s.p10, s.p50, s.p90, s.p99, s.p999, s.max];
                row.extend(numbers.iter().map(|n| figure(n / scale)));
                rows.push(row);
            }
        }
        table(rows, 4, Some(self.study.params.len() + 1))
    }

    /// The unit in which a column is shown, and what its numbers are divided by.
    fn scale(&self, column: usize) -> (String, f64) {
        let greatest = self.table.cells.iter().filter_map(|c| c.mean(column)).fold(0.0, f64::max);
        shown_in(&self.table.unit(self.study, column), greatest)
    }

    /// For machines.
    pub fn json(&self) -> Value {
        let columns = self.study.columns.iter().enumerate();
        let units: Map<String, Value> =
            columns.map(|(i, c)| (c.name.clone(), json!(self.table.unit(self.study, i)))).collect();
        let recommended = |a: &Advice| {
            let group: Map<String, Value> =
                a.group.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
            json!({"group": group, "cell": a.cell, "as_good": a.as_good, "text": a.text})
        };
        let seeds = &self.finished.seeds;
        let sets = self.finished.asked.typed.iter();
        let sets: Map<String, Value> = sets.map(|(k, v)| (k.clone(), json!(v))).collect();
        json!({
            "study": self.study.name,
            "scenario": self.study.scenario,
            "seeds": format!("{}..{}", seeds.start, seeds.end),
            "sets": sets,
            "units": units,
            "cells": self.table.cells.iter().map(|c| self.cell(c)).collect::<Vec<_>>(),
            "failed": self.finished.failed,
            "broken": self.broken,
            "front": self.front,
            "recommended": self.advice.iter().map(recommended).collect::<Vec<_>>(),
            "turns": self.study.turns.as_ref().map(|bound| self.table.turns(self.study, bound)),
        })
    }

    fn cell(&self, cell: &Cell) -> Value {
        let params = self.study.params.iter().zip(&cell.params);
        let params: Map<String, Value> =
            params.map(|(p, value)| (p.name.clone(), json!(value))).collect();
        let mut measures = Map::new();
        for (column, summary) in self.study.columns.iter().zip(&cell.summaries) {
            let Some(s) = summary else { continue };
            measures.insert(
                column.name.clone(),
                json!({
                    "mean": s.mean, "p10": s.p10, "p50": s.p50, "p90": s.p90, "p99": s.p99,
                    "p999": s.p999, "max": s.max, "ci": s.ci,
                }),
            );
        }
        json!({"params": params, "seeds": seeds_of(cell), "measures": measures})
    }

    /// For a spreadsheet.
    pub fn csv(&self) -> String {
        let words = "seeds,measure,unit,mean,p10,p50,p90,p99,p999,max,ci_low,ci_high,\
                     failed,broken,front,recommended";
        let params = self.study.params.iter().map(|p| field(&p.name));
        let mut text = params.chain([words.to_string()]).collect::<Vec<_>>().join(",") + "\n";
        for (at, cell) in self.table.cells.iter().enumerate() {
            let best = self.advice.iter().any(|a| a.names(at));
            let judged = [
                self.finished.failed[at].to_string(),
                field(&self.broken[at].join("; ")),
                self.front[at].to_string(),
                best.to_string(),
            ];
            for (i, column) in self.study.columns.iter().enumerate() {
                let mut line: Vec<String> = cell.params.iter().map(|v| field(v)).collect();
                let unit = self.table.unit(self.study, i);
                let summary = cell.summaries[i].as_ref();
                let seeds = summary.map_or(0, |s| s.seeds);
                line.extend([seeds.to_string(), field(&column.name), unit]);
                line.extend(figures(summary));
                line.extend(judged.iter().cloned());
                text.push_str(&(line.join(",") + "\n"));
            }
        }
        text
    }

    /// The heat maps, if the study has any, each with its column but for the first.
    pub fn maps(&self) -> Vec<(Option<&str>, String)> {
        let Some(map) = &self.study.map else { return Vec::new() };
        let name =
            |at: usize, column: usize| (at > 0).then_some(self.study.columns[column].name.as_str());
        let one = |(at, column): (usize, &usize)| (name(at, *column), self.map(map, *column).svg());
        map.columns.iter().enumerate().map(one).collect()
    }

    fn map(&self, map: &kernel::study::Map, column: usize) -> Heat {
        let (unit, scale) = self.scale(column);
        let mut panels: Vec<Panel> = Vec::new();
        for (i, cell) in self.table.cells.iter().enumerate() {
            let rest = (0..self.study.params.len()).filter(|p| ![map.x, map.y].contains(p));
            let title = rest.map(|p| {
                let name = self.study.params[p].name.replace('_', " ");
                format!("{name} {}", spoken(&cell.params[p]))
            });
            let title = title.collect::<Vec<_>>().join(", ");
            let x = spoken(&cell.params[map.x]);
            let y = spoken(&cell.params[map.y]);
            let summary = cell.summaries[column].as_ref();
            let best = self.advice.iter().any(|a| a.names(i));
            let tile = Tile {
                value: summary.map(|s| (s.mean / scale * 1_000.0).round() as i64),
                text: summary.map_or("-".to_string(), |s| figure(s.mean / scale)),
                note: summary.filter(|s| s.seeds >= INTERVAL_SEEDS).map_or(String::new(), |s| {
                    format!("[{}, {}]", figure(s.ci[0] / scale), figure(s.ci[1] / scale))
                }),
                mark: match (best, self.broken[i].is_empty()) {
                    (true, _) => Mark::Best,
                    (_, false) => Mark::Broken,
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
        let of = self.study.columns[column].spoken();
        Heat {
            title: format!("{}{}", self.study.title, self.typed("   ")),
            what: format!("{of} {unit}").trim_end().to_string(),
            x: name(map.x),
            y: name(map.y),
            log: map.log,
            panels,
        }
    }
}

/// In how many seeds a cell was measured.
fn seeds_of(cell: &Cell) -> usize {
    cell.summaries.iter().flatten().map(|s| s.seeds).max().unwrap_or(0)
}

/// A mean with its interval, in units of `scale`.
pub fn interval(summary: Option<&Summary>, scale: f64) -> String {
    let Some(s) = summary else { return "-".to_string() };
    let [mean, low, high] = [s.mean, s.ci[0], s.ci[1]].map(|n| figure(n / scale));
    if low == high || s.seeds < INTERVAL_SEEDS { mean } else { format!("{mean} [{low}, {high}]") }
}

/// The figures of a line of CSV, in the order of its head; empty where nothing was measured.
fn figures(summary: Option<&Summary>) -> Vec<String> {
    let Some(s) = summary else { return vec![String::new(); 9] };
    let [low, high] = s.ci;
    let numbers = [s.mean, s.p10, s.p50, s.p90, s.p99, s.p999, s.max, low, high];
    numbers.iter().map(f64::to_string).collect()
}

/// Sets as they are typed.
fn set(sets: &[(String, String)]) -> String {
    let word =
        |(key, value): &(String, String)| format!("--set {}", quoted(&format!("{key}={value}")));
    sets.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// A field of CSV, quoted where it must be.
fn field(text: &str) -> String {
    if text.contains([',', '"', '\n']) {
        return format!("\"{}\"", text.replace('"', "\"\""));
    }
    text.to_string()
}
