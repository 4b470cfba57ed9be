//! The structure that `sim/docs/architecture.md` describes: which crate may depend on which, that
//! the kernel does not print, and which modules import each other in a cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::project::tidy::files_with_extension;

const PROJECT_ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Dependencies that only some crates may have, and the directories of those crates.
const ALLOWED_DEPENDENTS: &[(&[&str], &[&str])] = &[
    (&["madsim"], &["sim/seed", "sim/tokio"]),
    (
        &["seed"],
        &[
            "sim/runner",
            "sim/checks",
            "workloads",
            "faults",
            "sim/catalog",
            "sim/harness",
            "sim/tokio",
        ],
    ),
    (&["filesystem"], &["sim/seed", "sim/images", "sim/programs", "sim/runner", "sim/tokio"]),
    (
        &["programs"],
        &["sim/runner", "sim/report", "workloads", "sim/catalog", "sim/cli", "sim/harness"],
    ),
    (&["images"], &["sim/programs"]),
    (&["compose"], &["sim/runner"]),
    (&["runner"], &["sim/kernel", "sim/report", "sim/harness"]),
    (&["kernel"], &["sim/tune", "sim/reproduce", "sim/cli"]),
    (&["report"], &["sim/tune", "sim/reproduce", "sim/cli", "sim/harness"]),
    (&["tune", "reproduce"], &["sim/cli"]),
    (&["clap"], &["sim/cli", "nodes"]),
    (
        &["raft-driver", "store", "broker", "grid", "elector"],
        &["nodes", "sim/checks", "workloads", "sim/catalog"],
    ),
    (&["checks", "workloads", "faults"], &["sim/catalog", "sim/harness"]),
    (&["harness"], &["sim/cli", "sim/tokio"]),
    (&["testkit"], &["sim/harness", "sim/tokio"]),
    (&["cli", "catalog"], &[]),
];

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
                let allowed = users.iter().any(|user| directory.starts_with(user));
                assert!(allowed, "{} may not depend on {name}", directory.display());
            }
        }
    }
    assert!(libraries >= 15, "only {libraries} manifests were found");
}

#[test]
fn the_kernel_does_not_print() {
    for (module, code) in read_crate_modules("sim/runner/src") {
        // A worker responds to its parent on stdout.
        let printing = ["println!", "print!", "stderr()", "stdout()"];
        let found = printing.iter().find(|word| code.contains(**word));
        assert!(found.is_none() || module == ["worker", "child"], "{module:?} uses {found:?}");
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

/// Returns the code of a crate's modules by path, without comments, tests and `compat`.
fn read_crate_modules(directory: &str) -> BTreeMap<ModulePath, String> {
    let mut modules = BTreeMap::new();
    for file in files_with_extension("rs") {
        let Ok(inside) = file.strip_prefix(Path::new(PROJECT_ROOT).join(directory)) else {
            continue;
        };
        let mut module: ModulePath =
            inside.with_extension("").iter().map(|part| part.display().to_string()).collect();
        module.retain(|part| part != "mod" && part != "lib");
        let is_test = |part: &String| part.starts_with("tests") || part.ends_with("_tests");
        if module.iter().any(|part| is_test(part) || part == "compat") {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        // `internal` gathers items from all over its crate, without depending on them.
        let is_gathered =
            |line: &str| module == ["internal"] && line.starts_with("pub use crate::");
        let is_code = |line: &&str| !line.trim_start().starts_with("//") && !is_gathered(line);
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
