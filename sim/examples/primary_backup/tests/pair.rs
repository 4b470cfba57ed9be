//! Tests the statements in `sim/docs/your-node.md` about this example: a seed violates
//! `one_primary`, one setting fixes it, runs are deterministic, the registry has fewer than 60
//! lines, and the scenarios are found from any working directory. It also checks the manual's
//! transcripts and source excerpts.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests do not run in the simulator"
)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

#[path = "../../../tests/support/excerpt.rs"]
mod excerpt;
#[path = "../../../tests/support/pages.rs"]
mod pages;
#[path = "../../../tests/support/seeds.rs"]
mod seeds;
#[path = "../../../tests/support/update.rs"]
mod update;

/// The command prefix that the manual and the program's output use.
const COMMAND_PREFIX: &str = "cargo run --release -p primary-backup -- ";

fn crate_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn repo_root() -> PathBuf {
    crate_dir().join("../../..")
}

/// Returns the path of a scratch directory that does not exist yet.
fn scratch_dir(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("pair-{name}"));
    if dir.exists() {
        fs::remove_dir_all(&dir).expect("the scratch directory can be removed");
    }
    dir
}

fn run_example(dir: &Path, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_primary-backup"));
    command.args(line.split_whitespace()).current_dir(dir);
    command.env_remove("MADSIM_TEST_SEED").env("NO_COLOR", "1");
    command.output().expect("the program was built with the tests")
}

fn stdout_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn run_example_json(line: &str) -> Value {
    let output = run_example(&repo_root(), &format!("{line} --format json"));
    let text = stdout_text(&output);
    serde_json::from_str(text.trim()).unwrap_or_else(|e| panic!("{line}: {e}: {output:?}"))
}

#[test]
fn some_seed_has_split_brain_and_the_setting_fixes_it() {
    let run =
        |seed: u64, set: &str| run_example_json(&format!("run pair_swarm --seed {seed} {set}"));
    let acks = |run: &Value| run["measures"]["acks"].as_f64().unwrap();
    let fired = |run: &Value| -> Vec<Value> {
        let faults = run["faults"].as_array().unwrap().iter().filter(|fault| fault["fired"] != 0);
        faults.map(|fault| serde_json::json!([fault["kind"], fault["fired"]])).collect()
    };
    // The manual describes a single partition. With the fix, the same partition must occur, and
    // puts must still succeed.
    let seed = seeds::seed_with_property("split_brain", 0..1000, |seed| {
        let failing = run(seed, "");
        if failing["verdict"] != "fail"
            || fired(&failing) != [serde_json::json!(["network_partition", 1])]
        {
            return false;
        }
        let fixed = run(seed, "--set alone=no");
        assert_eq!(fixed["verdict"], "pass", "{fixed}");
        acks(&fixed) > 300.0 && fired(&fixed) == fired(&failing)
    });
    let failing = run(seed, "");
    assert_eq!(failing["class"], "safety", "{failing}");
    assert_eq!(failing["violations"][0]["check"], "one_primary", "{failing}");
    seeds::assert_docs_cite_seed("run pair_swarm --seed {}", seed);
}

