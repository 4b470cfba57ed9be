//! The structure that `sim/docs/architecture.md` describes: which crate may depend on which, that
//! the crates which run seeds do not print, and which modules import each other in a cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::project::tidy::files_with_extension;

const PROJECT_ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Dependencies that only some crates may have, and the directories of those crates. A directory
/// that ends with `*` stands for every directory that starts with the text before it.
const ALLOWED_DEPENDENTS: &[(&[&str], &[&str])] = &[
    // Only its own system knows a node.
    (&["raft-driver"], &["nodes/*", "sim/systems/raft", "sim/systems/store", "sim/systems/grid"]),
    (&["elector"], &["sim/systems/raft"]),
    (&["store"], &["nodes", "sim/systems/store"]),
    (&["broker"], &["nodes", "sim/systems/broker"]),
    (&["grid"], &["sim/systems/grid"]),
    // Only the lists know a system, except that other systems build on Raft's checks.
    (
        &["raft-system"],
        &[
            "sim/systems/store",
            "sim/systems/broker",
            "sim/systems/grid",
            "sim/checks",
            "sim/catalog",
        ],
    ),
    (
        &["store-system", "broker-system", "grid-system"],
        &["sim/checks", "workloads", "sim/catalog"],
    ),
    (&["program-system"], &["workloads", "sim/catalog"]),
    (&["program-checks"], &["sim/checks"]),
    (&["generic-checks"], &["sim/systems/*", "sim/checks"]),
    (&["generic-workloads"], &["sim/systems/*", "workloads"]),
    (&["checks", "workloads", "faults"], &["sim/catalog", "sim/harness"]),
    // A test that runs in process builds none of these. `harness` needs a feature for `programs`.
    (
        &["programs"],
        &[
            "sim/systems/programs",
            "sim/systems/programs/inputs",
            "sim/storm",
            "sim/harness",
            "sim/cli",
        ],
    ),
    (&["program-inputs"], &["sim/systems/programs", "sim/storm", "sim/cli"]),
    (&["images"], &["sim/programs"]),
    (&["compose"], &["sim/systems/programs/inputs", "sim/storm"]),
    (&["study", "interrupt"], &["sim/tune", "sim/reproduce", "sim/cli"]),
    (&["storm", "histories", "tune", "reproduce"], &["sim/cli"]),
    // Production code, and the code of a single run, know nothing of the layers above them.
    (&["seed", "record", "hardware", "performance", "util"], &["sim/*", "faults", "workloads*"]),
    (
        &["runner"],
        &[
            "sim/systems/programs/inputs",
            "sim/explain",
            "sim/sweep",
            "sim/study",
            "sim/storm",
            "sim/histories",
            "sim/report",
            "sim/interrupt",
            "sim/tune",
            "sim/reproduce",
            "sim/harness",
            "sim/kernel",
            "sim/cli",
        ],
    ),
    (
        &["report"],
        &[
            "sim/study",
            "sim/histories",
            "sim/interrupt",
            "sim/tune",
            "sim/reproduce",
            "sim/harness",
            "sim/cli",
        ],
    ),
    (&["madsim"], &["sim/seed", "sim/tokio"]),
    (&["clap"], &["sim/cli", "nodes"]),
    (&["harness"], &["sim/cli", "sim/tokio"]),
    (&["testkit"], &["sim/harness", "sim/tokio"]),
    // These are for programs, such as `wavetank` and the examples.
    (&["kernel", "cli", "catalog"], &[]),
];

fn directory_matches(directory: &Path, pattern: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => directory.to_str().unwrap().starts_with(prefix),
        None => directory == Path::new(pattern),
    }
}

#[test]
fn crates_depend_downwards_only() {
    let mut manifests = files_with_extension("toml");
    manifests.retain(|path| path.ends_with("Cargo.toml"));
    let mut libraries = 0;
    for manifest in manifests {
        let directory = manifest.parent().unwrap().strip_prefix(PROJECT_ROOT).unwrap();
        // Programs put the libraries together, and may use any.
        let programs = ["sim/examples", "sim/benches", "sim/tests"];
        if directory == Path::new("")
            || programs.iter().any(|program_dir| directory.starts_with(program_dir))
        {
            continue;
        }
        libraries += 1;
        let text = fs::read_to_string(&manifest).unwrap();
        let mut is_dependency = false;
        for line in text.lines() {
            if line.starts_with('[') {
                is_dependency = line == "[dependencies]" || line.ends_with(".dependencies]");
            }
            let name = line.split(['.', ' ']).next().unwrap();
            for (_, users) in ALLOWED_DEPENDENTS
                .iter()
                .filter(|(names, _)| is_dependency && names.contains(&name))
            {
                let allowed = users.iter().any(|user| directory_matches(directory, user));
                assert!(allowed, "{} may not depend on {name}", directory.display());
            }
        }
    }
    assert!(libraries >= 15, "only {libraries} manifests were found");
}

