//! Seeds that tests and the manual need for a particular property, recorded by name in `seeds.txt`.
//!
//! One test defines the property with [`seed_with_property`]. A normal run checks the recorded seed
//! and does not search. Update mode keeps the recorded seed if it still has the property, and
//! otherwise records the first candidate that has it. Other tests use the seed through
//! [`recorded_seed`].

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::update;

const SEEDS_FILE: &str = "sim/tests/seeds.txt";
const SEEDS_FILE_HEADER: &str = "# Name and seed. Written by sim/regenerate; see seeds.rs.\n";

/// The workspace's directory. The tests of the example node use this module too.
fn workspace_root() -> &'static Path {
    let mut directories = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    directories.find(|directory| directory.join(SEEDS_FILE).exists()).expect("the seed file exists")
}

fn parse_seeds_file(text: &str) -> BTreeMap<&str, u64> {
    let entry = |line| {
        let (name, seed) = str::split_once(line, ' ')?;
        Some((name, seed.parse().ok()?))
    };
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| entry(line).unwrap_or_else(|| panic!("{SEEDS_FILE}: bad line `{line}`")))
        .collect()
}

/// Returns the seed recorded under `name`, if there is one.
pub fn find_recorded_seed(name: &str) -> Option<u64> {
    let text =
        fs::read_to_string(workspace_root().join(SEEDS_FILE)).expect("the seed file is readable");
    parse_seeds_file(&text).get(name).copied()
}

/// Returns the seed recorded under `name`. Panics if there is none.
pub fn recorded_seed(name: &str) -> u64 {
    find_recorded_seed(name)
        .unwrap_or_else(|| panic!("{SEEDS_FILE} has no `{name}`; run sim/regenerate"))
}

/// Records `seed` under `name`.
pub fn save_named_seed(name: &str, seed: u64) {
    update::edit_file(&workspace_root().join(SEEDS_FILE), |text| {
        let mut seeds = parse_seeds_file(text);
        seeds.insert(name, seed);
        let lines: String = seeds.iter().map(|(name, seed)| format!("{name} {seed}\n")).collect();
        format!("{SEEDS_FILE_HEADER}{lines}")
    });
}

/// Returns the seed named `name` after checking that it has `property`. Only update mode tries
/// `candidates`.
///
/// Restrict `property` to conditions that depend on chance, and afterwards assert what must hold
/// for any such seed. Otherwise the search would skip the seeds that expose a bug.
pub fn seed_with_property(
    name: &str,
    candidates: impl IntoIterator<Item = u64>,
    mut property: impl FnMut(u64) -> bool,
) -> u64 {
    update::assert_test_name_contains("some_seed");
    if !update::is_update_mode() {
        let seed = recorded_seed(name);
        assert!(
            property(seed),
            "seed {seed} no longer has the property `{name}`; {}",
            update::REGENERATE_HINT
        );
        return seed;
    }
    search_from_recorded_seed(name, candidates, property)
}

/// Like [`seed_with_property`], but tries `candidates` whenever the recorded seed lacks the property.
/// A run of programs also depends on the machine's compiler and libraries.
pub fn search_from_recorded_seed(
    name: &str,
    candidates: impl IntoIterator<Item = u64>,
    mut property: impl FnMut(u64) -> bool,
) -> u64 {
    update::assert_test_name_contains("some_seed");
    let recorded = find_recorded_seed(name);
    let others = candidates.into_iter().filter(|seed| Some(*seed) != recorded);
    let found = recorded.into_iter().chain(others).find(|seed| property(*seed));
    let seed = found.unwrap_or_else(|| panic!("no candidate seed has the property `{name}`"));
    if update::is_update_mode() {
        save_named_seed(name, seed);
    }
    seed
}

/// Asserts that each `{}` is `seed` wherever `template` occurs in the manual, the measured results
/// or the browser tests. Update mode substitutes `seed` there.
pub fn assert_docs_cite_seed(template: &str, seed: u64) {
    let mut files = vec![workspace_root().join("README.md")];
    for directory in ["sim/docs", "results/measured", ".ci/browser"] {
        let entries = fs::read_dir(workspace_root().join(directory)).expect("the directory exists");
        files.extend(entries.map(|entry| entry.expect("a directory entry").path()));
    }
    let is_text = |path: &&PathBuf| path.extension().is_some_and(|e| e == "md" || e == "js");
    let quote = template.replace("{}", &seed.to_string());
    let mut quoted = false;
    for path in files.iter().filter(is_text) {
        if update::is_update_mode() {
            update::edit_file(path, |text| replace_cited_seeds(text, template, &quote));
        }
        let text = fs::read_to_string(path).expect("a page is readable");
        let current = replace_cited_seeds(&text, template, &quote) == text;
        assert!(current, "{} should contain `{quote}`; run sim/regenerate", path.display());
        quoted |= text.contains(&quote);
    }
    assert!(quoted, "no page quotes `{template}` any more");
}

/// Replaces each occurrence of `template`, in which `{}` matches any number, with `quote`.
fn replace_cited_seeds(text: &str, template: &str, quote: &str) -> String {
    let (prefix, rest) = template.split_once("{}").expect("a template has a placeholder");
    let mut pieces = text.split(prefix);
    let mut replaced = pieces.next().unwrap_or_default().to_string();
    for piece in pieces {
        let after = rest.split("{}").try_fold(piece, |text, literal| {
            let number = text.strip_prefix(|c: char| c.is_ascii_digit())?;
            number.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix(literal)
        });
        replaced.extend(after.map_or([prefix, piece], |after| [quote, after]));
    }
    replaced
}

#[test]
fn only_whole_templates_are_replaced() {
    let text = "diff a@61 a@61 --x; diff a@61 a@62; diff a@N a@N --x";
    let replaced = replace_cited_seeds(text, "diff a@{} a@{} --x", "diff a@5 a@5 --x");
    assert_eq!(replaced, "diff a@5 a@5 --x; diff a@61 a@62; diff a@N a@N --x");
}
