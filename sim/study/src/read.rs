//! Parses a study file. As for a scenario, all errors are reported together, each with its
//! location, and an unknown name gets the closest match as a suggestion. The cells' values are
//! validated later, when their scenarios are loaded.
//!
//! Columns keep the order in which `[measures]` lists them. The scenario is given by name. If the
//! study is loaded by path, the name is first looked up next to the study file.

use std::ops::Range;

use config::doc::{Problem, SettingsReader, TomlDoc};
use host::settings::{Keyword, Text, suggest_spelling};
use host::unit::{parse_duration, parse_size};
use runner::library::{Library, LoadError, prefer_sibling_file};
use seed::check::MetricUnit;
use seed::registry::Registry;
use seed::scenario::Compare;
use util::{Invalid, invalid};

use super::column::Column;
use super::definition::{Constraint, HeatMapSpec, RecommendationRule, Study};
use super::design::{CELLS_MAX, Param, StudyDesign};

host::settings! {
    /// The top-level keys of a study file.
    pub struct StudyTopLevelKeys {
        /// A one-line title.
        title: Text = "";
        /// The question that the study answers, and why it matters.
        about: Text = "";
        /// The name of the base scenario of all cells.
        scenario: Text = "";
        /// The seeds that every cell runs, as a half-open range A..B.
        seeds: Text = "0..20";
        /// Whether `update-results` runs this study by default. A slow study is only run when it is
        /// named.
        blessed: Keyword = "false", "true|false";
    }

    /// The scalar keys of `[recommend]`.
    pub struct RecommendKeys {
        /// The column whose mean is minimised.
        minimise: Text = "";
        /// The column that shows the cost of moving from the baseline `against` to the recommended
        /// cell.
        price: Text = "";
        /// The column that moving from the baseline to the recommended cell should reduce.
        gain: Text = "";
        /// The failure that the recommendation prevents, which occurs in a cell that violates a
        /// constraint on `gain`. If no cell shows it, none is recommended.
        prevents: Text = "";
    }

    /// The colour scale of a heat map.
    pub enum ColourScale { Linear = "linear", Log = "log" }

    /// The scalar keys of `[map]`.
    pub struct HeatMapKeys {
        /// The parameter on the horizontal axis.
        x: Text = "";
        /// The parameter on the vertical axis, from top to bottom.
        y: Text = "";
        /// The colour scale.
        scale: ColourScale = "linear";
    }
}

impl Study {
    /// Loads a study by name or path.
    pub fn load(library: &Library, name_or_path: &str) -> Result<Study, LoadError> {
        let (name, file, text) = library.read_study_file(name_or_path)?;
        let doc = TomlDoc::parse(&file, &text, "").map_err(LoadError::Data)?;
        let mut study = Study::read(&name, &doc, library.registry).map_err(LoadError::Data)?;
        prefer_sibling_file(name_or_path, &mut study.scenario);
        Ok(study)
    }
}

impl Study {
    /// Builds a study from its parsed file, or returns all the errors in it.
    pub fn read(name: &str, doc: &TomlDoc, registry: &Registry) -> Result<Study, Vec<Problem>> {
        let mut reader = SettingsReader::new(doc);
        let r = &mut reader;
        let head: StudyTopLevelKeys = r.read_settings("", "");
        for (key, text) in [("title", &head.title), ("scenario", &head.scenario)] {
            if text.0.is_empty() {
                r.add_problem(key, format!("a study needs `{key}`"));
            }
        }
        let seeds = parse_seed_range(&head.seeds.0).unwrap_or_else(|why| {
            r.add_problem("seeds", why);
            0..1
        });
        let sets = read_overrides(r);
        let params = read_params(r);
        let design = read_design(r, &params);
        let columns = read_column_definitions(r, registry);
        let constraints = read_constraints(r, &columns);
        let minimise = r.read_list("pareto", "minimise");
        let minimise =
            minimise.iter().filter_map(|n| find_column(r, "pareto.minimise", n, &columns));
        let minimise = minimise.collect();
        let recommend = read_recommendation_rule(r, &params, &columns, &constraints, &design);
        let turns = read_turns_constraint(r, &columns);
        let map = read_heat_map_spec(r, &params, &columns);
        r.finish();
        if !reader.problems.is_empty() {
            return Err(reader.problems);
        }
        Ok(Study {
            name: name.to_string(),
            title: head.title.0,
            about: head.about.0,
            scenario: head.scenario.0,
            place: key_location(doc, "scenario"),
            seeds,
            blessed: head.blessed.0 == "true",
            sets,
            sets_place: key_location(doc, "set"),
            params,
            design,
            columns,
            constraints,
            minimise,
            recommend,
            turns,
            map,
        })
    }
}