#[test]
fn crates_that_run_seeds_do_not_print() {
    for name in ["runner", "explain", "sweep", "study", "storm"] {
        let modules = read_crate_modules(&format!("sim/{name}/src"));
        assert!(!modules.is_empty(), "{name} has no modules");
        for (module, code) in modules {
            // A worker responds to its parent on stdout.
            if name == "runner" && module == ["worker", "child"] {
                continue;
            }
            let printing = ["println!", "print!", "stderr()", "stdout()"];
            let found = printing.iter().find(|word| code.contains(**word));
            assert!(found.is_none(), "{module:?} of {name} uses {found:?}");
        }
    }
}

#[test]
fn import_cycles_match_the_manual() {
    let manual =
        fs::read_to_string(Path::new(PROJECT_ROOT).join("sim/docs/architecture.md")).unwrap();
    let mut roots = files_with_extension("rs");
    roots.retain(|path| path.ends_with("lib.rs") || path.ends_with("nodes/program/mod.rs"));
    assert!(roots.len() >= 15, "only {} crates were found", roots.len());
    for root in roots {
        let directory =
            root.parent().unwrap().strip_prefix(PROJECT_ROOT).unwrap().to_str().unwrap();
        let name = directory.trim_end_matches("/src");
        let row = format!("| `{name}` | ");
        let cells = manual.lines().filter_map(|line| line.strip_prefix(&row)?.split('|').next());
        let explained: BTreeSet<ImportCycle> = cells
            .map(|cell| cell.split('`').skip(1).step_by(2).map(String::from).collect())
            .collect();
        let modules = read_crate_modules(directory);
        assert!(!modules.is_empty(), "{name} has no modules");
        if !explained.iter().flatten().any(|module| module == "*") {
            assert_eq!(
                import_cycles(&modules),
                explained,
                "{name}: the import cycles (left) differ from those in the manual (right)"
            );
        }
    }
}

#[test]
fn cycles_are_found_at_any_depth_and_in_any_import_syntax() {
    let find = |sources: &[(&str, &str)]| -> Vec<String> {
        let module = |path: &str| path.split("::").map(str::to_string).collect();
        let modules = sources.iter().map(|(path, code)| (module(path), code.to_string()));
        import_cycles(&modules.collect())
            .into_iter()
            .map(|cycle| Vec::from_iter(cycle).join(" "))
            .collect()
    };
    let a = ("a::x", "use crate::{b::{self, Item}, c};");
    assert!(find(&[a, ("b", "use crate::c::f;"), ("c", "")]).is_empty());
    assert_eq!(find(&[a, ("b", ""), ("c", "let x = crate::a::f();")]), ["a c"]);
    let x = ("a::x", "use super::y::Y;");
    assert_eq!(find(&[x, ("a::y", "use crate::a::x::X;")]), ["a::x a::y"]);
    assert_eq!(find(&[x, ("a::y", "use super::X;"), ("a", "pub use x::X;")]), ["a::x a::y"]);
}

/// Sibling modules that all import each other, directly or not.
type ImportCycle = BTreeSet<String>;

type ModulePath = Vec<String>;

