//! Tests `tune`. Its report matches a golden file, its recommendation depends on the requirements,
//! and the seed that it cites reproduces the result. It never reports a figure for a system that
//! the simulation does not model.

use serde_json::Value;

use crate::program::{
    assert_exits_with, assert_golden, parse_json_lines, run_scenario, run_wavetank, scratch_dir,
    wavetank_command,
};
use crate::seeds;

/// Runs a small `tune`, and returns its exit code and JSON result.
fn run_tune(name: &str, more: &[&str]) -> (Option<i32>, Value) {
    let out = scratch_dir(name).display().to_string();
    let seeds = more.iter().all(|arg| !arg.starts_with("--seeds")).then_some("--seeds=0..6");
    let common_args = ["tune", "--rate=20/s", "--format=json", "--out", &out];
    let output = run_wavetank(&[&common_args, seeds.as_slice(), more].concat());
    (
        output.status.code(),
        parse_json_lines(&output.stdout).pop().unwrap_or_else(|| panic!("{output:?}")),
    )
}

#[test]
#[ignore = "slow tier"]
fn report_is_golden() {
    let line = ["tune", "--for=etcd", "--rtt=10ms", "--rate=20/s", "--seeds=0..6", "--out=mine"];
    let output = wavetank_command(&scratch_dir("tune-golden"), &line).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let program = env!("CARGO_BIN_EXE_wavetank");
    assert_golden(
        "tune.txt",
        &String::from_utf8(output.stdout).unwrap().replace(program, "cargo wavetank"),
    );
}

#[test]
#[ignore = "slow tier"]
fn stall_to_survive_changes_the_recommendation_and_its_seed_shows_why() {
    let (code, result) =
        run_tune("tune-stall", &["--for=etcd", "--survive=disk_stall 2500ms 4/month"]);
    assert_eq!(code, Some(0));
    let best = &result["recommended"];
    let current = &result["today"];
    assert!(best["settings"].as_str().unwrap().ends_with("--election-timeout=3000"), "{best}");
    // The stall is longer than any election timeout that etcd can sample by default.
    assert_eq!(current["needless_per_month"]["mean"], 4.0);
    let rerun = run_scenario(current["again"].as_str().unwrap().split_once(" run ").unwrap().1);
    assert_eq!(rerun["verdict"], "shown");
    assert_eq!(rerun["measures"]["leader_changes"].as_f64(), Some(1.0));
}

#[test]
#[ignore = "slow tier"]
fn no_election_in_a_few_runs_is_not_reported_as_a_rate_of_zero() {
    let (_, result) = run_tune("tune-zero", &["--for=etcd", "--seeds=0..20"]);
    let best = &result["recommended"];
    let number = |value: &Value| value.as_f64().unwrap_or_else(|| panic!("{best}"));
    let monthly: f64 =
        result["troubles"].as_array().unwrap().iter().map(|t| number(&t["per_month"])).sum();
    // The Clopper-Pearson bound for 0 of 20 is 16.8%.
    let share = number(&best["needless_per_month"]["ci"][1]) / monthly;
    assert!((0.15..0.19).contains(&share), "{best}");
    assert_eq!(best["calm_elections"], 0);
    let expected =
        number(&best["unseen_calm_per_month"]) * number(&best["calm_seconds"]) / 2_592_000.0;
    assert!((expected - 3.0).abs() < 0.01, "the rule of three: {best}");
    assert_eq!(result["moves"][0]["seeds"], 5);
}

/// All hosts pause for longer than any of the current timeouts, and in some seeds the leader is
/// re-elected.
#[test]
#[ignore = "slow tier"]
fn election_counts_even_if_the_leader_is_reelected_in_some_seed() {
    let now = "--now=heartbeat=40ms,election=200ms";
    seeds::seed_with_property("leader_wins_again", (0..120).step_by(6), |first| {
        let mut range = first..first + 6;
        let seeds = format!("--seeds={range:?}");
        let (_, result) = run_tune("tune-again", &[now, "--survive=pause 1s on=each", &seeds]);
        assert_eq!(result["today"]["lost"]["pause_1"], Value::from_iter(range.clone()));
        let line = result["today"]["again"].as_str().unwrap().split_once(" run ").unwrap().1;
        range.any(|seed| {
            let again =
                run_scenario(&line.replace(&format!("--seed {first}"), &format!("--seed {seed}")));
            again["measures"]["leader_changes"].as_f64() == Some(0.0)
        })
    });
}

