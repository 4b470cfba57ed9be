//! Project rules that neither the compiler nor clippy checks: where hardware constants belong, and
//! that every fault, workload and check is registered.

use std::fs;
use std::path::{Path, PathBuf};

fn project_root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub fn files_with_extension(extension: &str) -> Vec<PathBuf> {
    fn collect_files(dir: &Path, out: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if name.starts_with('.') || name == "target" || name == "node_modules" {
                continue;
            }
            if path.is_dir() { collect_files(&path, out) } else { out.push(path) }
        }
    }
    let mut out = Vec::new();
    collect_files(project_root(), &mut out);
    out.retain(|p| p.extension().is_some_and(|e| e == extension));
    out.sort();
    out
}

fn relative_path(path: &Path) -> String {
    path.strip_prefix(project_root()).unwrap().display().to_string()
}

fn assert_no_problems(problems: Vec<String>) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

/// Returns the Rust files under `top` that their parent module does not declare. `crate_root` is a
/// file name in `top`.
fn undeclared_modules(top: &str, crate_root: &str) -> Vec<String> {
    let top = project_root().join(top);
    let crate_root = top.join(crate_root);
    let tests = top.join("tests");
    let mut problems = Vec::new();
    for path in files_with_extension("rs") {
        if !path.starts_with(&top) || path.starts_with(&tests) || path == crate_root {
            continue;
        }
        let module = if path.ends_with("mod.rs") { path.parent().unwrap() } else { &path };
        let directory = module.parent().unwrap();
        let parent = if directory == top {
            crate_root.clone()
        } else if directory.join("mod.rs").exists() {
            directory.join("mod.rs")
        } else {
            directory.with_extension("rs")
        };
        let line = format!("mod {};", module.file_stem().unwrap().display());
        if !fs::read_to_string(&parent).is_ok_and(|text| text.contains(&line)) {
            problems.push(format!(
                "{}: add `{line}` to {}",
                relative_path(&path),
                relative_path(&parent)
            ));
        }
    }
    problems
}

#[test]
fn every_fault_workload_and_check_file_is_declared() {
    let systems = ["broker", "grid", "programs", "programs/checks", "raft", "store"];
    let mut crates = systems.map(|system| format!("sim/systems/{system}/src")).to_vec();
    crates.extend(["faults", "workloads/generic", "sim/checks/generic"].map(String::from));
    assert_no_problems(crates.iter().flat_map(|top| undeclared_modules(top, "lib.rs")).collect());
}

/// These crates have one test binary and `autotests = false`, so Cargo would silently skip an
/// undeclared file.
#[test]
fn every_test_file_is_compiled() {
    let tests = [
        "faults/tests",
        "nodes/tests",
        "nodes/store/tests",
        "sim/conformance/tests",
        "sim/judge/tests",
    ];
    let mut problems = undeclared_modules("sim/tests", "main.rs");
    let separate_crates = ["programs/conform/", "sweeps/fixtures/", "libraries/"];
    problems.retain(|line| !separate_crates.iter().any(|directory| line.contains(directory)));
    problems.extend(tests.iter().flat_map(|top| undeclared_modules(top, "main.rs")));
    assert_no_problems(problems);
}

#[test]
fn no_debug_or_todo_markers_remain() {
    let markers = ["todo!(", "unimplemented!(", "dbg!(", "#[ignore", "FIXME", "XXX"];
    let mut problems = Vec::new();
    for path in files_with_extension("rs").into_iter().filter(|p| !p.ends_with("tidy.rs")) {
        let text = fs::read_to_string(&path).unwrap();
        for (i, line) in text.lines().enumerate() {
            // `cargo slow-test` runs the slow tier, and other tests run the fixtures.
            let is_run = line.contains(r#"= "slow"#) || line.contains(r#"= "a fixture"]"#);
            let is_allowed = |marker: &str| marker == "#[ignore" && is_run;
            if markers.iter().any(|w| line.contains(w) && !is_allowed(w)) {
                problems.push(format!("{}:{}: {}", relative_path(&path), i + 1, line.trim()));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn scenarios_keep_hardware_in_profiles() {
    let mut problems = Vec::new();
    for path in files_with_extension("toml")
        .into_iter()
        .filter(|p| relative_path(p).starts_with("sim/scenarios/"))
    {
        let text = fs::read_to_string(&path).unwrap();
        for (i, line) in text.lines().enumerate() {
            let key = line.split('=').next().unwrap_or("").trim();
            if key.starts_with("profile.") || key.starts_with("[profile") {
                problems.push(format!(
                    "{}:{}: hardware constants belong in a profile",
                    relative_path(&path),
                    i + 1
                ));
            }
        }
    }
    assert_no_problems(problems);
}
