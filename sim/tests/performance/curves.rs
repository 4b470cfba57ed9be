//! The series of a run, and how the commands show them.

use serde_json::Value;

use super::{curve, peak};
use crate::program::{run_json, run_scenario, run_wavetank, scratch_dir};

const SCREEN_LINES: usize = 40;

fn stdout_of(line: &str) -> String {
    let output = run_wavetank(&line.split(' ').collect::<Vec<_>>());
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn series_agree_with_the_metrics_and_change_nothing() {
    // Without a read-back there is no final fault, before which the metrics would end.
    let line = "swarm --seed 3 --set check.always=election_safety";
    let plain = run_scenario(line);
    let mut run = run_scenario(&format!("{line} --series --why"));
    let peak_of = |name: &str| {
        let curves = run["series"]["curves"].as_array().unwrap().iter();
        let values = curves.filter(|it| it["name"] == name).flat_map(|it| it["values"].as_array());
        peak(&values.flatten().filter_map(Value::as_f64).collect::<Vec<_>>())
    };
    for name in ["disk_used", "open_files", "connections", "heap"] {
        assert_eq!(run["measures"][format!("{name}_max")], peak_of(name), "{name}");
    }
    let bucket_ns = run["series"]["bucket_ns"].as_f64().unwrap();
    let buckets = curve(&run, "throughput", "").len() as f64;
    assert_eq!(buckets, (run["virtual_ns"].as_f64().unwrap() / bucket_ns).floor() + 1.0);
    for field in ["series", "why"] {
        run.as_object_mut().unwrap().remove(field).unwrap();
    }
    assert_eq!(run, plain);
}

#[test]
fn logs_in_subdirectories_are_measured() {
    let metrics = &run_scenario("sim/tests/scenarios/grid.toml --set duration=3s")["measures"];
    assert!(metrics["wal_segments_max"].as_f64() > Some(1.0), "{metrics}");
    assert!(metrics["wal_bytes_max"].as_f64() > Some(1e5), "{metrics}");
}

#[test]
#[ignore = "slow tier"]
fn json_of_a_failure_has_its_cause() {
    let seed = crate::seeds::recorded_seed("forgotten_vote");
    let run = run_scenario(&format!(
        "swarm --seed {seed} --plant vote_before_fsync --mute fsync_before_use --why"
    ));
    assert_eq!(run["why"]["cause"]["check"], "one_vote_per_term");
}

#[test]
fn longer_run_has_wider_buckets_and_no_more_of_them() {
    let buckets = |seconds: u32| {
        let run = run_scenario(&format!(
            "leader_crash --series --set duration={seconds}s --set workload.0.think=2s \
             --set check.min_acks=1"
        ));
        assert!(run["virtual_ns"].as_f64().unwrap() > f64::from(seconds) * 1e9);
        curve(&run, "disk_used", "").len()
    };
    for seconds in [5, 50] {
        assert!((256..=512).contains(&buckets(seconds)), "{seconds}");
    }
}

#[test]
#[ignore = "slow tier"]
fn each_failure_fits_one_screen_with_its_curve_and_its_timeline() {
    for (scenario, first_curve, event) in [
        ("snapshot_starves_heartbeat", "leader", "snapshot starts"),
        ("interval_bloats_wal", "wal/*", "segments on disk: 12"),
        ("fsync_stall_loses_lease", "lease", "disk stalls"),
    ] {
        let text = stdout_of(&format!("run {scenario}"));
        assert!(text.lines().count() <= SCREEN_LINES, "{text}");
        let mut curves = text.lines().skip_while(|line| !line.starts_with("  curves"));
        assert!(curves.nth(1).unwrap().starts_with(&format!("    {first_curve} ")), "{text}");
        assert!(text.split_once("  timeline").unwrap().1.contains(event), "{text}");
    }
}

#[test]
fn printed_shares_add_up() {
    let text = stdout_of("run leader_crash --set duration=2s --why");
    let why = text.split_once("\nwhy\n").unwrap().1;
    let percent = |line: &str| line.trim().split_once("%  ")?.0.parse::<u32>().ok();
    let percents: Vec<Option<u32>> = why.lines().map(percent).collect();
    let blocks = percents.split(Option::is_none).filter(|block| !block.is_empty());
    let sums: Vec<u32> = blocks.map(|block| block.iter().flatten().sum()).collect();
    assert!(sums.len() >= 2 && sums.iter().all(|sum| *sum == 100), "{why}");
    assert!(why.lines().nth(1).unwrap().contains("%  fsync of wal/*"), "{why}");
}

#[test]
fn diff_names_the_share_that_a_setting_changes() {
    let run = "leader_crash@0 --set duration=500ms --set check.min_acks=1";
    for (setting, share) in [("disk_sync", "fsync of wal/*"), ("link_latency", "network latency")] {
        let text = stdout_of(&format!("diff {run} {run} --set profile.{setting}=4ms..6ms"));
        let mut changes = text.lines().skip_while(|line| !line.ends_with("write p50"));
        assert!(changes.nth(1).unwrap().contains(share), "{text}");
    }
}

#[test]
fn sweep_names_the_worst_seed_of_each_metric() {
    let out = scratch_dir("worst_seed").display().to_string();
    let mut runs = run_json(&format!("sweep swarm --seeds 0..5 --out {out}"));
    let metrics = runs.pop().unwrap()["summary"]["measures"].clone();
    // Fewer acknowledgements are worse, but so is a longer outage.
    for (name, end) in [("acks", "min"), ("no_ack_max", "max")] {
        let worst = runs.iter().find(|run| run["seed"] == metrics[name]["worst_seed"]).unwrap();
        assert_eq!(worst["measures"][name], metrics[name][end], "{name}");
        assert_ne!(metrics[name]["min"], metrics[name]["max"]);
    }
}
