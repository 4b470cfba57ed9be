//! `list`: the words there are. In JSON `{scenarios: [{name, title}], studies: [{name, title}], reports:
//! [{name, title}], documents: the same with their numbers, nodes, workloads, faults, checks, plants,
//! measures, events: {who records them: [word]}}`, where the others are lists of words. For people a check
//! that takes an argument is followed by `(..)`, and events stand last: what a fault can wait for.
//!
//! The lists are the registry's own, so a word that is listed is a word that works; `explain` tells more.

use std::collections::{BTreeMap, BTreeSet};

use kernel::outcome::exit;
use kernel::registry::Registry;
use serde_json::{Map, Value, json};

use crate::args::{Format, List};
use crate::explain::events;
use kernel::error::Error;
use kernel::session::Session;
use report::table::{short, table, wrapped};
use report::terminal::{Paint, out};

/// A heading, and words with what they mean.
type Section = (&'static str, Vec<(String, String)>);

/// How many of the sections, from the first on, are of files with titles.
const TITLED: usize = 3;

/// Prints all words.
pub fn list(session: &Session, args: &List) -> Result<i32, Error> {
    let sections = sections(session);
    out(&match args.format {
        Format::Json => format!("{}\n", as_json(session.registry, &sections)),
        Format::Human => as_text(session.registry, &sections),
    });
    Ok(exit::OK)
}

fn sections(session: &Session) -> [Section; 9] {
    let library = &session.library;
    let words = session.registry;
    let titled = |names: Vec<String>, title: &dyn Fn(&str) -> Option<String>| {
        let title = |name: &str| title(name).unwrap_or_else(|| "(unreadable)".to_string());
        names.into_iter().map(|name| (name.clone(), title(&name))).collect()
    };
    let own = |all: &mut dyn Iterator<Item = (&str, &str)>| {
        all.map(|(word, about)| (word.to_string(), about.to_string())).collect()
    };
    // Nodes may share plants.
    let mut seen = BTreeSet::new();
    let plants = words.nodes.iter().flat_map(|n| n.plants).copied();
    let mut plants = plants.filter(|(word, _)| seen.insert(*word));
    [
        ("scenarios", titled(library.scenario_names(), &|name| library.title(name))),
        ("studies", titled(library.study_names(), &|name| library.study_title(name))),
        ("reports", titled(library.document_names(), &|name| library.document_title(name))),
        ("nodes", own(&mut words.nodes.iter().map(|w| (w.word, w.about)))),
        ("workloads", own(&mut words.workloads.iter().map(|w| (w.word, w.about)))),
        ("faults", own(&mut words.faults.iter().map(|w| (w.word, w.about)))),
        ("checks", own(&mut words.checks.iter().map(|w| (w.word, w.about)))),
        ("plants", own(&mut plants)),
        ("measures", own(&mut words.measures.iter().copied())),
    ]
}

fn as_json(words: &'static Registry, sections: &[Section]) -> Value {
    let named = |all: &[(String, String)], name: &dyn Fn(&str) -> String| -> Value {
        all.iter().map(|(n, title)| json!({"name": name(n), "title": title})).collect()
    };
    let mut object = Map::new();
    for (i, (heading, entries)) in sections.iter().enumerate() {
        let list = match i < TITLED {
            true => named(entries, &str::to_string),
            false => entries.iter().map(|(word, _)| json!(word)).collect(),
        };
        object.insert((*heading).to_string(), list);
    }
    let numbered = named(&sections[TITLED - 1].1, &|name| words.report(name).1.to_string());
    object.insert("documents".to_string(), numbered);
    let mut by: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (recorders, words) in events(words) {
        recorders.into_iter().for_each(|who| by.entry(who).or_default().extend(&words));
    }
    object.insert("events".to_string(), json!(by));
    Value::Object(object)
}

fn as_text(words: &'static Registry, sections: &[Section]) -> String {
    let paint = Paint::stdout();
    let takes = |word: &str| words.check(word).is_some_and(|check| (check.make)(None).is_err());
    let mut text = String::new();
    for (heading, entries) in sections {
        text.push_str(&format!("{}\n", paint.bold(heading)));
        if entries.is_empty() {
            text.push_str("  none\n\n");
            continue;
        }
        let rows = entries.iter().map(|(word, about)| {
            let more = if *heading == "checks" && takes(word) { "(..)" } else { "" };
            vec![format!("{word}{more}"), short(about, 68)]
        });
        text.push_str(&format!("{}\n", table(rows.collect(), 2, None)));
    }
    text.push_str(&format!("{}\n", paint.bold("events that a fault can wait for")));
    for (who, words) in events(words) {
        text.push_str(&format!("  {}\n{}", who.join(", "), wrapped(&words.join(", "), 4, 100)));
    }
    text.push_str(&format!("\n`{} explain WORD` says more about one of them.\n", words.program()));
    text
}