/// Returns the code of a crate's modules by path, without comments, tests and nested crates.
fn read_crate_modules(directory: &str) -> BTreeMap<ModulePath, String> {
    let root = Path::new(PROJECT_ROOT).join(directory);
    let mut modules = BTreeMap::new();
    for file in files_with_extension("rs") {
        let Ok(inside) = file.strip_prefix(&root) else {
            continue;
        };
        let mut subdirectories =
            file.ancestors().skip(1).take_while(|path| *path != root.as_path());
        if subdirectories.any(|path| path.join("Cargo.toml").exists()) {
            continue;
        }
        let mut module: ModulePath =
            inside.with_extension("").iter().map(|part| part.display().to_string()).collect();
        module.retain(|part| part != "mod" && part != "lib");
        let is_test = |part: &String| part.starts_with("tests") || part.ends_with("_tests");
        if module.iter().any(is_test) {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let is_code = |line: &&str| !line.trim_start().starts_with("//");
        let lines: Vec<&str> = code.lines().filter(is_code).collect();
        modules.insert(module, lines.join("\n"));
    }
    modules
}

/// Expands the path or `use` tree at the start of `code` into `paths`, and returns the code after
/// it.
fn expand_use_tree<'a>(
    mut code: &'a str,
    mut path: ModulePath,
    paths: &mut Vec<ModulePath>,
) -> &'a str {
    loop {
        if let Some(mut rest) = code.strip_prefix('{') {
            loop {
                rest = expand_use_tree(rest.trim_start(), path.clone(), paths);
                let end = rest.find([',', '}']).expect("the brace is closed");
                if rest[end..].starts_with('}') {
                    return &rest[end + 1..];
                }
                rest = &rest[end + 1..];
            }
        }
        let end = code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len());
        match &code[..end] {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            name => path.push(name.to_string()),
        }
        let Some(rest) = code[end..].strip_prefix("::") else {
            paths.push(path);
            return &code[end..];
        };
        code = rest;
    }
}

/// Returns the items that modules re-export from their children, as a map from the re-export's path
/// to the item's path.
fn re_exports(modules: &BTreeMap<ModulePath, String>) -> BTreeMap<ModulePath, ModulePath> {
    let mut items = BTreeMap::new();
    for (module, code) in modules {
        let mut paths = Vec::new();
        for keyword in ["pub use ", "pub(crate) use ", "pub(super) use "] {
            for (at, _) in code.match_indices(keyword) {
                expand_use_tree(&code[at + keyword.len()..], module.clone(), &mut paths);
            }
        }
        for path in paths {
            let child = path.get(..=module.len()).filter(|_| path.starts_with(module));
            let alias = [module, &path[path.len() - 1..]].concat();
            if child.is_some_and(|child| modules.contains_key(child)) && alias != path {
                items.insert(alias, path);
            }
        }
    }
    items
}

/// Returns the imports between sibling modules. A module includes all of its children.
fn sibling_imports(modules: &BTreeMap<ModulePath, String>) -> BTreeSet<(String, String)> {
    let re_exports = re_exports(modules);
    let mut edges = BTreeSet::new();
    for (module, code) in modules {
        let mut paths = Vec::new();
        for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
            if !code[..at].ends_with(':') {
                expand_use_tree(&code[at..], module.clone(), &mut paths);
            }
        }
        for path in &paths {
            let common =
                |path: &ModulePath| module.iter().zip(path).take_while(|(a, b)| a == b).count();
            let alias = path.get(..=common(path)).filter(|alias| !modules.contains_key(*alias));
            let path = alias.and_then(|alias| re_exports.get(alias)).unwrap_or(path);
            if let (Some(from), Some(to)) = (module.get(..=common(path)), path.get(..=common(path)))
            {
                edges.insert((from.join("::"), to.join("::")));
            }
        }
    }
    edges
}

fn import_cycles(modules: &BTreeMap<ModulePath, String>) -> BTreeSet<ImportCycle> {
    let edges = sibling_imports(modules);
    let reachable = |start| {
        let mut seen = BTreeSet::new();
        let mut pending: Vec<&String> = vec![start];
        while let Some(module) = pending.pop() {
            let imported = edges.iter().filter(|(from, _)| from == module).map(|(_, to)| to);
            pending.extend(imported.filter(|to| seen.insert(*to)));
        }
        seen
    };
    let reach: BTreeMap<_, _> = edges.iter().map(|(from, _)| (from, reachable(from))).collect();
    let cycle = |(module, reached): (&&String, &BTreeSet<&String>)| -> ImportCycle {
        let leads_back = |other: &&&String| reach.get(*other).is_some_and(|r| r.contains(module));
        reached.iter().filter(leads_back).map(|other| other.to_string()).collect()
    };
    reach.iter().map(cycle).filter(|cycle| !cycle.is_empty()).collect()
}
