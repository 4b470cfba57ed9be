//! The output of `explain`: what a name means and which parameters it takes. Descriptions are read
//! from the declarations, not repeated here.
//!
//! A name with several meanings, such as an event and a setting, gets an entry for each. An unknown
//! name is a usage error that suggests similar names.

use std::collections::BTreeSet;

use host::settings::{Field, containing, nearest};
use host::text::is_toml;
use kernel::claims::accept::Verdict;
use kernel::claims::{Provenance, Role};
use kernel::doc::{Doc, Value};
use kernel::error::Error;
use kernel::event::ClientEvent;
use kernel::registry::{self, Boot, Registry};
use kernel::scenario::Scenario;
use kernel::scenario::keys::tables;
use kernel::session::Session;
use kernel::study::Study;
use kernel::study::column::Per;

use crate::glossary::{CATEGORIES, Definition};
use crate::table::{row, table, truncated, wrapped};
use crate::terminal::Paint;

/// The maximum number of suggestions for an unknown name.
const SUGGESTIONS_MAX: usize = 5;

/// The keywords that a fault's `on` accepts (see `Selector`), with their descriptions.
static SELECTORS: [(&str, &str); 7] = [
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
static CLAIM_LABELS: [(&str, &[Definition]); 3] = [
    ("role of a claim", &Role::WORDS),
    ("verdict of a claim", &Verdict::WORDS),
    ("provenance of a published value", &Provenance::WORDS),
];

/// One meaning of a name.
#[derive(Clone, Default)]
struct Entry {
    kind: String,
    word: &'static str,
    about: String,
    fields: Vec<Field>,
    /// Extra text, printed after the parameters.
    footer: String,
}

/// Renders every meaning of the name `query`. If the name is unknown, returns an error with
/// suggestions.
pub fn text(session: &Session, query: &str) -> Result<String, Error> {
    // Also accept the `table.key` form that `show` and error messages print.
    let unqualified = match query.rsplit_once('.') {
        Some((table, key)) if !table.ends_with('.') && !is_toml(query) => key,
        _ => query,
    };
    let lower = unqualified.to_lowercase();
    let is_upper_case = !is_toml(unqualified) && !unqualified.chars().any(char::is_lowercase);
    let word = if is_upper_case { lower.as_str() } else { unqualified };
    let names = session.library.scenario_names();
    let paint = Paint::stdout();
    let all = [registry_entries(session.registry), other_entries(session.registry)].concat();
    let mut rendered: Vec<String> =
        all.iter().filter(|entry| entry.word == word).map(|entry| entry.render(paint)).collect();
    rendered.extend(settings(session.registry, word, paint));
    let mut text = rendered.join("\n");
    if names.iter().any(|n| n == word) || is_toml(word) {
        text.push_str(&scenario(&*session.scenario(word, &[])?, paint));
    }
    let studies = session.library.study_names();
    if studies.iter().any(|n| n == word) {
        text.push_str(&study(&session.library.study(word)?, paint));
    }
    let profiles = session.library.profile_names();
    if profiles.iter().any(|n| n == word) {
        text.push_str(&profile(word, &session.library.profile(word)?, paint));
    }
    if text.is_empty() {
        let mut all: Vec<&str> = all.iter().map(|entry| entry.word).collect();
        let keys = setting_owners(session.registry).into_iter().flat_map(|owner| owner.1);
        all.extend(keys.map(|key| key.name));
        all.extend(names.iter().chain(&studies).chain(&profiles).map(String::as_str));
        return Err(Error::usage(format!("unknown name `{word}`; {}", suggestions(word, all))));
    }
    Ok(text)
}

/// Returns a hint for an unknown name, with the most similar known names first.
fn suggestions(word: &str, mut words: Vec<&str>) -> String {
    let mut near = Vec::new();
    while let Some(next) = nearest(word, words.iter().copied())
        && near.len() < SUGGESTIONS_MAX
    {
        words.retain(|w| *w != next);
        near.push(format!("`{next}`"));
    }
    let longer = containing(word, words).into_iter().map(|w| format!("`{w}`"));
    near.extend(longer.take(SUGGESTIONS_MAX.saturating_sub(near.len())));
    match near.as_slice() {
        [] => "run `list` to see the available names".to_string(),
        [one] => format!("did you mean {one}?"),
        [many @ .., last] => format!("did you mean {} or {last}?", many.join(", ")),
    }
}

/// Returns everything that has settings (nodes, workloads, faults and scenario tables), as labels
/// with their settings.
fn setting_owners(registry: &Registry) -> Vec<(String, Vec<Field>)> {
    let nodes = registry.nodes.iter().map(|w| (w.word, &w.fields));
    let nodes = nodes.map(|(word, fields)| (format!("`{word}`"), fields.clone()));
    let workloads = registry.workloads.iter().map(|w| (w.word, &w.fields));
    let workloads = workloads.map(|(word, fields)| (format!("workload `{word}`"), fields.clone()));
    let faults = registry.faults.iter().map(|w| (w.word, &w.fields));
    let faults = faults.map(|(word, fields)| (format!("fault `{word}`"), fields.clone()));
    let tables = tables().into_iter().map(|(name, keys)| (table_label(name), keys));
    nodes.chain(workloads).chain(faults).chain(tables).collect()
}

/// Returns the label of a scenario table, for use after "a setting of".
fn table_label(table: &str) -> String {
    match table {
        "" => "every scenario".to_string(),
        "fault" => "every fault".to_string(),
        "when" => "a fault's `when`".to_string(),
        "workload" | "claim" => format!("every `[[{table}]]`"),
        name => format!("`[{name}]`"),
    }
}

/// Renders each setting named `word`. Owners with identical descriptions of it share one entry.
fn settings(registry: &Registry, word: &str, paint: Paint) -> Vec<String> {
    let mut found: Vec<(Field, Vec<String>)> = Vec::new();
    for (owner, fields) in setting_owners(registry) {
        for field in fields.into_iter().filter(|f| f.name == word) {
            match found.iter_mut().find(|(known, _)| same_description(known, &field)) {
                Some((_, labels)) => labels.push(owner.clone()),
                None => found.push((field, vec![owner.clone()])),
            }
        }
    }
    let entry = |(field, labels): &(Field, Vec<String>)| {
        let head = format!("{}   a setting of {}\n", paint.bold(word), labels.join(", "));
        format!("{head}{}", parameters(std::slice::from_ref(field)))
    };
    found.iter().map(entry).collect()
}

fn same_description(a: &Field, b: &Field) -> bool {
    let key = |f: &Field| (f.about, f.kind, f.default, f.allowed);
    key(a) == key(b)
}

/// Returns the entries for nodes, injected bugs, workloads, faults, checks and metrics.
fn registry_entries(registry: &'static Registry) -> Vec<Entry> {
    let mut all = Vec::new();
    for node in &registry.nodes {
        let fields = node.fields.clone();
        let more = bugs_and_default_checks(node);
        all.push(Entry { fields, footer: more, ..simple_entry("node", node.word, node.about) });
        all.extend(node.plants.iter().map(|(plant, about)| {
            let about = format!(
                "{about}. A deliberate defect in node `{}`; enable it with --plant.",
                node.word
            );
            simple_entry("injected bug", plant, &about)
        }));
    }
    for workload in &registry.workloads {
        let fields = workload.fields.clone();
        all.push(Entry { fields, ..simple_entry("workload", workload.word, workload.about) });
    }
    for fault in &registry.faults {
        let common = tables()
            .into_iter()
            .find(|(name, _)| *name == "fault")
            .expect("scenarios have a `fault` table")
            .1;
        let common: Vec<Field> = common.into_iter().filter(|f| f.name != "kind").collect();
        let more = format!("\n  settings of every fault\n{}", parameters(&common));
        let fields = fault.fields.clone();
        all.push(Entry { fields, footer: more, ..simple_entry("fault", fault.word, fault.about) });
    }
    for check in &registry.checks {
        let kind = format!("check, {}", check.claim.word());
        // A check that requires an argument fails without one, and its error includes an example.
        let why = (check.make)(None).err();
        let more = why.map_or(String::new(), |why| format!("\n  argument: {why}\n"));
        all.push(Entry { footer: more, ..simple_entry(&kind, check.word, check.about) });
    }
    all.extend(registry.measures.iter().map(|(name, meaning)| {
        let usage = "List it under [measure] columns to print it first, or compare it with a value under \
             [shows] symptoms.";
        simple_entry("metric", name, &format!("{meaning} {usage}"))
    }));
    all
}

/// Creates an entry that has only a description.
fn simple_entry(kind: &str, word: &'static str, about: &str) -> Entry {
    let kind = kind.to_string();
    let about = about.to_string();
    Entry { kind, word, about, ..Entry::default() }
}

/// Returns the entries for events, kinds of CPU work, selectors, glossary terms and scenario
/// tables.
fn other_entries(registry: &'static Registry) -> Vec<Entry> {
    let mut all = Vec::new();
    for (emitters, words) in events(registry) {
        let emitters = emitters.join(", ");
        all.extend(words.into_iter().map(|word| {
            let about = format!(
                "An event emitted by {emitters}. To trigger a fault on it, write when = \
                 {{ event = \"{word}\", nth = 1, after = \"1ms\" }}."
            );
            simple_entry("event", word, &about)
        }));
    }
    all.extend(registry.calibrations.iter().map(|work| {
        let kind = work.kind;
        let about = work.about;
        let about = format!(
            "{about} A profile sets its cost under [cost.{kind}]; `calibrate` measures it."
        );
        simple_entry("kind of work", kind, &about)
    }));
    all.extend(SELECTORS.iter().map(|(word, about)| {
        simple_entry("selector", word, &format!("{about} In a fault, write on = \"{word}\"."))
    }));
    for (kind, words) in CLAIM_LABELS.iter().chain(CATEGORIES) {
        all.extend(words.iter().map(|(word, about)| simple_entry(kind, word, about)));
    }
    for (name, fields) in tables().into_iter().filter(|(name, _)| !name.is_empty()) {
        all.push(Entry {
            fields,
            ..simple_entry("scenario table", name, "The table accepts these keys.")
        });
    }
    all
}

/// Renders a node's injected bugs and default checks.
fn bugs_and_default_checks(node: &registry::Definition<Boot>) -> String {
    let mut text = String::new();
    if !node.plants.is_empty() {
        let rows = node.plants.iter().map(|(p, about)| row([p, about])).collect();
        text.push_str(&format!("\n  injected bugs (--plant)\n{}", table(rows, 4, None)));
    }
    if !node.promises.is_empty() {
        let checks = wrapped(&node.promises.join(", "), 4, 100);
        let when = "if a scenario lists no `always` or `eventually` checks";
        text.push_str(&format!("\n  default checks, {when}\n{checks}"));
    }
    text
}

/// Returns the events that can trigger a fault, as (emitters, event names). Events with the same
/// emitters form one group.
pub(crate) fn events(registry: &'static Registry) -> Vec<(Vec<&'static str>, Vec<&'static str>)> {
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

impl Entry {
    fn render(&self, paint: Paint) -> String {
        let Entry { kind, word, about, fields, footer: more } = self;
        let mut text = format!("{}   {kind}\n{}", paint.bold(word), wrapped(about, 2, 100));
        if !fields.is_empty() {
            text.push_str(&format!("\n{}", parameters(fields)));
        }
        text + more
    }
}

fn parameters(fields: &[Field]) -> String {
    let mut rows = vec![row(["name", "type", "default", "allowed", "meaning"])];
    for f in fields {
        let default = if f.default.is_empty() { "-" } else { f.default };
        let allowed = f.allowed.replace('|', " ");
        let about = wrapped(f.about, 0, 48);
        rows.push(row([
            f.name,
            f.kind,
            &truncated(default, 24),
            &truncated(&allowed, 24),
            about.trim_end(),
        ]));
    }
    table(rows, 4, None)
}

fn scenario(s: &Scenario, paint: Paint) -> String {
    let mut text = format!("{}   scenario\n", paint.bold(&s.name));
    text.push_str(&format!("  {}\n\n", s.head.title.0));
    text.push_str(&wrapped(&s.head.about.0, 2, 100));
    let checks: Vec<&str> = s.checks.iter().map(|c| c.text.as_str()).collect();
    let mut rows = vec![
        vec![
            "node".to_string(),
            format!("{}, {}", s.cluster.node.0, host::human::counted(s.cluster.hosts, "hosts")),
        ],
        row(["profile", &s.head.profile.0]),
        row(["checks", wrapped(&checks.join(", "), 0, 88).trim_end()]),
    ];
    if let Some(shows) = &s.shows {
        let symptoms: Vec<&str> = shows.symptoms.iter().map(|x| x.0.as_str()).collect();
        rows.push(row(["shows", &symptoms.join(", ")]));
        rows.push(row(["fix", shows.cure.as_deref().unwrap_or("-")]));
        if shows.tour > 0 {
            rows.push(row(["tour", &format!("storm {}", shows.tour)]));
        }
    }
    let claims: Vec<String> = s.claims.rows.iter().map(|row| row.name()).collect();
    if !claims.is_empty() {
        let seeds = format!("{} (seeds 0..{})", claims.join(", "), s.claims.seeds);
        rows.push(row(["claims", wrapped(&seeds, 0, 88).trim_end()]));
    }
    rows.push(vec![
        "ci".to_string(),
        format!("seeds 0..{} in at most {} s", s.ci.seeds, s.ci.seconds),
    ]);
    text.push_str(&format!("\n{}", table(rows, 2, None)));
    text
}

fn study(s: &Study, paint: Paint) -> String {
    let mut text = format!("{}   study\n", paint.bold(&s.name));
    text.push_str(&format!("  {}\n\n", s.title));
    text.push_str(&wrapped(&s.about, 2, 100));
    let cells = s.design.count(&s.params);
    let mut rows = vec![
        row(["scenario", &s.scenario]),
        vec!["cells".to_string(), format!("{cells}, seeds {}..{}", s.seeds.start, s.seeds.end)],
    ];
    for param in &s.params {
        let values = match param.values.as_slice() {
            [] => "set per cell".to_string(),
            values => wrapped(&values.join(", "), 0, 80).trim_end().to_string(),
        };
        rows.push(vec![param.name.clone(), format!("{values}\nsets {}", param.keys.join(", "))]);
    }
    for column in &s.columns {
        let per = match column.per {
            None => "",
            Some(Per::Hour) => " per hour of load",
            Some(Per::Second) => " per second of load",
        };
        rows.push(vec![column.name.clone(), format!("metric {}{per}", column.word)]);
    }
    for bound in &s.constraints {
        rows.push(row(["constraint", &bound.text]));
    }
    text.push_str(&format!("\n{}", table(rows, 2, None)));
    text
}

/// Renders a hardware profile or a set of measured costs: every constant with its value, meaning
/// and origin.
fn profile(name: &str, doc: &Doc, paint: Paint) -> String {
    let one = |key: &str| match doc.get(key).map(|item| (&item.value, &item.place)) {
        Some((Value::One(text), place)) => (text.clone(), place.clone()),
        _ => Default::default(),
    };
    let mut text = format!("{}   profile\n", paint.bold(name));
    let (measured, _) = one("profile.measured");
    if !measured.is_empty() {
        text.push_str(&format!("  constants that are not listed here come from `{measured}`\n"));
    }
    let mut rows = vec![row(["constant", "value", "meaning", "origin"])];
    for path in doc.keys().filter_map(|key| key.strip_suffix(".value")) {
        let (value, _) = one(&format!("{path}.value"));
        let (about, _) = one(&format!("{path}.about"));
        let (origin, _) = one(&format!("{path}.origin"));
        let cells = [wrapped(&value, 0, 28), wrapped(&about, 0, 44), wrapped(&origin, 0, 44)];
        let [value, about, origin] = cells.each_ref().map(|c| c.trim_end());
        rows.push(row([path.trim_start_matches("profile."), value, about, origin]));
    }
    text.push_str(&format!("\n{}", table(rows, 2, None)));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_name_suggests_the_nearest_first() {
        let words = vec!["leases", "crash", "lease_reads", "converged"];
        assert_eq!(suggestions("lease", words.clone()), "did you mean `leases` or `lease_reads`?");
        assert_eq!(suggestions("zzzzqq", words), "run `list` to see the available names");
    }

    #[test]
    fn every_described_selector_parses() {
        for (word, _) in SELECTORS {
            assert_eq!(kernel::plan::Selector::parse(word, 3).map(|s| s.show()), Ok(word.into()));
        }
    }
}
