//! A service that degrades fails or gets a warning, and one that is odd but correct does neither.
//! `degraded/service.c` has the modes.

use std::path::PathBuf;
use std::sync::LazyLock;

use crate::c_compiler::compile_c;
use crate::test_dir::{CommandOutput, TestDir};

static SERVICE: LazyLock<PathBuf> =
    LazyLock::new(|| compile_c("sim/tests/verdicts/degraded/service.c", &["-O1"]));

const BUILT_IN: &str =
    "kind = 'wire_put'\nprotocol = 'http'\nport = 8080\ncount = 100000\nthink = '10ms..50ms'";
const COMMAND: &str = "kind = 'program'\nrun = './test'\ncount = 100000\nthink = '100ms'";
const PRINTING: &str = "kind = 'program'\nrun = './test prints'\ncount = 100000\nthink = '100ms'";
const HEALTHY: &str = "[check]\nalways = []\nservice_recovers = true\nservice_healthy = true\n";
const CRASH: &str = "[[fault]]\nkind = 'crash'\nwhen = '1s'\nlasts = '100ms'\n";

/// A directory with `service` and `test`.
fn project(name: &str) -> TestDir {
    let dir = TestDir::new(&format!("degraded_{name}"));
    dir.write_file("test", include_str!("degraded/test.bash"));
    // A copy would be open for writing while another test forks, and could not be executed.
    std::fs::hard_link(&*SERVICE, dir.0.join("service")).unwrap();
    dir
}

impl TestDir {
    /// Writes `test.toml`, and sweeps seed 0 of it. `run` would replay a failure with more time.
    fn sweep_mode(&self, mode: &str, workload: &str, tables: &str, options: &str) -> CommandOutput {
        let hosts = 1 + ["'n2'", "'n3'"].iter().filter(|host| tables.contains(**host)).count();
        let text = format!(
            "title = 'test'\nprofile = 'ssd_lan'\nduration = '4s'\nsettle = '20s'\n[cluster]\nhosts = {hosts}\n\
             program = './service {mode}'\n[[workload]]\n{workload}\n{tables}"
        );
        let seeds = if options.contains("--seeds") { "" } else { " --seeds 0..1" };
        self.write_file("test.toml", &text)
            .run_wavetank(format!("sweep test.toml --jobs 1{seeds} {options}").trim())
    }
}

#[track_caller]
fn assert_quiet_pass(output: &CommandOutput) {
    output.assert_exit_and_phrases(0, &["PASS"]);
    assert!(!output.raw_text.contains("warning"), "{}", output.raw_text);
}

/// Checks the warning, and that the bound which it prints fails the same run.
#[track_caller]
fn assert_warns(dir: &TestDir, output: &CommandOutput, seed: &str, phrases: &[&str]) {
    output.assert_exit_and_phrases(0, phrases);
    assert!(output.raw_text.contains('█'), "no curve:\n{}", output.raw_text);
    let bound = output.raw_text.split('\'').find(|part| part.starts_with("check.bounds=")).unwrap();
    let failed = dir.run_with_arguments(&["run", "test.toml", "--seed", seed, "--set", bound]);
    failed.assert_exit_and_phrases(2, &["against the bound"]);
}

#[test]
fn errors_without_faults_fail_unless_their_share_is_allowed() {
    let dir = project("errors");
    let phrases = ["service_healthy", "without any fault", "n1:8080 replies `HTTP 500`"];
    dir.sweep_mode("errors", BUILT_IN, HEALTHY, "").assert_exit_and_phrases(2, &phrases);
    assert_quiet_pass(&dir.sweep_mode("errors", BUILT_IN, HEALTHY, "--set error_share=55%"));
    assert_quiet_pass(&dir.sweep_mode("errors", BUILT_IN, HEALTHY, "--set service_healthy=false"));
}

#[test]
#[ignore = "slow tier"]
fn every_kind_of_error_fails_with_every_kind_of_client() {
    let dir = project("kinds");
    for (mode, workload, phrase) in [
        ("rare_error", BUILT_IN, "replies `HTTP 500`"),
        ("read_errors", BUILT_IN, "replies `HTTP 500`"),
        ("garbles", BUILT_IN, "sends a malformed reply"),
        ("closes", BUILT_IN, "closes the connection without a reply"),
        ("ignores", BUILT_IN, "does not reply within"),
        ("errors", COMMAND, "replies `HTTP 500`"),
        ("garbles", COMMAND, "not HTTP"),
        ("errors", PRINTING, "replies `HTTP 500`"),
        ("closes", PRINTING, "closes the connection without a reply"),
    ] {
        dir.sweep_mode(mode, workload, HEALTHY, "")
            .assert_exit_and_phrases(2, &["without any fault", phrase]);
    }
    dir.sweep_mode("ignores", PRINTING, HEALTHY, "")
        .assert_exit_and_phrases(0, &["requests time out without any fault"]);
}