/// Returns the `file:line:column` of a key, or an empty string if it is absent.
fn key_location(doc: &TomlDoc, key: &str) -> String {
    doc.get(key).map_or(String::new(), |item| item.place.clone())
}

fn parse_seed_range(text: &str) -> Result<Range<u64>, Invalid> {
    let number = |text: &str| text.trim().replace('_', "").parse::<u64>().ok();
    match text.split_once("..").map(|(a, b)| (number(a), number(b))) {
        Some((Some(a), Some(b))) if a < b => Ok(a..b),
        _ => Err(invalid!("`{text}` is not a range of seeds; write, for example, \"0..20\"")),
    }
}

fn read_overrides(r: &mut SettingsReader<'_>) -> Vec<(String, String)> {
    let mut out = Vec::new();
    for text in r.read_list("", "set") {
        match text.split_once('=') {
            Some((key, value)) => out.push((key.trim().to_string(), value.trim().to_string())),
            None => r.add_problem("set", format!("`{text}` must have the form KEY=VALUE")),
        }
    }
    out
}

/// Returns the index of `name` in `known`, or reports it and suggests the closest match.
fn find_name(
    r: &mut SettingsReader<'_>,
    key: &str,
    noun: &str,
    name: &str,
    known: Vec<&str>,
) -> Option<usize> {
    let index = known.iter().position(|it| *it == name);
    if index.is_none() {
        let hint = match suggest_spelling(name, known.iter().copied()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("expected one of: {}", known.join(", ")),
        };
        r.add_problem(key, format!("unknown {noun} `{name}`; {hint}"));
    }
    index
}

fn find_column(r: &mut SettingsReader<'_>, key: &str, name: &str, all: &[Column]) -> Option<usize> {
    find_name(r, key, "[measures] column", name, all.iter().map(|c| c.name.as_str()).collect())
}

fn find_param(r: &mut SettingsReader<'_>, key: &str, name: &str, all: &[Param]) -> Option<usize> {
    find_name(r, key, "parameter", name, all.iter().map(|p| p.name.as_str()).collect())
}

fn read_params(r: &mut SettingsReader<'_>) -> Vec<Param> {
    let mut out: Vec<Param> = Vec::new();
    let has_cell_list = r.declare_and_count_tables("cell") > 0;
    for i in 0..r.declare_and_count_tables("param") {
        let section = format!("param.{i}");
        let name = r.read_scalar(&section, "name").unwrap_or_default();
        let keys = r.read_list(&section, "keys");
        let values = r.read_list(&section, "values");
        if r.read_scalar(&section, "max").is_some_and(|max| parse_bound(&max).is_none()) {
            r.add_problem(
                &format!("{section}.max"),
                "`max` must be a number, a duration or a size",
            );
        }
        if name.is_empty() || name.contains(['=', '.', ' ']) {
            r.add_problem(&section, "a parameter needs a `name` without spaces, dots or `=`");
        }
        if out.iter().any(|p| p.name == name) {
            r.add_problem(&section, format!("two parameters are named `{name}`"));
        }
        if keys.is_empty() {
            r.add_problem(&section, "a parameter needs `keys`, the scenario keys that it sets");
        }
        match (has_cell_list, values.is_empty()) {
            (false, true) => r.add_problem(
                &section,
                "a parameter needs `values`, unless [[cell]] tables list the cells",
            ),
            (true, false) => r.add_problem(
                &section,
                "remove `values`: the [[cell]] tables give this parameter's values",
            ),
            _ => {}
        }
        if let Some(duplicate) = (1..values.len()).find(|i| values[..*i].contains(&values[*i])) {
            r.add_problem(
                &format!("{section}.values"),
                format!("`{}` is listed twice", values[duplicate]),
            );
        }
        let location = key_location(r.doc, &format!("{section}.keys"));
        out.push(Param { name, keys, values, place: location });
    }
    if out.is_empty() {
        r.add_problem("param", "a study needs at least one [[param]]");
    }
    out
}

