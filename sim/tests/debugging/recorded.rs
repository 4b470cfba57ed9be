//! Tests that `--report` and `--perfetto` do not change the run, and that their output is accurate.
//! `.ci/pages` tests how a browser renders it.

use std::collections::BTreeMap;
use std::fs;
use std::process::Output;

use serde_json::Value;

use crate::program::{run_json, run_wavetank, scratch_dir};
use crate::seeds;

fn forgotten_vote_run_args(seed: u64) -> String {
    format!("swarm --seed {seed} --plant vote_before_fsync --mute fsync_before_use")
}

/// The arguments of a run that fails.
fn failing_run_args() -> String {
    forgotten_vote_run_args(seeds::recorded_seed("forgotten_vote"))
}

fn run_command_line(line: &str) -> Output {
    run_wavetank(&line.split_whitespace().collect::<Vec<_>>())
}

fn stdout_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a command line that ends with a flag, passing it a scratch file. Returns the contents
/// written to that file.
fn run_and_read_output_file(name: &str, line: &str) -> String {
    let file = scratch_dir(&format!("recorded-{name}")).join("file");
    let output = run_command_line(&format!("{line} {}", file.display()));
    fs::read_to_string(file).unwrap_or_else(|e| panic!("{e}: {output:?}"))
}

fn embedded_json(html: &str, name: &str) -> Value {
    let rest = html.split_once(&format!("id=\"{name}\">")).unwrap().1;
    serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap()
}

fn perfetto_events(name: &str, run: &str) -> Vec<Value> {
    serde_json::from_str(&run_and_read_output_file(
        name,
        &format!("run {run} --no-cure --perfetto"),
    ))
    .unwrap()
}

/// Returns the events whose name begins with `prefix`.
fn events_with_prefix<'a>(events: &'a [Value], prefix: &'a str) -> impl Iterator<Item = &'a Value> {
    events.iter().filter(move |e| e["name"].as_str().is_some_and(|name| name.starts_with(prefix)))
}

/// Returns whether `seed` has what the tests below need from the failing run: a single leader with
/// many heartbeats in the first second, and lost messages.
pub fn has_stable_start_and_lost_messages(seed: u64) -> bool {
    let events = perfetto_events("candidate", &forgotten_vote_run_args(seed));
    let named = |prefix| events_with_prefix(&events, prefix);
    let early = |e: &&Value| e["ts"].as_f64() < Some(1e6);
    named("leader, term ").filter(early).map(|e| &e["name"]).eq(&["leader, term 1"])
        && named("send heartbeat").filter(early).count() > 50
        && named("lost ").count() > 0
}

#[test]
#[ignore = "slow tier"]
fn recording_does_not_change_the_run() {
    let failing = failing_run_args();
    let untraced = format!("{failing} --trace off");
    let runs = [
        failing.as_str(),
        untraced.as_str(),
        "swarm_broker --seed 2 --format json",
        "sim/tests/scenarios/grid.toml --format json",
        "sim/tests/scenarios/damaged_frames.toml --format json",
        "sim/tests/scenarios/late_copies.toml --format json",
        // The report's timeline must not count towards the memory limit.
        "leader_crash --set limits.memory=1MiB --format json",
    ];
    for run in runs {
        let plain = stdout_text(&run_command_line(&format!("run {run}")));
        assert!(plain.contains("digest"), "{run}");
        assert_eq!(stdout_text(&run_command_line(&format!("run {run} --report /dev/null"))), plain);
    }
    assert_eq!(
        run_json(&format!("run {failing} --perfetto /dev/null")),
        run_json(&format!("run {failing}"))
    );
}

#[test]
#[ignore = "slow tier"]
fn message_is_read_or_lost_once_and_causes_only_later_events_on_its_receiver() {
    let mut in_flight = BTreeMap::new();
    let mut read = BTreeMap::new();
    let mut lost = 0;
    let mut caused = 0;
    for event in &perfetto_events("causes", &failing_run_args()) {
        let args = &event["args"];
        let message = format!("message {}", args["message"]);
        if let Some(cause) = args["cause"].as_str().filter(|cause| cause.starts_with("message")) {
            assert_eq!(read.get(cause), Some(&&event["pid"]), "{event}");
            caused += 1;
        }
        match event["name"].as_str().unwrap().split_once(' ') {
            Some(("send", class)) => assert_eq!(in_flight.insert(message, class), None),
            Some(("read", class)) => {
                assert_eq!(in_flight.remove(&message), Some(class));
                read.insert(message, &event["pid"]);
            }
            Some(("lost", class)) => {
                assert_eq!(in_flight.remove(&message), Some(class));
                lost += 1;
            }
            _ => {}
        }
    }
    assert!(lost > 0 && caused > 100, "{lost} lost, {caused} caused");
}

#[test]
#[ignore = "slow tier"]
fn heartbeats_are_caused_by_timers_and_responses_by_heartbeats() {
    let events = perfetto_events("heartbeats", &failing_run_args());
    let leader = &events.iter().find(|e| e["name"] == "leader, term 1").unwrap()["pid"];
    let idle = |e: &&Value| e["name"] == "send heartbeat" && e["ts"].as_f64() < Some(1e6);
    let beats: Vec<&Value> = events.iter().filter(idle).collect();
    assert!(beats.len() > 50);
    for beat in &beats {
        let causes =
            |b: &&Value| beat["args"]["cause"] == format!("message {}", b["args"]["message"]);
        match beat["pid"] == *leader {
            true => assert_eq!(beat["args"]["cause"], "timer"),
            false => assert!(beats.iter().any(causes), "{beat}"),
        }
    }
}