#[test]
#[ignore = "slow tier"]
fn requests_that_keep_failing_after_a_fault_fail() {
    let dir = project("after");
    let crash = format!("{CRASH}{HEALTHY}");
    for (mode, workload) in [
        ("restarted_errors", BUILT_IN),
        ("restarted_busy", BUILT_IN),
        ("restarted_busier", BUILT_IN),
        ("restarted_errors", COMMAND),
    ] {
        let phrases = ["keep failing after all faults were healed", "operations without faults"];
        dir.sweep_mode(mode, workload, &crash, "").assert_exit_and_phrases(2, &phrases);
    }
    // A client that asks only one of the hosts cannot have been sent on by a former leader.
    let two_hosts = format!("{CRASH}on = 'n1'\n{HEALTHY}");
    dir.sweep_mode("restarted_busy", PRINTING, &two_hosts, "--set hosts=2")
        .assert_exit_and_phrases(2, &["keep failing after all faults were healed"]);
    let final_fault = HEALTHY.replace("[]", "['acked_durable']");
    dir.sweep_mode("restarted_errors", BUILT_IN, &final_fault, "")
        .assert_exit_and_phrases(2, &["after the final fault"]);
    dir.sweep_mode("restarted_breaker", BUILT_IN, &crash, "")
        .assert_exit_and_phrases(0, &["keep failing for some time"]);
}

#[test]
#[ignore = "slow tier"]
fn odd_but_correct_services_pass_a_storm_without_a_warning() {
    let dir = project("odd");
    for mode in [
        "plain",
        "rate_limit",
        "busy",
        "pauses",
        "compacted_journal",
        "lagging_compaction",
        "caches_files",
        "restarted_late",
    ] {
        let storm =
            format!("storm --speaks http --port 8080 --duration 2s --jobs 1 -- ./service {mode}");
        assert_quiet_pass(&dir.run_wavetank(&storm));
    }
    for (mode, workload) in [
        ("warms_up", BUILT_IN),
        ("idle_timeout", BUILT_IN),
        ("rate_limit", COMMAND),
        ("busy", PRINTING),
    ] {
        assert_quiet_pass(&dir.sweep_mode(mode, workload, HEALTHY, ""));
    }
}

#[test]
#[ignore = "slow tier"]
fn each_warning_has_a_curve_and_a_bound_that_fails_its_run() {
    let dir = project("curves");
    let soak = "--seeds 18..19";
    let large = format!("{BUILT_IN}\nvalue_size = '20KB'");
    for (mode, phrases) in [
        ("journal", ["disk space keeps growing", "mostly in `data/journal`"]),
        ("leaks_files", ["open files keeps growing", "may still be filling up"]),
        ("leaves_files", ["number of files keeps growing", "not certain"]),
        ("slows_down", ["write latency rises under a steady load", "may level off"]),
    ] {
        assert_warns(&dir, &dir.sweep_mode(mode, &large, HEALTHY, soak), "18", &phrases);
    }
    let early_crash = format!("{}{HEALTHY}", CRASH.replace("1s", "1ms"));
    let slow = dir.sweep_mode("restarted_slow", BUILT_IN, &early_crash, soak);
    assert_warns(&dir, &slow, "18", &["does not come back after a fault"]);
    let paced = format!("{HEALTHY}bounds = ['throughput >= 100/s']");
    assert_quiet_pass(&dir.sweep_mode("plain", BUILT_IN, &paced, soak));
    // These need no check.
    let crash = format!("{CRASH}[check]\nalways = []\nservice_recovers = true\n");
    for (mode, phrase) in [
        ("restarted_slow", "does not come back after a fault"),
        ("restarted_backoff", "far longer than its fault"),
    ] {
        assert_warns(&dir, &dir.sweep_mode(mode, BUILT_IN, &crash, ""), "0", &[phrase]);
    }
}