/// The report of a run, on one line.
fn report_of(arguments: &str) -> String {
    let output = run_example(&repo_root(), &format!("run pair_swarm {arguments}"));
    stdout_text(&output).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn some_seed_names_the_missing_fsync() {
    let command = "--set alone=no --plant no_fsync --seed";
    let seed = seeds::seed_with_property("missing_fsync", 0..100, |seed| {
        report_of(&format!("{command} {seed}")).contains("did not persist; an fsync of `log` must")
    });
    seeds::assert_docs_cite_seed(&format!("run pair_swarm {command} {{}}"), seed);
}

#[test]
#[ignore = "slow tier"]
fn a_split_brain_is_not_blamed_on_a_power_loss() {
    let reports = (0..60).map(|seed| report_of(&format!("--seed {seed} --mute one_primary")));
    let failed: Vec<String> = reports.filter(|report| report.contains("FAIL")).collect();
    assert!(failed.iter().any(|report| report.contains("power_loss")), "no seed tests this");
    let blamed = failed.iter().find(|report| report.contains("an fsync of"));
    assert_eq!(blamed, None);
}

#[test]
#[ignore = "slow tier"]
fn every_crash_model_finds_the_missing_fsync_and_nothing_else() {
    for model in ["ext4", "btrfs", "posix"] {
        let line = format!("crash pair_swarm --set alone=no --crash-model {model} --limit 20");
        let exit_code = |line: &str| run_example(&repo_root(), line).status.code();
        assert_eq!(exit_code(&line), Some(0), "{model}");
        let dir = scratch_dir(&format!("no-fsync-{model}"));
        let bug = format!("--set alone=no --set crash_model={model} --plant no_fsync");
        let sweep = format!("sweep pair_swarm --seeds 0..20 {bug} --out {}", dir.display());
        assert_eq!(exit_code(&sweep), Some(1), "{model}");
    }
}

#[test]
#[ignore = "slow tier"]
fn sweep_fails_without_the_fix_and_passes_with_it() {
    let sweep = |set: &str| {
        let dir = scratch_dir(if set.is_empty() { "swarm-yes" } else { "swarm-no" });
        let line = format!("sweep pair_swarm --seeds 0..60 --out {} {set}", dir.display());
        run_example(&repo_root(), &line).status.code()
    };
    assert_eq!(sweep(""), Some(1));
    assert_eq!(sweep("--set alone=no"), Some(0));
}

#[test]
fn tour_shows_the_failure_and_its_fix_and_its_commands_succeed() {
    let tour = run_example(&repo_root(), "");
    assert_eq!(tour.status.code(), Some(0), "{tour:?}");
    let text = stdout_text(&tour);
    for row in ["partition_splits_pair  reproduced", "partition_halts_pair   fixed"] {
        assert!(text.contains(row), "{text}");
    }
    let commands: Vec<&str> = text
        .lines()
        .filter_map(|l| l.trim().strip_prefix(COMMAND_PREFIX)?.split('#').next())
        .collect();
    assert_eq!(commands.len(), 3, "{text}");
    for (i, command) in commands.iter().enumerate() {
        let out = match command.starts_with("sweep") {
            true => format!(" --out {}", scratch_dir(&format!("tour-{i}")).display()),
            false => String::new(),
        };
        assert_eq!(
            run_example(&repo_root(), &format!("{command}{out}")).status.code(),
            Some(0),
            "{command}"
        );
    }
}

#[test]
fn runs_are_deterministic() {
    let fixed = format!("pair_swarm --seed {} --set alone=no", seeds::recorded_seed("split_brain"));
    for line in ["pair_swarm --seeds 0..3", &fixed, "partition_splits_pair"] {
        let output = run_example(&repo_root(), &format!("verify {line}"));
        assert_eq!(output.status.code(), Some(0), "{line}: {output:?}");
    }
}

#[test]
fn scenarios_are_found_from_any_directory() {
    for dir in [crate_dir(), &repo_root(), Path::new(env!("CARGO_TARGET_TMPDIR"))] {
        let output = run_example(dir, "list --format json");
        let list: Value = serde_json::from_str(&stdout_text(&output)).unwrap();
        let names: Vec<&str> = list["scenarios"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|s| s["name"].as_str())
            .collect();
        let expected = ["pair_swarm", "partition_halts_pair", "partition_splits_pair"];
        assert_eq!(sorted(&names), expected, "{}", dir.display());
        let run = run_example(dir, "run partition_halts_pair --seed 7 --trace off");
        assert_eq!(run.status.code(), Some(0), "{}: {run:?}", dir.display());
    }
    let unknown = run_example(&repo_root(), "run leader_crash");
    assert_eq!(
        unknown.status.code(),
        Some(64),
        "Wavetank's own scenarios are not in this registry"
    );
}

fn sorted<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let mut names = names.to_vec();
    names.sort_unstable();
    names
}

#[test]
fn registry_has_fewer_than_sixty_lines() {
    let lines = fs::read_to_string(crate_dir().join("src/main.rs")).unwrap().lines().count();
    assert!(lines < 60, "{lines} lines");
}

#[test]
fn transcripts_in_the_manual_are_golden() {
    let transcripts = pages::find_transcripts(&repo_root(), COMMAND_PREFIX);
    assert_eq!(transcripts.len(), 3, "transcripts of this program");
    for transcript in transcripts {
        transcript
            .assert_excerpt_of(&stdout_text(&run_example(&repo_root(), &transcript.arguments)));
    }
}

#[test]
fn manual_excerpts_match_the_sources() {
    let manual = fs::read_to_string(repo_root().join("sim/docs/your-node.md")).unwrap();
    let sources =
        ["main.rs", "one_primary.rs", "pair_put.rs"].map(|name| crate_dir().join("src").join(name));
    let sources: String = sources.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    for block in pages::code_blocks(&manual, "rust") {
        assert!(
            sources.contains(block),
            "this excerpt in the manual no longer matches the source:\n{block}"
        );
    }
}
