//! End-to-end tests of the grid. Real row contents and placeholder contents give the same run. Full
//! disks and crashes lose no acknowledged rows. Invalid settings are rejected before the run
//! starts.

use serde_json::Value;

use crate::program;

/// Has memory for a tenth of the workload's pages, which forces checkpoints, page replacement and
/// throttling.
const LOW_MEMORY_RUN_ARGS: &str =
    "stream_500x8_index_before --set rows=200000 --set pages=800 --set checkpoint_buffer=4MiB";

/// Returns the result of a run without its digest, which depends on the row contents.
fn result_without_digest(run: &Value) -> [&Value; 4] {
    ["verdict", "measures", "events", "polls"].map(|key| &run[key])
}

/// Runs 200,000 rows twice: with real bytes in messages, logs, tables, pages and files, and with
/// zeros.
#[test]
#[ignore = "slow tier"]
fn real_row_contents_change_no_metric() {
    let run = |contents: &str| {
        program::run_scenario(&format!("{LOW_MEMORY_RUN_ARGS} --set contents={contents}"))
    };
    let derived = run("derived");
    let written = run("written");
    assert_eq!(derived["verdict"], "pass", "{derived}");
    assert_eq!(derived["measures"]["rows_loaded"], 200_000.0);
    for metric in ["checkpoints_min", "page_replacements", "throttlings"] {
        assert!(derived["measures"][metric].as_f64() > Some(0.0), "{metric}: {derived}");
    }
    assert_eq!(result_without_digest(&derived), result_without_digest(&written));
}

#[test]
fn too_small_disk_is_reported() {
    let run = program::run_scenario("sim/tests/scenarios/grid.toml --set disk_capacity=400MiB");
    assert_eq!((&run["verdict"], &run["class"]), (&"fail".into(), &"liveness".into()), "{run}");
    let text = run["violations"][0]["text"].as_str().expect("a text");
    assert!(
        text.contains("the table was not loaded completely") && text.contains("disk full on n"),
        "{text}"
    );
}

/// The client gives up on a full disk and reads back what was stored. A partition whose primary is
/// blocked on its disk cannot be read in one attempt, and is reported as unreadable.
#[test]
fn too_small_disk_loses_no_rows() {
    let trace_path = program::scratch_dir("grid_full").join("trace.txt");
    let sets = "--set retries=1 --set retry_timeout=3s --set disk_capacity=400MiB";
    let line =
        format!("sim/tests/scenarios/grid.toml {sets} --keep-trace {}", trace_path.display());
    assert_eq!(program::run_scenario(&line)["class"], "liveness");
    let trace = std::fs::read_to_string(&trace_path).expect("a trace");
    let count = |text: &str| trace.lines().filter(|line| line.contains(text)).count();
    let read = count(" missing, ");
    let complete = count(" rows, 0 missing, 0 unexpected");
    let unreadable = count(" could not be read");
    assert!(
        trace.contains("gives up") && read == complete,
        "only {complete} of {read} partitions are complete"
    );
    assert!(
        read > unreadable && read + unreadable == 10,
        "{read} partitions read, {unreadable} unreadable"
    );
}

/// Nodes crash, and their disks fill up and free up again. Every acknowledged row must be read
/// back.
#[test]
#[ignore = "slow tier"]
fn acknowledged_rows_survive_crashes_and_full_disks() {
    let out = program::scratch_dir("grid_troubled");
    let line = format!(
        "sweep sim/tests/scenarios/grid_troubled.toml --seeds 0..10 --out {}",
        out.display()
    );
    let runs = program::run_json(&line);
    let seeds: Vec<&Value> = runs.iter().filter(|o| o["seed"].is_u64()).collect();
    assert!(seeds.iter().all(|o| o["verdict"] == "pass"), "{seeds:?}");
    let fired = |kind: &str| {
        let faults = seeds.iter().flat_map(|o| o["faults"].as_array().expect("a list"));
        faults.filter(|f| f["kind"] == kind).filter_map(|f| f["fired"].as_u64()).sum::<u64>()
    };
    assert!(fired("crash") > 5 && fired("disk_full") > 5, "{seeds:?}");
}

#[test]
fn invalid_settings_are_rejected() {
    for (set, expected) in [
        ("page=0", "`0` is out of range; allowed: 1 to 25000"),
        ("replicas=7", "replicas = 7 exceeds the number of hosts (5)"),
    ] {
        let output = program::run_wavetank(&["run", "stream_500x8_index_before", "--set", set]);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(65), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
    }
}

/// The pages need the memory of ten containers. A node reports that they do not fit, and does not
/// start.
#[test]
#[ignore = "slow tier"]
fn insufficient_memory_is_reported() {
    let output =
        program::run_wavetank(&["run", "sim/tests/scenarios/grid.toml", "--set", "pages=10000000"]);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(2), "{stdout}");
    assert!(
        stdout
            .contains("node exited with an error: memory allocation of 163840000000 bytes failed"),
        "{stdout}"
    );
}
