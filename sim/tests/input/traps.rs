//! Mistakes that newcomers make. Each must be handled, or get one clear error before any long work.

use std::fs;
use std::path::Path;

use crate::program::{project_root, scratch_dir, wavetank_command};

/// Runs the program in `dir`, and returns its exit code and all of its output.
fn run_wavetank_in(dir: &Path, line: &str) -> (Option<i32>, String) {
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let output = wavetank_command(dir, &arguments).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

const SCENARIO_TOML: &str = "title = \"t\"\nprofile = \"ssd_lan\"\n[cluster]\nnode = \"store\"\n\
                        [[workload]]\nkind = \"kv_write\"\ncount = 5\n";

#[test]
fn plural_table_name_suggests_the_singular() {
    let dir = scratch_dir("trap_plural");
    fs::write(dir.join("s.toml"), format!("{SCENARIO_TOML}[[faults]]\nkind = \"crash\"\n"))
        .unwrap();
    let (code, text) = run_wavetank_in(&dir, "show s.toml");
    assert_eq!(code, Some(65));
    assert!(text.contains("s.toml:8:1: faults: unknown key; did you mean `fault`?"), "{text}");
}

#[test]
fn small_bare_duration_suggests_seconds_first() {
    let dir = scratch_dir("trap_duration");
    fs::write(dir.join("s.toml"), format!("duration = 2\n{SCENARIO_TOML}")).unwrap();
    let (code, text) = run_wavetank_in(&dir, "show s.toml");
    assert_eq!(code, Some(65));
    assert!(text.contains("write \"2s\" or \"2ms\""), "{text}");
}

#[test]
fn show_accepts_the_path_of_a_study() {
    let by_path = run_wavetank_in(project_root(), "show sim/studies/one_slow_node.toml");
    assert_eq!(by_path.0, Some(0), "{}", by_path.1);
    assert_eq!(by_path, run_wavetank_in(project_root(), "show one_slow_node"));
}

#[test]
fn constraint_without_a_unit_stops_the_study_at_its_first_runs() {
    let dir = scratch_dir("trap_constraint");
    fs::write(dir.join("s.toml"), SCENARIO_TOML).unwrap();
    let study = "title = \"t\"\nscenario = \"s.toml\"\nseeds = \"0..5000\"\n\
                 [[param]]\nname = \"hosts\"\nkeys = [\"cluster.hosts\"]\nvalues = [\"3\"]\n\
                 [measures]\np99 = \"write_p99\"\n[[constraint]]\nmean = \"p99 <= 100\"\n";
    fs::write(dir.join("study.toml"), study).unwrap();
    let (code, text) = run_wavetank_in(&dir, "study study.toml --out out --jobs 1");
    assert_eq!(code, Some(65), "{text}");
    assert!(text.contains("the bound of p99 must be a duration"), "{text}");
    let runs = fs::read_to_string(dir.join("out/results.jsonl")).unwrap().lines().count();
    assert!(runs < 1000, "{runs} runs");
}

#[test]
fn reports_create_their_directories() {
    let dir = scratch_dir("trap_directories");
    fs::write(dir.join("s.toml"), SCENARIO_TOML).unwrap();
    for (line, file) in [
        ("run s.toml --report a/b/run.html", "a/b/run.html"),
        ("run s.toml --keep-plan d/plan.toml", "d/plan.toml"),
        ("run s.toml --keep-trace e/trace.jsonl", "e/trace.jsonl"),
        ("sweep s.toml --seeds 0..1 --out out --junit c/junit.xml", "c/junit.xml"),
    ] {
        let (code, text) = run_wavetank_in(&dir, line);
        assert_eq!(code, Some(0), "{text}");
        assert!(dir.join(file).is_file(), "{file}");
    }
}

#[test]
fn first_help_screen_is_short_and_all_lists_the_rest() {
    let (_, short) = run_wavetank_in(project_root(), "help");
    let (code, all) = run_wavetank_in(project_root(), "help --all");
    assert_eq!(code, Some(0));
    assert!(short.lines().count() <= 40 && !short.contains("\n  calibrate "), "{short}");
    assert!(all.contains("\n  calibrate ") && all.contains("Exit codes"), "{all}");
}
