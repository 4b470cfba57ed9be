//! The output of `explain`: the entries of the reference that a name refers to, or a summary of the
//! scenario, study or profile of that name.
//!
//! A name with several meanings, such as an event and a setting, gets an entry for each. An unknown
//! name is a usage error that suggests similar names.

use config::doc::{RawValue, TomlDoc};
use config::text::is_toml;
use host::settings::{candidates_containing, suggest_spelling};
use report::table::{render_table, table_row, wrap_text};
use report::terminal::ColourMode;
use runner::error::Error;
use runner::session::Session;
use seed::scenario::Scenario;
use study::Study;
use study::column::RateUnit;

use crate::render::reference::terms::OTHER_SPELLINGS;
use crate::render::reference::{self, Entry, Parameter, Part, Topic};

/// The maximum number of suggestions for an unknown name.
const SUGGESTIONS_MAX: usize = 5;

/// Renders every meaning of the name `query`. If the name is unknown, returns an error with
/// suggestions.
pub(crate) fn render_explanation(
    session: &Session,
    commands: Vec<Entry>,
    query: &str,
) -> Result<String, Error> {
    let colour = ColourMode::for_stdout();
    if is_toml(query) {
        return Ok(if session.library.is_study(query) {
            explain_study(&Study::load(&session.library, query)?, colour)
        } else {
            explain_scenario(&*session.load_scenario(query, &[])?, colour)
        });
    }
    let mut all = reference::entries(session.registry, commands);
    all.extend(parameter_entries(&all));
    let render = |entry: &Entry| {
        reference::text::render(&for_terminal(entry, session.registry.launch_command()), colour)
    };
    let mut texts: Vec<String> = find(&all, query).into_iter().map(render).collect();

    let scenarios = [session.library.scenario_names(), session.library.suite_names()].concat();
    let studies = session.library.study_names();
    let profiles = session.library.profile_names();
    let is_asked = |name: &&String| name.eq_ignore_ascii_case(query);
    if let Some(name) = scenarios.iter().find(is_asked) {
        texts.push(explain_scenario(&*session.load_scenario(name, &[])?, colour));
    }
    if let Some(name) = studies.iter().find(is_asked) {
        texts.push(explain_study(&Study::load(&session.library, name)?, colour));
    }
    if let Some(name) = profiles.iter().find(is_asked) {
        texts.push(explain_profile(name, &session.library.profile(name)?, colour));
    }
    if texts.is_empty() {
        let mut names: Vec<&str> = all.iter().map(|entry| last_component(&entry.name)).collect();
        names.extend(scenarios.iter().chain(&studies).chain(&profiles).map(String::as_str));
        let hint = suggest_similar_names(&last_component(query).to_lowercase(), names);
        return Err(Error::usage(format!("unknown name `{query}`; {hint}")));
    }
    Ok(texts.join("\n"))
}

/// Returns the entries that `query` names. It may be a key as `show` and errors print it, such as
/// `fault.0.lasts`.
fn find<'a>(all: &'a [Entry], query: &str) -> Vec<&'a Entry> {
    let normalise = |name: &str| name.to_lowercase().replace([' ', '-'], "_");
    let named = |name: &str| -> Vec<&Entry> {
        let name = normalise(name);
        let taught = OTHER_SPELLINGS.iter().find(|(other, _)| *other == name).map(|it| it.1);
        let is_match = |entry: &&Entry| {
            let own = normalise(&entry.name);
            own == name || last_component(&own) == name || taught == Some(entry.name.as_str())
        };
        all.iter().filter(is_match).collect()
    };
    let path: Vec<&str> = query.split('.').filter(|it| it.parse::<u64>().is_err()).collect();
    let mut found = named(&path.join("."));
    if found.is_empty() {
        found = named(last_component(query));
    }
    if found.is_empty() {
        // The plural of a term.
        found = named(
            query
                .strip_suffix("ies")
                .map_or(query.into(), |stem| format!("{stem}y"))
                .trim_end_matches('s'),
        );
        found.retain(|entry| entry.topic == Topic::Glossary);
    }
    found
}

/// Removes the table from a key. A range such as `p5..p95` has none.
fn last_component(name: &str) -> &str {
    match name.rsplit_once('.') {
        Some((table, key)) if !table.ends_with('.') => key,
        _ => name,
    }
}

/// Returns an entry for each setting of a node, workload or fault. Owners with identical
/// descriptions of a setting share its entry.
fn parameter_entries(all: &[Entry]) -> Vec<Entry> {
    let mut found: Vec<(&Parameter, Vec<String>)> = Vec::new();
    for owner in
        all.iter().filter(|it| matches!(it.topic, Topic::Node | Topic::Workload | Topic::Fault))
    {
        for parameter in owner.parameters() {
            let label = format!("{} `{}`", owner.kind, owner.name);
            match found.iter_mut().find(|(known, _)| *known == parameter) {
                Some((_, labels)) => labels.push(label),
                None => found.push((parameter, vec![label])),
            }
        }
    }
    let entries = found.into_iter().map(|(parameter, labels)| {
        let kind = format!("a setting of {}", labels.join(", "));
        Entry::new(Topic::Other, &kind, &parameter.name, &parameter.description)
            .with([Part::Fact("Value", parameter.summary())])
    });
    entries.collect()
}

/// Adds what the entry's page says once in its introduction, and leaves a command's flags to `help`.
fn for_terminal(entry: &Entry, program: &str) -> Entry {
    let mut entry = entry.clone();
    let hint = match entry.topic {
        Topic::Command if !entry.parts.is_empty() => {
            entry.parts.clear();
            Part::Fact("Usage and flags", format!("`{program} help {}`", entry.name))
        }
        Topic::Fault if entry.kind == "fault" => Part::Fact(
            "Keys of every fault",
            "`on`, `when`, `lasts`, `chance` and `times`; see `explain fault`".into(),
        ),
        Topic::Metric => Part::Fact(
            "Use",
            "in `measure.columns` to print it first, or in `shows.symptoms` to compare it".into(),
        ),
        _ => return entry,
    };
    entry.parts.insert(0, hint);
    entry
}

