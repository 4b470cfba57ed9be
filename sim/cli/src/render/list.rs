//! The output of `list`: every name that the registry and the library know. In the text, a check
//! that takes an argument is followed by `(..)`.

use std::collections::{BTreeMap, BTreeSet};

use report::table::{render_table, truncate_line, wrap_text};
use report::terminal::ColourMode;
use runner::session::Session;
use serde::Serialize;
use study::Study;

use crate::render::reference::Topic;
use crate::render::reference::programs::{self, Support};
use crate::render::reference::registered::trigger_event_groups;

/// A heading, and names with their descriptions.
type ListSection = (&'static str, Vec<(String, String)>);

/// Which names to list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Every name.
    All,
    /// Only what applies to unmodified programs.
    Programs,
}

impl Scope {
    fn includes(self, session: &Session, topic: Topic, name: &str) -> bool {
        self == Scope::All || programs::support(session.registry, topic, name) != Support::No
    }

    fn includes_scenario(self, session: &Session, name: &str) -> bool {
        self == Scope::All
            || session.library.node_of_scenario(name).is_some_and(|node| node == programs::NODE)
    }

    fn includes_study(self, session: &Session, name: &str) -> bool {
        self == Scope::All
            || Study::load(&session.library, name)
                .is_ok_and(|it| self.includes_scenario(session, &it.scenario))
    }
}

fn swarms_by_node(session: &Session, scope: Scope) -> BTreeMap<String, Vec<String>> {
    let mut swarms = session.library.swarms_by_node().unwrap_or_default();
    swarms.retain(|node, _| scope.includes(session, Topic::Node, node));
    swarms
}

/// Returns (emitters, event names).
fn event_groups(session: &Session, scope: Scope) -> Vec<(Vec<&'static str>, Vec<&'static str>)> {
    let mut groups: Vec<(Vec<&str>, Vec<&str>)> = Vec::new();
    for (mut emitters, events) in trigger_event_groups(session.registry) {
        emitters.retain(|it| {
            session.registry.node(it).is_none() || scope.includes(session, Topic::Node, it)
        });
        match groups.iter_mut().find(|(known, _)| *known == emitters) {
            Some((_, known)) => known.extend(events),
            None if emitters.is_empty() => {}
            None => groups.push((emitters, events)),
        }
    }
    groups
}

fn list_sections(session: &Session, scope: Scope) -> [ListSection; 10] {
    let library = &session.library;
    let registry = session.registry;
    let titled = |names: Vec<String>, title: &dyn Fn(&str) -> Option<String>| {
        let title = |name: &str| title(name).unwrap_or_else(|| "(unreadable)".to_string());
        names.into_iter().map(|name| (name.clone(), title(&name))).collect()
    };
    let to_owned = |topic, all: &mut dyn Iterator<Item = (&str, &str)>| {
        let all = all.filter(|(word, _)| scope.includes(session, topic, word));
        all.map(|(word, about)| (word.to_string(), about.to_string())).collect()
    };
    // Several nodes may have the same injected bug.
    let mut seen = BTreeSet::new();
    let bugs = registry.nodes.iter().flat_map(|n| n.plants).copied();
    let mut bugs = bugs.filter(|(word, _)| seen.insert(*word));
    let mut scenarios = library.scenario_names();
    scenarios.retain(|name| scope.includes_scenario(session, name));
    let mut studies = library.study_names_for_listing();
    studies.retain(|name| scope.includes_study(session, name));
    let reports = if scope == Scope::All { library.published_report_names() } else { Vec::new() };
    [
        ("scenarios", titled(scenarios, &|name| library.scenario_title(name))),
        ("suites", titled(library.suite_names(), &|name| library.scenario_title(name))),
        ("studies", titled(studies, &|name| library.study_title(name))),
        ("reports", titled(reports, &|name| library.report_title(name))),
        ("nodes", to_owned(Topic::Node, &mut registry.nodes.iter().map(|w| (w.word, w.about)))),
        (
            "workloads",
            to_owned(Topic::Workload, &mut registry.workloads.iter().map(|w| (w.word, w.about))),
        ),
        ("faults", to_owned(Topic::Fault, &mut registry.faults.iter().map(|w| (w.word, w.about)))),
        ("checks", to_owned(Topic::Check, &mut registry.checks.iter().map(|w| (w.word, w.about)))),
        ("injected bugs (--plant)", to_owned(Topic::InjectedBug, &mut bugs)),
        ("metrics", to_owned(Topic::Metric, &mut registry.measures.iter().copied())),
    ]
}