fn read_design(r: &mut SettingsReader<'_>, params: &[Param]) -> StudyDesign {
    let mut cells = Vec::new();
    for i in 0..r.declare_and_count_tables("cell") {
        let section = format!("cell.{i}");
        let mut cell = Vec::new();
        for param in params {
            match r.read_scalar(&section, &param.name) {
                Some(value) => cell.push(value),
                None => {
                    r.add_problem(&section, format!("this cell has no value for `{}`", param.name))
                }
            }
        }
        cells.push(cell);
    }
    let design = if cells.is_empty() { StudyDesign::Grid } else { StudyDesign::List(cells) };
    let count = design.count(params);
    if count > CELLS_MAX {
        r.add_problem("param", format!("the study has {count} cells; the limit is {CELLS_MAX}"));
    }
    design
}

fn read_column_definitions(r: &mut SettingsReader<'_>, registry: &Registry) -> Vec<Column> {
    let mut positions: Vec<(usize, usize, String)> = Vec::new();
    for name in r.doc.children("measures") {
        let location = r.doc.get(&format!("measures.{name}")).map(|item| item.place.clone());
        let mut numbers =
            location.iter().flat_map(|p| p.rsplit(':')).map(|n| n.parse().unwrap_or(0));
        let column = numbers.next().unwrap_or(0);
        let line = numbers.next().unwrap_or(0);
        positions.push((line, column, name));
    }
    positions.sort();
    let mut out = Vec::new();
    for (_, _, name) in positions {
        let key = format!("measures.{name}");
        let Some(text) = r.read_scalar("measures", &name) else { continue };
        match Column::parse(&name, &text) {
            Err(why) => r.add_problem(&key, why),
            Ok(column) if !registry.measures.iter().any(|m| m.0 == column.word) => {
                let known = registry.measures.iter().map(|m| m.0);
                r.add_problem(
                    &key,
                    seed::registry::unknown_name_error("metric", &column.word, known),
                );
                // Keep the column, so that references to it do not cause further errors.
                out.push(column);
            }
            Ok(column) => out.push(column),
        }
    }
    if out.is_empty() && r.problems.is_empty() {
        r.add_problem(
            "measures",
            "a study needs a [measures] table with entries NAME = \"METRIC\"",
        );
    }
    out
}

fn read_constraints(r: &mut SettingsReader<'_>, columns: &[Column]) -> Vec<Constraint> {
    let sections = (0..r.declare_and_count_tables("constraint")).map(|i| format!("constraint.{i}"));
    sections.filter_map(|section| read_constraint(r, &section, columns)).collect()
}

fn read_turns_constraint(r: &mut SettingsReader<'_>, columns: &[Column]) -> Option<Constraint> {
    if r.doc.has_table("turns") { read_constraint(r, "turns", columns) } else { None }
}

/// Reads the bound in the `mean` key of `section`.
fn read_constraint(
    r: &mut SettingsReader<'_>,
    section: &str,
    columns: &[Column],
) -> Option<Constraint> {
    let Some(text) = r.read_scalar(section, "mean") else {
        r.add_problem(section, "a constraint needs `mean = \"NAME <= VALUE\"`");
        return None;
    };
    let key = format!("{section}.mean");
    let Some((name, compare, value)) = Compare::split(&text) else {
        r.add_problem(&key, format!("`{text}` is not a valid constraint; write \"NAME <= VALUE\""));
        return None;
    };
    let Some((bound, unit)) = parse_bound(value) else {
        r.add_problem(&key, format!("`{value}` is not a number, a duration or a size"));
        return None;
    };
    let column = find_column(r, &key, name, columns)?;
    if unit.is_some() && columns[column].per.is_some() {
        r.add_problem(
            &key,
            format!("`{name}` is a rate, so its bound must be a plain number without a unit"),
        );
    }
    Some(Constraint { column, compare, bound, unit, text })
}

