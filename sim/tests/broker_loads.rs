//! End-to-end tests of the broker workloads. Records are read back unchanged with every codec,
//! compressible content shrinks, runs are deterministic, and a plan can skip batches.

use std::fs;

use serde_json::Value;

use crate::program::{json, run, scratch};

const FILE: &str = "sim/tests/broker_loads.toml";

fn measure(outcome: &Value, name: &str) -> f64 {
    outcome["measures"][name].as_f64().unwrap_or_else(|| panic!("no {name}: {outcome}"))
}

fn passes(line: &str) -> Value {
    let outcome = run(&format!("{FILE} {line}"));
    assert_eq!(outcome["verdict"], "pass", "{line}: {outcome}");
    outcome
}

#[test]
fn every_codec_round_trips_records_in_fewer_bytes() {
    let with = |codec: &str| passes(&format!("--seed 5 --set workload.1.compression={codec}"));
    let plain = with("none");
    // One client sends 2,000 records per second, and four threads of another client add to that.
    assert!(measure(&plain, "records_acked") > 7_000.0, "{plain}");
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        let packed = with(codec);
        let share = measure(&packed, "frame_bytes") / measure(&plain, "frame_bytes");
        assert!(share < 0.6, "{codec}: {share}");
        assert!(measure(&packed, "records_acked") > 7_000.0, "{codec}: {packed}");
    }
}

#[test]
fn broker_run_is_deterministic() {
    let verified = json(&format!("verify {FILE} --seed 3")).remove(0);
    assert_eq!(verified["same"], true, "{verified}");
    assert_eq!(verified["digest"], passes("--seed 3")["digest"]);
}

#[test]
fn plan_can_skip_batches() {
    let plan = scratch("broker-loads").join("plan.toml");
    // Skip all operations of the blocking threads, and the producer's first batches.
    let text = "[plan]\nscenario = \"broker_loads\"\nseed = 5\ntool = \"0.1.0\"\n\
                \n[[skip]]\nclient = 0\nops = [\"0..100000000\"]\n\
                \n[[skip]]\nclient = 1\nops = [\"0..199\"]\n";
    fs::write(&plan, text).expect("a plan can be written");
    let some = passes(&format!("--plan {}", plan.display()));
    let some = measure(&some, "records_acked");
    let all = 2_000.0 * 4.0;
    assert!((4_000.0..all - 200.0).contains(&some), "{some}");
}

#[test]
fn first_record_of_a_new_topic_is_accepted_without_retry() {
    // The producer does not retry, so a single rejection leaves the run one record short of
    // `min_acks`.
    for hosts in [1, 5] {
        for seed in 0..6 {
            let line =
                format!("sim/tests/first_record.toml --seed {seed} --set cluster.hosts={hosts}");
            let outcome = run(&line);
            assert_eq!(outcome["verdict"], "pass", "{line}: {outcome}");
        }
    }
}
