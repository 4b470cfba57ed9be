//! End-to-end tests of the broker workloads. Records are read back unchanged with every codec,
//! compressible content shrinks, runs are deterministic, and a plan can skip batches.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::program::{run_json, run_scenario, run_wavetank, scratch_dir};

const SCENARIO_PATH: &str = "sim/tests/scenarios/broker_loads.toml";

fn metric(outcome: &Value, name: &str) -> f64 {
    outcome["measures"][name].as_f64().unwrap_or_else(|| panic!("no {name}: {outcome}"))
}

fn run_expecting_pass(line: &str) -> Value {
    let outcome = run_scenario(&format!("{SCENARIO_PATH} {line}"));
    assert_eq!(outcome["verdict"], "pass", "{line}: {outcome}");
    outcome
}

#[test]
#[ignore = "slow tier"]
fn every_codec_round_trips_records_in_fewer_bytes() {
    let run_with =
        |codec: &str| run_expecting_pass(&format!("--seed 5 --set workload.1.compression={codec}"));
    let uncompressed = run_with("none");
    // One client sends 2,000 records per second, and four threads of another client add to that.
    assert!(metric(&uncompressed, "records_acked") > 7_000.0, "{uncompressed}");
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        let compressed = run_with(codec);
        let size_ratio = metric(&compressed, "frame_bytes") / metric(&uncompressed, "frame_bytes");
        assert!(size_ratio < 0.6, "{codec}: {size_ratio}");
        assert!(metric(&compressed, "records_acked") > 7_000.0, "{codec}: {compressed}");
    }
}

#[test]
fn timeline_names_producers_after_their_hosts() {
    let line = format!(
        "run {SCENARIO_PATH} --trace full --set duration=1s workload.0.threads=2 workload.1.rate=50"
    );
    let output = run_wavetank(&line.split(' ').collect::<Vec<_>>());
    let trace = String::from_utf8(output.stdout).unwrap();
    let mut senders = BTreeSet::new();
    let mut read = BTreeSet::new();
    for line in trace.lines() {
        match line.split_whitespace().skip_while(|word| *word != "records").collect::<Vec<_>>()[..]
        {
            [_, host, writer, "sends", ..] => _ = senders.insert((host, writer)),
            [_, _, "reads", _, _, "of", writer, ..] => _ = read.insert(writer),
            _ => {}
        }
    }
    assert_eq!(senders, [("c1", "c1"), ("c1", "c1/2"), ("c2", "c2")].into());
    assert_eq!(read, ["c1", "c1/2", "c2"].into());
}

#[test]
#[ignore = "slow tier"]
fn broker_run_is_deterministic() {
    let verified = run_json(&format!("verify {SCENARIO_PATH} --seed 3")).remove(0);
    assert_eq!(verified["same"], true, "{verified}");
    assert_eq!(verified["digest"], run_expecting_pass("--seed 3")["digest"]);
}

#[test]
fn plan_can_skip_batches() {
    let plan = scratch_dir("broker-loads").join("plan.toml");
    // Skip all operations of the blocking threads, and the producer's first batches.
    let text = "[plan]\nscenario = \"broker_loads\"\nseed = 5\ntool = \"0.1.0\"\n\
                \n[[skip]]\nclient = 0\nops = [\"0..100000000\"]\n\
                \n[[skip]]\nclient = 1\nops = [\"0..199\"]\n";
    fs::write(&plan, text).expect("a plan can be written");
    let partial = run_expecting_pass(&format!("--plan {}", plan.display()));
    let partial = metric(&partial, "records_acked");
    let total = 2_000.0 * 4.0;
    assert!((4_000.0..total - 200.0).contains(&partial), "{partial}");
}

#[test]
fn first_record_of_a_new_topic_is_accepted_without_retry() {
    // The producer does not retry, so a single rejection leaves the run one record short of
    // `min_acks`.
    for hosts in [1, 5] {
        for seed in 0..6 {
            let line = format!(
                "sim/tests/scenarios/first_record.toml --seed {seed} --set cluster.hosts={hosts}"
            );
            let outcome = run_scenario(&line);
            assert_eq!(outcome["verdict"], "pass", "{line}: {outcome}");
        }
    }
}