/// Returns a hint for an unknown name, with the most similar known names first.
fn suggest_similar_names(word: &str, mut words: Vec<&str>) -> String {
    let mut near = Vec::new();
    while let Some(next) = suggest_spelling(word, words.iter().copied())
        && near.len() < SUGGESTIONS_MAX
    {
        words.retain(|w| *w != next);
        near.push(format!("`{next}`"));
    }
    let longer = candidates_containing(word, words).into_iter().map(|w| format!("`{w}`"));
    near.extend(longer.take(SUGGESTIONS_MAX.saturating_sub(near.len())));
    match near.as_slice() {
        [] => "run `list` to see the available names".to_string(),
        [one] => format!("did you mean {one}?"),
        [many @ .., last] => format!("did you mean {} or {last}?", many.join(", ")),
    }
}

fn explain_scenario(s: &Scenario, colour: ColourMode) -> String {
    let mut text = format!("{}   scenario\n", colour.bold(&s.name));
    text.push_str(&format!("  {}\n\n", s.head.title.0));
    text.push_str(&wrap_text(&s.head.about.0, 2, 100));
    let checks: Vec<&str> = s.checks.iter().map(|c| c.text.as_str()).collect();
    let mut rows = vec![
        vec![
            "node".to_string(),
            format!(
                "{}, {}",
                s.cluster.node.0,
                host::human::count_with_noun(s.cluster.hosts, "hosts")
            ),
        ],
        table_row(["profile", &s.head.profile.0]),
        table_row(["checks", wrap_text(&checks.join(", "), 0, 88).trim_end()]),
    ];
    if let Some(shows) = &s.shows {
        let symptoms: Vec<&str> = shows.symptoms.iter().map(|x| x.0.as_str()).collect();
        rows.push(table_row(["shows", &symptoms.join(", ")]));
        rows.push(table_row(["fix", shows.cure.as_deref().unwrap_or("-")]));
        if shows.tour > 0 {
            rows.push(table_row(["tour", &format!("failure {}", shows.tour)]));
        }
    }
    let claims: Vec<String> = s.claims.rows.iter().map(|row| row.name()).collect();
    if !claims.is_empty() {
        let seeds = format!("{} (seeds 0..{})", claims.join(", "), s.claims.seeds);
        rows.push(table_row(["claims", wrap_text(&seeds, 0, 88).trim_end()]));
    }
    rows.push(vec![
        "ci".to_string(),
        format!("seeds 0..{} in at most {} s", s.ci.seeds, s.ci.seconds),
    ]);
    text.push_str(&format!("\n{}", render_table(rows, 2, None)));
    text
}

fn explain_study(s: &Study, colour: ColourMode) -> String {
    let mut text = format!("{}   study\n", colour.bold(&s.name));
    text.push_str(&format!("  {}\n\n", s.title));
    text.push_str(&wrap_text(&s.about, 2, 100));
    let cells = s.design.count(&s.params);
    let mut rows = vec![
        table_row(["scenario", &s.scenario]),
        vec!["cells".to_string(), format!("{cells}, seeds {}..{}", s.seeds.start, s.seeds.end)],
    ];
    for param in &s.params {
        let values = match param.values.as_slice() {
            [] => "set per cell".to_string(),
            values => wrap_text(&values.join(", "), 0, 80).trim_end().to_string(),
        };
        rows.push(vec![param.name.clone(), format!("{values}\nsets {}", param.keys.join(", "))]);
    }
    for column in &s.columns {
        let per = match column.per {
            None => "",
            Some(RateUnit::Hour) => " per hour of load",
            Some(RateUnit::Second) => " per second of load",
        };
        rows.push(vec![column.name.clone(), format!("metric {}{per}", column.word)]);
    }
    for bound in &s.constraints {
        rows.push(table_row(["constraint", &bound.text]));
    }
    text.push_str(&format!("\n{}", render_table(rows, 2, None)));
    text
}

/// Renders a hardware profile or a set of measured costs: every constant with its value, meaning
/// and origin.
fn explain_profile(name: &str, doc: &TomlDoc, colour: ColourMode) -> String {
    let one = |key: &str| match doc.get(key).map(|item| &item.value) {
        Some(RawValue::One(text)) => text.clone(),
        _ => String::new(),
    };
    let mut text = format!("{}   profile\n", colour.bold(name));
    let measured = one("profile.measured");
    if !measured.is_empty() {
        text.push_str(&format!("  constants that are not listed here come from `{measured}`\n"));
    }
    let mut rows = vec![table_row(["constant", "value", "meaning", "origin"])];
    for path in doc.keys().filter_map(|key| key.strip_suffix(".value")) {
        let cell = |key: &str, width| wrap_text(&one(&format!("{path}.{key}")), 0, width);
        let cells = [cell("value", 28), cell("about", 44), cell("origin", 44)];
        let [value, about, origin] = cells.each_ref().map(|c| c.trim_end());
        rows.push(table_row([path.trim_start_matches("profile."), value, about, origin]));
    }
    text.push_str(&format!("\n{}", render_table(rows, 2, None)));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_name_suggests_the_nearest_first() {
        let words = vec!["leases", "crash", "lease_reads", "converged"];
        assert_eq!(
            suggest_similar_names("lease", words.clone()),
            "did you mean `leases` or `lease_reads`?"
        );
        assert_eq!(suggest_similar_names("zzzzqq", words), "run `list` to see the available names");
    }
}
