//! The output of `list`: every name that the registry and the library know. In the text, a check that takes
//! an argument is followed by `(..)`.

use std::collections::{BTreeMap, BTreeSet};

use kernel::session::Session;
use serde::Serialize;

use crate::explain::events;
use crate::table::{table, truncated, wrapped};
use crate::terminal::Paint;

/// A heading, and names with their descriptions.
type Section = (&'static str, Vec<(String, String)>);

fn sections(session: &Session) -> [Section; 9] {
    let library = &session.library;
    let registry = session.registry;
    let titled = |names: Vec<String>, title: &dyn Fn(&str) -> Option<String>| {
        let title = |name: &str| title(name).unwrap_or_else(|| "(unreadable)".to_string());
        names.into_iter().map(|name| (name.clone(), title(&name))).collect()
    };
    let to_owned = |all: &mut dyn Iterator<Item = (&str, &str)>| {
        all.map(|(word, about)| (word.to_string(), about.to_string())).collect()
    };
    // Several nodes may have the same injected bug.
    let mut seen = BTreeSet::new();
    let plants = registry.nodes.iter().flat_map(|n| n.plants).copied();
    let mut plants = plants.filter(|(word, _)| seen.insert(*word));
    [
        ("scenarios", titled(library.scenario_names(), &|name| library.title(name))),
        ("studies", titled(library.study_names(), &|name| library.study_title(name))),
        ("reports", titled(library.document_names(), &|name| library.document_title(name))),
        ("nodes", to_owned(&mut registry.nodes.iter().map(|w| (w.word, w.about)))),
        ("workloads", to_owned(&mut registry.workloads.iter().map(|w| (w.word, w.about)))),
        ("faults", to_owned(&mut registry.faults.iter().map(|w| (w.word, w.about)))),
        ("checks", to_owned(&mut registry.checks.iter().map(|w| (w.word, w.about)))),
        ("injected bugs (--plant)", to_owned(&mut plants)),
        ("metrics", to_owned(&mut registry.measures.iter().copied())),
    ]
}

#[derive(Serialize)]
struct ListJson<'a> {
    scenarios: Vec<Titled<'a>>,
    studies: Vec<Titled<'a>>,
    reports: Vec<Titled<'a>>,
    /// The same reports as `reports`, named by number.
    documents: Vec<Titled<'a>>,
    nodes: Vec<&'a str>,
    workloads: Vec<&'a str>,
    faults: Vec<&'a str>,
    checks: Vec<&'a str>,
    plants: Vec<&'a str>,
    measures: Vec<&'a str>,
    /// Event names, by the node or component that emits them.
    events: BTreeMap<&'a str, Vec<&'a str>>,
}

#[derive(Serialize)]
struct Titled<'a> {
    name: &'a str,
    title: &'a str,
}

fn titled((_, entries): &Section) -> Vec<Titled<'_>> {
    entries.iter().map(|(name, title)| Titled { name, title }).collect()
}

fn names((_, entries): &Section) -> Vec<&str> {
    entries.iter().map(|(name, _)| name.as_str()).collect()
}

/// The list as one line of JSON.
pub fn json(session: &Session) -> String {
    let registry = session.registry;
    let [scenarios, studies, reports, nodes, workloads, faults, checks, plants, measures] =
        &sections(session);
    let documents =
        reports.1.iter().map(|(name, title)| Titled { name: registry.report(name).1, title });
    let mut by_emitter: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (emitters, words) in events(registry) {
        for emitter in emitters {
            by_emitter.entry(emitter).or_default().extend(&words);
        }
    }
    kernel::json::line(&ListJson {
        scenarios: titled(scenarios),
        studies: titled(studies),
        reports: titled(reports),
        documents: documents.collect(),
        nodes: names(nodes),
        workloads: names(workloads),
        faults: names(faults),
        checks: names(checks),
        plants: names(plants),
        measures: names(measures),
        events: by_emitter,
    })
}

/// The list as text.
pub fn text(session: &Session) -> String {
    let registry = session.registry;
    let paint = Paint::stdout();
    let needs_argument =
        |word: &str| registry.check(word).is_some_and(|check| (check.make)(None).is_err());
    let mut text = String::new();
    for (heading, entries) in &sections(session) {
        text.push_str(&format!("{}\n", paint.bold(heading)));
        if entries.is_empty() {
            text.push_str("  none\n\n");
            continue;
        }
        let rows = entries.iter().map(|(word, about)| {
            let more = if *heading == "checks" && needs_argument(word) { "(..)" } else { "" };
            vec![format!("{word}{more}"), truncated(about, 68)]
        });
        text.push_str(&format!("{}\n", table(rows.collect(), 2, None)));
    }
    text.push_str(&format!("{}\n", paint.bold("events that can trigger a fault")));
    for (emitters, registry) in events(registry) {
        text.push_str(&format!(
            "  {}\n{}",
            emitters.join(", "),
            wrapped(&registry.join(", "), 4, 100)
        ));
    }
    text.push_str(&format!("\nRun `{} explain NAME` for details.\n", registry.program()));
    text
}