/// In this seed a stalled node resumes, and reads a message just before its election timeout fires.
#[test]
fn timeout_during_a_stall_is_not_attributed_to_a_message_in_some_seed() {
    let mut causes = Vec::new();
    seeds::seed_with_property("timeout_during_stall", 0..300, |seed| {
        let events = perfetto_events("stalled", &format!("swarm --seed {seed}"));
        let named = |prefix| events_with_prefix(&events, prefix);
        let precedes = |prefix, timeout: &Value, max_us: f64| {
            let us = |event: &Value| event["ts"].as_f64().unwrap();
            let mut on_host = named(prefix).filter(|e| e["pid"] == timeout["pid"]);
            on_host.any(|e| (0.0..=max_us).contains(&(us(timeout) - us(e))))
        };
        let late: Vec<&Value> =
            named("election_timeout").filter(|e| precedes("thread_late", e, 0.0)).collect();
        causes = late.iter().map(|e| e["args"]["cause"].clone()).collect();
        late.iter().any(|e| precedes("read ", e, 1000.0))
    });
    assert!(causes.iter().all(|cause| *cause == "timer"), "{causes:?}");
}

#[test]
#[ignore = "slow tier"]
fn report_of_a_long_run_stays_small_keeps_the_fault_and_counts_omitted_events() {
    let html = run_and_read_output_file("long", "run leader_crash --report");
    assert!((1_800_000..2_000_000).contains(&html.len()), "{}", html.len());
    let recording = embedded_json(&html, "film");
    let fault_ns = embedded_json(&html, "run")["faults"][0]["at"].as_u64();
    let gaps =
        |track: &Value| -> Vec<[u64; 3]> { serde_json::from_value(track["gaps"].clone()).unwrap() };
    let fault_ns = fault_ns.unwrap();
    let detail = gaps(&recording["reels"]["detail"]);
    let far = |gap: &[u64; 3]| gap[1] + 100_000_000 < fault_ns || gap[0] > fault_ns + 100_000_000;
    assert!(!detail.is_empty() && detail.iter().all(far), "{fault_ns}: {detail:?}");
    assert!(gaps(&recording["reels"]["roles"]).is_empty());
    let rows = |track: &Value| {
        track["rows"].as_array().unwrap().len()
            + gaps(track).iter().map(|gap| gap[2] as usize).sum::<usize>()
    };
    let is_row = |e: &&Value| {
        (e["ph"] == "X" || e["ph"] == "b") && e["flow_in"] != true && e["cat"] != "plan"
    };
    let all = perfetto_events("long", "leader_crash").iter().filter(is_row).count();
    assert_eq!(recording["reels"].as_object().unwrap().values().map(rows).sum::<usize>(), all);
}

#[test]
#[ignore = "slow tier"]
fn sweep_report_has_the_same_failures_when_resumed_or_merged() {
    let dir = scratch_dir("recorded-sweeps").display().to_string();
    let sweep = |seeds: &str, out: &str| {
        format!("sweep swarm --plant ack_before_fsync --seeds {seeds} --out {dir}/{out}")
    };
    let cards = |line: String| {
        let html = run_and_read_output_file("sweep", &format!("{line} --report"));
        html[html.find("<article>").unwrap()..html.rfind("</article>").unwrap()].to_string()
    };
    let reference = cards(sweep("0..30", "whole"));
    let failed =
        run_json(&sweep("0..30", "whole")).iter().filter(|run| run["verdict"] == "fail").count();
    assert!(reference.contains(&format!("{failed} of 30 seeds")), "{reference}");
    assert!(reference.contains(&format!("and {} more", failed - 20)), "{reference}");
    run_command_line(&sweep("0..9", "resumed"));
    assert_eq!(cards(sweep("0..30", "resumed")), reference);
    assert_eq!(cards(format!("merge {dir}/whole {dir}/resumed --out {dir}/merged")), reference);
}

#[test]
fn file_of_another_kind_is_not_overwritten() {
    let file = scratch_dir("recorded-kept").join("mine.toml");
    fs::write(&file, "mine").unwrap();
    for line in ["run leader_crash --report", "run leader_crash --perfetto", "tune --report"] {
        assert_eq!(
            run_command_line(&format!("{line} {}", file.display())).status.code(),
            Some(64),
            "{line}"
        );
    }
    assert_eq!(fs::read_to_string(file).unwrap(), "mine");
}

#[test]
fn unwritable_file_is_an_error() {
    let lines = [
        "run leader_crash --report Cargo.toml/x",
        "run leader_crash --report sim",
        "run leader_crash --perfetto Cargo.toml/x",
        "sweep leader_crash --report Cargo.toml/x",
    ];
    for line in lines {
        let output = run_command_line(line);
        assert_eq!(
            (output.status.code(), stdout_text(&output)),
            (Some(74), String::new()),
            "{line}"
        );
    }
}
