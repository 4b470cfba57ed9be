//! The loads on brokers, end to end: what was sent is read back as it was sent, whatever the codec; content
//! compresses as far as it can; a seed is one run; and a plan may leave batches out.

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
fn every_codec_brings_back_what_was_sent_in_fewer_bytes() {
    let with = |codec: &str| passes(&format!("--seed 5 --set workload.1.compression={codec}"));
    let plain = with("none");
    // Two thousand a second from one client, and what four threads of another come to.
    assert!(measure(&plain, "records_acked") > 7_000.0, "{plain}");
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        let packed = with(codec);
        let share = measure(&packed, "frame_bytes") / measure(&plain, "frame_bytes");
        assert!(share < 0.6, "{codec}: {share}");
        assert!(measure(&packed, "records_acked") > 7_000.0, "{codec}: {packed}");
    }
}

#[test]
fn a_seed_is_one_run_on_any_day() {
    let verified = json(&format!("verify {FILE} --seed 3")).remove(0);
    assert_eq!(verified["same"], true, "{verified}");
    assert_eq!(verified["digest"], passes("--seed 3")["digest"]);
}

#[test]
fn a_plan_may_leave_batches_out() {
    let plan = scratch("broker-loads").join("plan.toml");
    // Nothing of the threads that wait, and the first batches of the producer.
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
fn the_first_record_of_a_new_topic_is_taken_at_once() {
    // Nothing is sent twice, so that one refusal is one record less than `min_acks`.
    for hosts in [1, 5] {
        for seed in 0..6 {
            let line =
                format!("sim/tests/first_record.toml --seed {seed} --set cluster.hosts={hosts}");
            let outcome = run(&line);
            assert_eq!(outcome["verdict"], "pass", "{line}: {outcome}");
        }
    }
}