#[test]
fn election_without_a_fault_gets_a_warning_unless_it_is_announced() {
    let dir = project("elections");
    let script = "sleep {id}; sleep {id}; echo handing over; echo leads; exec sleep 999";
    let tables = format!(
        "[cluster.group.raft]\nhosts = ['n2', 'n3']\nrun = \"sh -c '{script}'\"\nleader_when = 'leads'\n[check]\nalways = []\n"
    );
    let sweep = |options: &str| {
        dir.sweep_mode("plain", BUILT_IN, &tables, &format!("--set duration=6s {options}"))
    };
    sweep("").assert_exit_and_phrases(0, &["elections that no fault explains; 1 in all"]);
    assert_quiet_pass(&sweep("check.maintenance_when=handing"));
}

#[test]
fn job_that_fails_late_and_slow_crash_loop_fail() {
    let dir = project("jobs");
    let worker = |script: &str, policy: &str| {
        let tables = format!(
            "[cluster.group.worker]\nhosts = ['n2']\nrun = \"sh -c '{script}'\"\nrestart = '{policy}'\n{HEALTHY}"
        );
        dir.sweep_mode("plain", BUILT_IN, &tables, "--set duration=500ms")
    };
    worker("sleep 50; exit 3", "no").assert_exit_and_phrases(3, &["n2"]);
    worker("sleep 50; exit 3", "always").assert_exit_and_phrases(2, &["crash loop"]);
    assert_quiet_pass(&worker("sleep 50", "no"));
    worker("sleep 70; exit 3", "no").assert_exit_and_phrases(0, &["not checked: how n2 ends"]);
}

#[test]
fn bound_fails_a_run_that_exceeds_it_or_lacks_its_metric() {
    let dir = project("bounds");
    let with = |check: &str| {
        dir.sweep_mode("slow", BUILT_IN, &format!("[check]\n{check}"), "--set duration=500ms")
    };
    with("bounds = ['write_p50 <= 1s', 'acks >= 5']")
        .assert_exit_and_phrases(0, &["2 bounds held"]);
    with("bounds = ['write_p50 <= 5ms']")
        .assert_exit_and_phrases(2, &["`write_p50` is", "against the bound `write_p50 <= 5ms`"]);
    with("bounds = ['write_p5 <= 1s']").assert_exit_and_phrases(6, &["did you mean `write_p50`"]);
    with("bounds = ['heap_max <= 1GB']").assert_exit_and_phrases(6, &["no metric `heap_max`"]);
    with("bounds = ['write_p50 < 1s']").assert_exit_and_phrases(65, &["is not a bound"]);
    for check in [
        "wal_bounded(1MB)",
        "snapshots_bounded(1MB)",
        "waiters_bounded(9)",
        "in_flight_bounded(1MB)",
    ] {
        with(&format!("always = ['linearizable', '{check}']"))
            .assert_exit_and_phrases(6, &["measured nothing"]);
    }
}

#[test]
fn violated_bound_shrinks_to_the_fault_that_causes_it() {
    let dir = project("shrink");
    let slow_disk = "[[fault]]\nkind = 'disk_slow'\nwhen = '100ms'\nlasts = '100ms'\nfactor = 2\n";
    let stall = "[[fault]]\nkind = 'disk_stall'\nwhen = '300ms'\nlasts = '400ms'\n";
    let tables = format!("{slow_disk}{stall}[check]\nbounds = ['write_max <= 200ms']\n");
    dir.sweep_mode("plain", BUILT_IN, &tables, "--set duration=800ms")
        .assert_exit_and_phrases(2, &["bounds"]);
    let shrunk = dir.run_wavetank("shrink test.toml --seed 0 --set duration=800ms");
    let path = shrunk
        .raw_text
        .split_whitespace()
        .skip_while(|word| *word != "--plan")
        .nth(1)
        .expect(&shrunk.raw_text);
    let plan = std::fs::read_to_string(dir.0.join(path)).unwrap();
    assert!(plan.contains("disk_stall") && !plan.contains("disk_slow"), "{plan}");
    dir.run_wavetank(&format!("run test.toml --plan {path}"))
        .assert_exit_and_phrases(2, &["against the bound"]);
}