/// Parses a bound. Returns its value (milliseconds for a duration, bytes for a size) and its unit,
/// if any.
pub(super) fn parse_bound(text: &str) -> Option<(f64, Option<MetricUnit>)> {
    if let Ok(time) = parse_duration(text) {
        return Some((host::unit::nanos(time) as f64 / 1e6, Some(MetricUnit::Time)));
    }
    if let Ok(size) = parse_size(text) {
        return Some((size.0 as f64, Some(MetricUnit::Bytes)));
    }
    let plain = text.parse::<f64>().ok().filter(|n| n.is_finite());
    plain.map(|n| (n, None))
}

fn read_recommendation_rule(
    r: &mut SettingsReader<'_>,
    params: &[Param],
    columns: &[Column],
    constraints: &[Constraint],
    design: &StudyDesign,
) -> Option<RecommendationRule> {
    let head: RecommendKeys = r.read_settings("recommend", "");
    let by = r.read_list("recommend", "by");
    let by = by.iter().filter_map(|name| find_param(r, "recommend.by", name, params)).collect();
    let count = r.doc.count_tables("recommend.against");
    let sections: Vec<String> = match count {
        0 => vec!["recommend.against".to_string()],
        _ => (0..count).map(|i| format!("recommend.against.{i}")).collect(),
    };
    let cells = design.cells(params, &[]);
    let mut against = Vec::new();
    for section in sections.iter().filter(|s| r.doc.has_table(s)) {
        let row: Vec<Option<String>> =
            params.iter().map(|p| r.read_scalar(section, &p.name)).collect();
        let matches_row = |cell: &Vec<String>| {
            row.iter().zip(cell).all(|(want, value)| want.as_ref().is_none_or(|w| w == value))
        };
        if !cells.iter().any(matches_row) {
            r.add_problem(section, "no cell of this study has these values");
        }
        against.push(row);
    }
    if !r.doc.has_table("recommend") {
        return None;
    }
    let optional_column = |r: &mut SettingsReader<'_>, name: &str, text: &Text| {
        let key = format!("recommend.{name}");
        if text.0.is_empty() { None } else { find_column(r, &key, &text.0, columns) }
    };
    let cost_column = optional_column(r, "price", &head.price);
    let gain = optional_column(r, "gain", &head.gain);
    if !head.prevents.0.is_empty() && !constraints.iter().any(|c| Some(c.column) == gain) {
        r.add_problem("recommend.prevents", "`prevents` needs a `gain` column with a constraint");
    }
    if head.minimise.0.is_empty() {
        r.add_problem("recommend", "[recommend] needs `minimise = NAME`, the column to minimise");
    }
    let minimise = optional_column(r, "minimise", &head.minimise)?;
    Some(RecommendationRule { by, minimise, against, price: cost_column, gain })
}

fn read_heat_map_spec(
    r: &mut SettingsReader<'_>,
    params: &[Param],
    columns: &[Column],
) -> Option<HeatMapSpec> {
    let head: HeatMapKeys = r.read_settings("map", "");
    if !r.doc.has_table("map") {
        return None;
    }
    let x = find_param(r, "map.x", &head.x.0, params)?;
    let y = find_param(r, "map.y", &head.y.0, params)?;
    if x == y {
        r.add_problem("map.y", "`x` and `y` must not be the same parameter");
    }
    let names = r.read_list("map", "measure");
    if names.is_empty() {
        r.add_problem("map", "[map] needs `measure = NAME`, the column that determines the colour");
    }
    let columns =
        names.iter().filter_map(|name| find_column(r, "map.measure", name, columns)).collect();
    Some(HeatMapSpec { x, y, columns, log: head.scale == ColourScale::Log })
}
