//! The output of `explain`: what a name means and which parameters it takes. Descriptions are read
//! from the declarations, not repeated here.
//!
//! A name with several meanings, such as an event and a setting, gets an entry for each. An unknown
//! name is a usage error that suggests similar names.

use std::collections::BTreeSet;

use host::settings::{SettingField, candidates_containing, suggest_spelling};
use host::text::is_toml;
use kernel::claims::accept::ClaimAgreement;
use kernel::claims::{ClaimRole, Provenance};
use kernel::doc::{RawValue, TomlDoc};
use kernel::error::Error;
use kernel::event::ClientEvent;
use kernel::registry::{self, BootFn, Registry};
use kernel::scenario::Scenario;
use kernel::scenario::keys::table_schemas;
use kernel::session::Session;
use kernel::study::Study;
use kernel::study::column::RateUnit;

use crate::glossary::{GLOSSARY_BY_CATEGORY, GlossaryEntry};
use crate::table::{render_table, table_row, truncate_line, wrap_text};
use crate::terminal::ColourMode;

/// The maximum number of suggestions for an unknown name.
const SUGGESTIONS_MAX: usize = 5;

/// The keywords that a fault's `on` accepts (see `Selector`), with their descriptions.
static HOST_SELECTORS: [(&str, &str); 7] = [
    (
        "leader",
        "The host that most recently reported itself as leader, or no host if none does. In a \
         broker cluster this is the controller. To target a partition leader, use `there` with \
         an event that the leader emits, such as `produce_acked`.",
    ),
    ("follower", "A random live host that is not the leader."),
    ("one", "A random live host."),
    ("minority", "A random set of hosts: the largest that is less than half of them."),
    ("majority", "A random set of hosts: the smallest that is more than half of them."),
    ("each", "All live hosts, at the same time."),
    ("there", "The host that emitted the event which triggered the fault."),
];

/// The labels of the claims in published reports, by category.
static PUBLISHED_CLAIM_TERMS: [(&str, &[GlossaryEntry]); 3] = [
    ("role of a claim", &ClaimRole::KEYWORDS),
    ("verdict of a claim", &ClaimAgreement::WORDS),
    ("provenance of a published value", &Provenance::KEYWORDS),
];

/// One meaning of a name.
#[derive(Clone, Default)]
struct ExplainEntry {
    kind: String,
    name: &'static str,
    description: String,
    parameters: Vec<SettingField>,
    /// Extra text, printed after the parameters.
    footer: String,
}