#[test]
#[ignore = "slow tier"]
fn consul_survives_a_stall_and_gets_no_figures_from_the_built_in_store() {
    let (_, result) = run_tune(
        "tune-consul",
        &["--for=consul", "--survive=disk_stall 3s", "--survive=link_holds 550ms"],
    );
    let best = &result["recommended"];
    assert_eq!(best["settings"], "performance { raft_multiplier = 2 }");
    assert!(best["no_leader_ms"].is_null() && best["write_p99_ms"].is_null(), "{best}");
    assert_eq!(result["advised"]["holds"], false);
}

#[test]
#[ignore = "slow tier"]
fn nothing_is_recommended_if_no_setting_survives() {
    let (code, result) = run_tune(
        "tune-nothing",
        &["--for=nomad", "--survive=pause 6s", "--survive=disk_stall 1ms"],
    );
    assert_eq!(
        result["troubles"][2]["trouble"], "disk_stall 100ms",
        "a milder stall must not replace the default one"
    );
    assert_eq!((code, &result["recommended"]), (Some(5), &Value::Null));
}

#[test]
fn paced_clients_keep_their_rate_over_a_high_latency_link() {
    let args = "leader_crash --set link_latency=10ms..10ms chance=0% think=100ms count=600 connects_first=on";
    let [paced, unpaced] = ["on", "off"]
        .map(|paced| run_scenario(&format!("{args} paced={paced}"))["measures"].clone());
    let metric = |metrics: &Value, name: &str| metrics[name].as_f64().unwrap();
    assert!(
        (95.0..=100.0).contains(&metric(&paced, "throughput"))
            && metric(&unpaced, "throughput") < 72.0,
        "{paced} {unpaced}"
    );
    assert!(metric(&paced, "write_p99") < 80.0, "no write should wait for a session: {paced}");
}

#[test]
#[ignore = "slow tier"]
fn disruption_without_an_effect_gets_a_warning() {
    let out = scratch_dir("tune-no-effect").display().to_string();
    let disruptions = ["--survive", "disk_full 20ms leaves=1GB", "--survive", "pause 20ms"];
    let output =
        run_wavetank(&[&["tune", "--out", &out, "--seeds", "0..2"], &disruptions[..]].concat());
    let errors = String::from_utf8(output.stderr).unwrap();
    let warnings: Vec<_> = errors.lines().filter(|it| it.contains("had no effect")).collect();
    assert!(matches!(warnings[..], [only] if only.contains("disk_full")), "{errors}");
}

#[test]
fn invalid_arguments_are_rejected() {
    let out = scratch_dir("tune-wrong").display().to_string();
    assert_exits_with(&["tune", "--out", &out, "--survive", "disk_stal 1s"], 64, "disk_stall");
    assert_exits_with(
        &["tune", "--for", "etcd", "--value", "2MB"],
        64,
        "etcd accepts values of at most 1536KiB",
    );
    assert_exits_with(
        &["tune", "--out", &out, "--survive", "pause 5s on=there"],
        64,
        "the fault never fired",
    );
    assert_exits_with(
        &["tune", "--out", &out, "--survive", "link_holds 1s on=each"],
        64,
        "no others",
    );
    assert_exits_with(&["tune", "--rtt", "30"], 64, "30ms");
    assert_exits_with(&["tune", "--rtt", "2s"], 64, "at most 450ms");
    assert_exits_with(
        &["tune", "--report", "Cargo.toml/page.html"],
        74,
        "error: Cargo.toml/page.html: not a directory",
    );
}