#[derive(Serialize)]
struct ListCommandJson<'a> {
    scenarios: Vec<NameAndTitleJson<'a>>,
    suites: Vec<NameAndTitleJson<'a>>,
    studies: Vec<NameAndTitleJson<'a>>,
    reports: Vec<NameAndTitleJson<'a>>,
    /// The same reports as `reports`, named by number.
    documents: Vec<NameAndTitleJson<'a>>,
    nodes: Vec<&'a str>,
    workloads: Vec<&'a str>,
    faults: Vec<&'a str>,
    checks: Vec<&'a str>,
    plants: Vec<&'a str>,
    measures: Vec<&'a str>,
    /// The scenarios that `sweep NODE` runs, by node.
    swarms: BTreeMap<String, Vec<String>>,
    /// Event names, by the node or component that emits them.
    events: BTreeMap<&'a str, Vec<&'a str>>,
}

#[derive(Serialize)]
struct NameAndTitleJson<'a> {
    name: &'a str,
    title: &'a str,
}

fn section_entries_json((_, entries): &ListSection) -> Vec<NameAndTitleJson<'_>> {
    entries.iter().map(|(name, title)| NameAndTitleJson { name, title }).collect()
}

fn entry_names((_, entries): &ListSection) -> Vec<&str> {
    entries.iter().map(|(name, _)| name.as_str()).collect()
}

/// The list as one line of JSON.
pub fn render_json(session: &Session, scope: Scope) -> String {
    let registry = session.registry;
    let [scenarios, suites, studies, reports, nodes, workloads, faults, checks, bugs, metrics] =
        &list_sections(session, scope);
    let documents = reports.1.iter().map(|(name, title)| NameAndTitleJson {
        name: registry.lookup_published_report(name).1,
        title,
    });
    let mut by_emitter: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (emitters, words) in event_groups(session, scope) {
        for emitter in emitters {
            by_emitter.entry(emitter).or_default().extend(&words);
        }
    }
    runner::json::to_json_line(&ListCommandJson {
        scenarios: section_entries_json(scenarios),
        suites: section_entries_json(suites),
        studies: section_entries_json(studies),
        reports: section_entries_json(reports),
        documents: documents.collect(),
        nodes: entry_names(nodes),
        workloads: entry_names(workloads),
        faults: entry_names(faults),
        checks: entry_names(checks),
        plants: entry_names(bugs),
        measures: entry_names(metrics),
        swarms: swarms_by_node(session, scope),
        events: by_emitter,
    })
}

/// The list as text.
pub fn render_text(session: &Session, scope: Scope) -> String {
    let registry = session.registry;
    let colour = ColourMode::for_stdout();
    let needs_argument =
        |word: &str| registry.check(word).is_some_and(|check| (check.make)(None).is_err());
    let mut text = String::new();
    for (heading, entries) in &list_sections(session, scope) {
        if entries.is_empty() && scope == Scope::Programs {
            continue;
        }
        text.push_str(&format!("{}\n", colour.bold(heading)));
        if entries.is_empty() {
            text.push_str("  none\n\n");
            continue;
        }
        let rows = entries.iter().map(|(word, about)| {
            let more = if *heading == "checks" && needs_argument(word) { "(..)" } else { "" };
            vec![format!("{word}{more}"), truncate_line(about, 68)]
        });
        text.push_str(&format!("{}\n", render_table(rows.collect(), 2, None)));
    }
    let swarms_by_node = swarms_by_node(session, scope);
    if !swarms_by_node.is_empty() {
        text.push_str(&format!("{}\n", colour.bold("swarms (sweep NODE)")));
        for (node, swarms) in swarms_by_node {
            text.push_str(&format!("  {node}\n{}", wrap_text(&swarms.join(", "), 4, 100)));
        }
        text.push('\n');
    }
    text.push_str(&format!("{}\n", colour.bold("events that can trigger a fault")));
    for (emitters, registry) in event_groups(session, scope) {
        text.push_str(&format!(
            "  {}\n{}",
            emitters.join(", "),
            wrap_text(&registry.join(", "), 4, 100)
        ));
    }
    text.push_str(&format!("\nRun `{} explain NAME` for details.\n", registry.launch_command()));
    text
}
