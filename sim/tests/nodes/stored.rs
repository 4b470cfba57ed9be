//! End-to-end tests of every way in which the store can keep a value. Runs with crashing and
//! restarting nodes sample the options at random: encodings, batches that are abandoned early,
//! paged tables, and tables that are closed too early. Fault-free runs check metrics: compression
//! ratios, bytes written to each file, batch sizes, and the behaviour of a client that never
//! retries.

use serde_json::Value;

use crate::{program, seeds};

const FAULT_FREE_RUN_ARGS: &str = "sim/tests/scenarios/stored_calm.toml --seed 3";

fn metric(run: &Value, name: &str) -> f64 {
    run["measures"][name].as_f64().unwrap_or_else(|| panic!("no {name} in {run}"))
}

fn run_fault_free(settings: &str) -> Value {
    let run = program::run_scenario(&format!("{FAULT_FREE_RUN_ARGS} {settings}"));
    assert_eq!(run["verdict"], "pass", "{settings}: {run}");
    run
}

#[test]
#[ignore = "slow tier"]
fn no_storage_option_loses_or_duplicates_writes() {
    let out = program::scratch_dir("stored");
    let line =
        format!("sweep sim/tests/scenarios/stored.toml --seeds 0..30 --out {}", out.display());
    let runs = program::run_json(&line);
    let seeds: Vec<&Value> = runs.iter().filter(|o| o["seed"].is_u64()).collect();
    let failed: Vec<_> = seeds.iter().filter(|o| o["verdict"] == "fail").collect();
    assert!(failed.is_empty(), "{failed:?}");
    let max_of =
        |name: &str| seeds.iter().filter_map(|o| o["measures"][name].as_f64()).fold(0.0, f64::max);
    // Every storage option and every failure path was exercised.
    for name in
        ["batch_mean", "log_ratio", "table_written_bytes", "applied_after_close", "unknowns"]
    {
        assert!(max_of(name) > 0.0, "{name}");
    }
}

/// Before the fix, a node stopped on a full disk in 50 of 400 seeds, including 3 of these 10.
#[test]
#[ignore = "slow tier"]
fn table_waits_for_space_on_a_full_disk() {
    let out = program::scratch_dir("stored_room");
    let line = format!("sweep swarm --set table=pages --seeds 0..10 --out {}", out.display());
    let summary = program::run_json(&line).pop().expect("a summary");
    assert_eq!(summary["summary"]["failed"], 0, "{summary}");
}

/// Delta snapshots are taken, sent, torn and restored, and all replicas end in the same state.
#[test]
#[ignore = "slow tier"]
fn delta_snapshot_chains_restore_the_same_state() {
    let out = program::scratch_dir("deltas");
    let line =
        format!("sweep sim/tests/scenarios/deltas.toml --seeds 0..20 --out {}", out.display());
    let runs = program::run_json(&line);
    let seeds: Vec<&Value> = runs.iter().filter(|o| o["seed"].is_u64()).collect();
    assert!(seeds.iter().all(|o| o["verdict"] == "pass"), "{seeds:?}");
    let installed = seeds.iter().filter(|o| metric(o, "snapshots_installed") > 0.0).count();
    assert!(installed > 15, "{installed} of {}", seeds.len());
}

#[test]
#[ignore = "slow tier"]
fn compression_ratio_depends_on_the_random_fraction() {
    let ratio = |fraction: &str| {
        let settings = format!("--set encoding=lz4 --set random_share={fraction}");
        metric(&run_fault_free(&settings), "log_ratio")
    };
    let no_noise = ratio("0%");
    let low_noise = ratio("0.7%");
    let high_noise = ratio("25%");
    assert!(no_noise > 150.0, "{no_noise}");
    assert!((70.0..100.0).contains(&low_noise), "{low_noise}");
    assert!((3.0..5.0).contains(&high_noise), "{high_noise}");
    let json_ratio = metric(&run_fault_free("--set encoding=json"), "log_ratio");
    assert!((0.73..0.75).contains(&json_ratio), "{json_ratio}");
}

#[test]
fn pages_are_written_twice_and_the_compressed_log_is_small() {
    let run = run_fault_free("--set encoding=lz4 --set table=pages");
    // 100 values of 1 MB take 123 pages each. The journal is emptied after every ninth value.
    let pages = |n: f64| n * 123.0 * 8192.0;
    assert_eq!(metric(&run, "table_written_bytes"), pages(100.0 + 99.0));
    // The peak is at value 99, just before the journal of nine values is emptied.
    assert_eq!(metric(&run, "table_bytes_max"), pages(99.0 + 9.0));
    assert!(metric(&run, "disk_used_max") < pages(110.0));
    assert!(metric(&run, "wal_written_bytes") < 2e6);
}

#[test]
fn fresh_buffers_are_allocated_for_each_value_and_pooled_ones_once() {
    let allocated = |buffers: &str| {
        let settings = format!("--set encoding=lz4 --set table=pages --set buffers={buffers}");
        metric(&run_fault_free(&settings), "allocated_bytes")
    };
    let pooled = allocated("pooled");
    let fresh = allocated("fresh");
    assert!(pooled < 2e6, "expected one buffer of 1 MB: {pooled}");
    // Each of the 100 values needs 1 MB each for the request, the decoded command and the document.
    // The encoded form is small.
    assert!(
        (300e6..302e6).contains(&fresh),
        "the leader should allocate three buffers per value: {fresh}"
    );
}

#[test]
fn client_without_retries_counts_failed_writes() {
    let failed = |repeats: &str| {
        let run = program::run_scenario(&format!("leader_crash --seed 3 --set repeats={repeats}"));
        assert_eq!(run["verdict"], "pass", "{run}");
        assert_eq!(metric(&run, "acks") + metric(&run, "writes_failed"), 2000.0);
        metric(&run, "writes_failed")
    };
    assert_eq!(failed("on"), 0.0);
    assert!(
        failed("off") >= 10.0,
        "each of the ten clients should lose its pending request to the old leader"
    );
}

/// Batches fill only in runs where most clients find the leader at about the same time.
#[test]
fn batches_fill_up_to_their_limits_in_some_seed() {
    let mean = |seed: u64, settings: &str| {
        let line = format!(
            "sim/tests/scenarios/stored_calm.toml --seed {seed} --set writes=batched {settings}"
        );
        let run = program::run_scenario(&line);
        assert_eq!(run["verdict"], "pass", "{line}: {run}");
        metric(&run, "batch_mean")
    };
    seeds::seed_with_property("full_batches", 0..50, |seed| {
        let by_bytes = mean(seed, "");
        let by_count = mean(seed, "--set batch_count=2");
        assert!(by_bytes <= 4.0, "4 MiB hold four values of 1 MB: {by_bytes}");
        assert!(by_count <= 2.0, "{by_count}");
        by_bytes >= 2.5 && by_count >= 1.5
    });
}