#[test]
#[ignore = "slow tier"]
fn storm_has_the_comparison_with_its_baseline_in_json() {
    let dir = project("storm_baseline");
    let summary = |options: &str| {
        let lines = dir.run_json(&format!(
            "storm --speaks http --port 8080 --duration 1s --seeds 20..50 --format json \
             --baseline main.jsonl {options} -- ./service plain"
        ));
        lines.last().unwrap()["summary"].clone()
    };
    assert_eq!(summary("--remember")["exit"], 0);
    let slower = summary("--set profile.link_latency=2ms..3ms");
    let regressions = slower["baseline"]["regressions"].as_array().unwrap();
    // Writes mostly wait for the disk, so a slower network shows in the reads.
    assert!(regressions.iter().any(|it| it["metric"] == "read_p50"), "{slower}");
}

#[test]
#[ignore = "slow tier"]
fn storm_waits_for_a_slow_start_or_names_the_setting_that_does() {
    let dir = project("late");
    let storm = |options: &str| {
        dir.run_wavetank(&format!(
            "storm --speaks http --port 8080 --seeds 0..4 {options} -- ./service late"
        ))
    };
    assert_quiet_pass(&storm("--set settle=30s"));
    let output = storm("--set settle=30s --set boot=2s");
    output.assert_exit_and_phrases(6, &["slow to start", "`--set boot=26s`"]);
    assert_quiet_pass(&storm("--set boot=26s"));
}

#[test]
fn bytes_written_to_files_count_without_an_fsync() {
    let dir = project("written");
    let workload = BUILT_IN.replace("100000", "10\nclients = 1\nvalue_size = '1KB'");
    let written = |mode| {
        dir.sweep_mode(mode, &workload, "[check]\nalways = []\n", "");
        dir.run_json("run test.toml --format json")[0]["measures"]["file_written_bytes"].clone()
    };
    assert_eq!([written("plain"), written("journal")], [10_000.0, 20_000.0]);
}

/// The next fault comes 10 ms after a follower has restarted, and lasts until the heal.
#[test]
#[ignore = "slow tier"]
fn lag_of_a_replica_counts_until_the_next_fault() {
    let dir = TestDir::new("degraded_lag");
    for (swarm, metric) in [("swarm_bulk", "catch_up_max"), ("swarm_backlog", "isr_rejoin_max")] {
        let faults = "[[fault]]\nkind = 'crash'\non = 'follower'\nwhen = '500ms'\nlasts = '2s'\n\
                      chance = '100%'\n[[fault]]\nkind = 'clock_drift'\nwhen = '2510ms'\n";
        dir.write_file("test.toml", &format!("title = 'test'\nlike = '{swarm}'\n{faults}"));
        let run = &dir.run_json("run test.toml --format json --set duration=6s")[0];
        assert_eq!(run["measures"][metric], 10.0, "{run}");
    }
}

/// A setting stands in for each regression of the code.
#[test]
#[ignore = "slow tier"]
fn own_swarms_catch_the_three_failures_without_a_baseline() {
    let dir = TestDir::new("degraded_swarms");
    for (swarm, setting, metric) in [
        ("swarm_endurance", "snapshot_thread=raft", "unexplained_elections"),
        ("swarm_endurance", "snapshot_every=100000", "wal_bytes_max"),
        ("swarm_endurance", "flush_interval=10ms", "calm_write_p50"),
        ("swarm_crowd", "group_commit=off", "calm_write_p50"),
        ("swarm_zones", "reads=index", "read_p50"),
        ("swarm_bulk", "snapshot_every=10", "written_bytes"),
        ("swarm_bulk", "profile.link_bandwidth=25MB/s", "catch_up_max"),
        ("swarm_backlog", "discovery_interval=2s", "isr_rejoin_max"),
        ("swarm_backlog", "workload.1.min_bytes=20KB", "consumer_lag_p50"),
        ("swarm_retention", "retention_check=1h", "disk_used_max"),
        (
            "swarm_retention",
            "replica_lag_max=12ms replica_fetch_wait=5ms",
            "unexplained_isr_shrinks",
        ),
    ] {
        let runs =
            dir.run_json(&format!("sweep {swarm} --seeds 0..4 --format json --set {setting}"));
        let violations = runs.iter().filter_map(|run| run["violations"].as_array()).flatten();
        let texts: Vec<_> = violations.map(|it| it["text"].as_str().unwrap()).collect();
        assert!(texts.iter().any(|text| text.contains(metric)), "{setting}: {texts:?}");
    }
}