/// Renders every meaning of the name `query`. If the name is unknown, returns an error with
/// suggestions.
pub fn render_explanation(session: &Session, query: &str) -> Result<String, Error> {
    // Also accept the `table.key` form that `show` and error messages print.
    let unqualified = match query.rsplit_once('.') {
        Some((table, key)) if !table.ends_with('.') && !is_toml(query) => key,
        _ => query,
    };
    let lower = unqualified.to_lowercase();
    let is_upper_case = !is_toml(unqualified) && !unqualified.chars().any(char::is_lowercase);
    let word = if is_upper_case { lower.as_str() } else { unqualified };
    let names = session.library.scenario_names();
    let colour = ColourMode::for_stdout();
    let all =
        [registry_entries(session.registry), other_explain_entries(session.registry)].concat();
    let mut rendered: Vec<String> =
        all.iter().filter(|entry| entry.name == word).map(|entry| entry.render(colour)).collect();
    rendered.extend(render_settings_named(session.registry, word, colour));
    let mut text = rendered.join("\n");
    if names.iter().any(|n| n == word) || is_toml(word) {
        text.push_str(&explain_scenario(&*session.load_scenario(word, &[])?, colour));
    }
    let studies = session.library.study_names();
    if studies.iter().any(|n| n == word) {
        text.push_str(&explain_study(&session.library.study(word)?, colour));
    }
    let profiles = session.library.profile_names();
    if profiles.iter().any(|n| n == word) {
        text.push_str(&explain_profile(word, &session.library.profile(word)?, colour));
    }
    if text.is_empty() {
        let mut all: Vec<&str> = all.iter().map(|entry| entry.name).collect();
        let keys = setting_owners(session.registry).into_iter().flat_map(|owner| owner.1);
        all.extend(keys.map(|key| key.name));
        all.extend(names.iter().chain(&studies).chain(&profiles).map(String::as_str));
        return Err(Error::usage(format!(
            "unknown name `{word}`; {}",
            suggest_similar_names(word, all)
        )));
    }
    Ok(text)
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

/// Returns everything that has settings (nodes, workloads, faults and scenario tables), as labels
/// with their settings.
fn setting_owners(registry: &Registry) -> Vec<(String, Vec<SettingField>)> {
    let nodes = registry.nodes.iter().map(|w| (w.word, &w.fields));
    let nodes = nodes.map(|(word, fields)| (format!("`{word}`"), fields.clone()));
    let workloads = registry.workloads.iter().map(|w| (w.word, &w.fields));
    let workloads = workloads.map(|(word, fields)| (format!("workload `{word}`"), fields.clone()));
    let faults = registry.faults.iter().map(|w| (w.word, &w.fields));
    let faults = faults.map(|(word, fields)| (format!("fault `{word}`"), fields.clone()));
    let tables = table_schemas().into_iter().map(|(name, keys)| (scenario_table_label(name), keys));
    nodes.chain(workloads).chain(faults).chain(tables).collect()
}

/// Returns the label of a scenario table, for use after "a setting of".
fn scenario_table_label(table: &str) -> String {
    match table {
        "" => "every scenario".to_string(),
        "fault" => "every fault".to_string(),
        "when" => "a fault's `when`".to_string(),
        "workload" | "claim" => format!("every `[[{table}]]`"),
        name => format!("`[{name}]`"),
    }
}

/// Renders each setting named `word`. Owners with identical descriptions of it share one entry.
fn render_settings_named(registry: &Registry, word: &str, colour: ColourMode) -> Vec<String> {
    let mut found: Vec<(SettingField, Vec<String>)> = Vec::new();
    for (owner, fields) in setting_owners(registry) {
        for field in fields.into_iter().filter(|f| f.name == word) {
            match found.iter_mut().find(|(known, _)| same_description(known, &field)) {
                Some((_, labels)) => labels.push(owner.clone()),
                None => found.push((field, vec![owner.clone()])),
            }
        }
    }
    let entry = |(field, labels): &(SettingField, Vec<String>)| {
        let head = format!("{}   a setting of {}\n", colour.bold(word), labels.join(", "));
        format!("{head}{}", render_parameter_table(std::slice::from_ref(field)))
    };
    found.iter().map(entry).collect()
}

fn same_description(a: &SettingField, b: &SettingField) -> bool {
    let key = |f: &SettingField| (f.about, f.kind, f.default, f.allowed);
    key(a) == key(b)
}

/// Returns the entries for nodes, injected bugs, workloads, faults, checks and metrics.
fn registry_entries(registry: &'static Registry) -> Vec<ExplainEntry> {
    let mut all = Vec::new();
    for node in &registry.nodes {
        let fields = node.fields.clone();
        let more = render_bugs_and_checks(node);
        all.push(ExplainEntry {
            parameters: fields,
            footer: more,
            ..description_only_entry("node", node.word, node.about)
        });
        all.extend(node.plants.iter().map(|(bug, about)| {
            let about = format!(
                "{about}. A deliberate defect in node `{}`; enable it with --plant.",
                node.word
            );
            description_only_entry("injected bug", bug, &about)
        }));
    }
    for workload in &registry.workloads {
        let fields = workload.fields.clone();
        all.push(ExplainEntry {
            parameters: fields,
            ..description_only_entry("workload", workload.word, workload.about)
        });
    }
    for fault in &registry.faults {
        let common = table_schemas()
            .into_iter()
            .find(|(name, _)| *name == "fault")
            .expect("scenarios have a `fault` table")
            .1;
        let common: Vec<SettingField> = common.into_iter().filter(|f| f.name != "kind").collect();
        let more = format!("\n  settings of every fault\n{}", render_parameter_table(&common));
        let fields = fault.fields.clone();
        all.push(ExplainEntry {
            parameters: fields,
            footer: more,
            ..description_only_entry("fault", fault.word, fault.about)
        });
    }
    for check in &registry.checks {
        let kind = format!("check, {}", check.claim.word());
        // A check that requires an argument fails without one, and its error includes an example.
        let why = (check.make)(None).err();
        let more = why.map_or(String::new(), |why| format!("\n  argument: {why}\n"));
        all.push(ExplainEntry {
            footer: more,
            ..description_only_entry(&kind, check.word, check.about)
        });
    }
    all.extend(registry.measures.iter().map(|(name, meaning)| {
        let usage = "List it under [measure] columns to print it first, or compare it with a value under \
             [shows] symptoms.";
        description_only_entry("metric", name, &format!("{meaning} {usage}"))
    }));
    all
}

/// Creates an entry that has only a description.
fn description_only_entry(kind: &str, name: &'static str, about: &str) -> ExplainEntry {
    let kind = kind.to_string();
    let description = about.to_string();
    ExplainEntry { kind, name, description, ..ExplainEntry::default() }
}

/// Returns the entries for events, kinds of CPU work, selectors, glossary terms and scenario
/// tables.
fn other_explain_entries(registry: &'static Registry) -> Vec<ExplainEntry> {
    let mut all = Vec::new();
    for (emitters, words) in trigger_event_groups(registry) {
        let emitters = emitters.join(", ");
        all.extend(words.into_iter().map(|word| {
            let about = format!(
                "An event emitted by {emitters}. To trigger a fault on it, write when = \
                 {{ event = \"{word}\", nth = 1, after = \"1ms\" }}."
            );
            description_only_entry("event", word, &about)
        }));
    }
    all.extend(registry.calibrations.iter().map(|work| {
        let kind = work.kind;
        let about = work.about;
        let about = format!(
            "{about} A profile sets its cost under [cost.{kind}]; `calibrate` measures it."
        );
        description_only_entry("kind of work", kind, &about)
    }));
    all.extend(HOST_SELECTORS.iter().map(|(word, about)| {
        description_only_entry(
            "selector",
            word,
            &format!("{about} In a fault, write on = \"{word}\"."),
        )
    }));
    for (kind, words) in PUBLISHED_CLAIM_TERMS.iter().chain(GLOSSARY_BY_CATEGORY) {
        all.extend(words.iter().map(|(word, about)| description_only_entry(kind, word, about)));
    }
    for (name, parameters) in table_schemas().into_iter().filter(|(name, _)| !name.is_empty()) {
        all.push(ExplainEntry {
            parameters,
            ..description_only_entry("scenario table", name, "The table accepts these keys.")
        });
    }
    all
}

/// Renders a node's injected bugs and default checks.
fn render_bugs_and_checks(node: &registry::Definition<BootFn>) -> String {
    let mut text = String::new();
    if !node.plants.is_empty() {
        let rows = node.plants.iter().map(|(p, about)| table_row([p, about])).collect();
        text.push_str(&format!("\n  injected bugs (--plant)\n{}", render_table(rows, 4, None)));
    }
    if !node.promises.is_empty() {
        let checks = wrap_text(&node.promises.join(", "), 4, 100);
        let when = "if a scenario lists no `always` or `eventually` checks";
        text.push_str(&format!("\n  default checks, {when}\n{checks}"));
    }
    text
}

/// Returns the events that can trigger a fault, as (emitters, event names). Events with the same
/// emitters form one group.
pub(crate) fn trigger_event_groups(
    registry: &'static Registry,
) -> Vec<(Vec<&'static str>, Vec<&'static str>)> {
    let mut groups = Vec::<(Vec<&str>, Vec<&str>)>::new();
    let mut seen = BTreeSet::new();
    for word in registry.event_words().into_iter().filter(|word| seen.insert(*word)) {
        let nodes = registry.nodes.iter().filter(|n| n.events.concat().contains(&word));
        let mut emitters: Vec<&str> = nodes.map(|n| n.word).collect();
        if emitters.is_empty() {
            emitters.push(if ClientEvent::WORDS.contains(&word) { "clients" } else { "simulator" });
        }
        match groups.iter_mut().find(|(known, _)| *known == emitters) {
            Some((_, words)) => words.push(word),
            None => groups.push((emitters, vec![word])),
        }
    }
    groups
}

impl ExplainEntry {
    fn render(&self, colour: ColourMode) -> String {
        let ExplainEntry { kind, name, description, parameters: fields, footer: more } = self;
        let mut text =
            format!("{}   {kind}\n{}", colour.bold(name), wrap_text(description, 2, 100));
        if !fields.is_empty() {
            text.push_str(&format!("\n{}", render_parameter_table(fields)));
        }
        text + more
    }
}

fn render_parameter_table(fields: &[SettingField]) -> String {
    let mut rows = vec![table_row(["name", "type", "default", "allowed", "meaning"])];
    for f in fields {
        let default = if f.default.is_empty() { "-" } else { f.default };
        let allowed = f.allowed.replace('|', " ");
        let about = wrap_text(f.about, 0, 48);
        rows.push(table_row([
            f.name,
            f.kind,
            &truncate_line(default, 24),
            &truncate_line(&allowed, 24),
            about.trim_end(),
        ]));
    }
    render_table(rows, 4, None)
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
            rows.push(table_row(["tour", &format!("storm {}", shows.tour)]));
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
    let one = |key: &str| match doc.get(key).map(|item| (&item.value, &item.place)) {
        Some((RawValue::One(text), location)) => (text.clone(), location.clone()),
        _ => Default::default(),
    };
    let mut text = format!("{}   profile\n", colour.bold(name));
    let (measured, _) = one("profile.measured");
    if !measured.is_empty() {
        text.push_str(&format!("  constants that are not listed here come from `{measured}`\n"));
    }
    let mut rows = vec![table_row(["constant", "value", "meaning", "origin"])];
    for path in doc.keys().filter_map(|key| key.strip_suffix(".value")) {
        let (value, _) = one(&format!("{path}.value"));
        let (about, _) = one(&format!("{path}.about"));
        let (origin, _) = one(&format!("{path}.origin"));
        let cells = [wrap_text(&value, 0, 28), wrap_text(&about, 0, 44), wrap_text(&origin, 0, 44)];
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

    #[test]
    fn every_described_selector_parses() {
        for (word, _) in HOST_SELECTORS {
            assert_eq!(kernel::plan::Selector::parse(word, 3).map(|s| s.show()), Ok(word.into()));
        }
    }
}
