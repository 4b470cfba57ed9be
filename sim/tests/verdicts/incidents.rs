//! Tests the `incidents` command, and histories that a run exports for other checkers.
//! `.ci/incidents` sweeps each incident and its fix.

use std::collections::BTreeSet;
use std::fs;

use crate::program::{
    assert_exits_with, parse_json_lines, project_root, run_json, run_scenario, run_wavetank,
    scratch_dir, wavetank_command,
};
use crate::seeds;

#[test]
fn each_incident_has_a_source_and_a_fix() {
    let all = run_json("incidents");
    let values_of = |field: &str| -> BTreeSet<String> {
        all.iter().map(|incident| incident[field].as_str().unwrap().to_string()).collect()
    };
    assert!(
        values_of("source").len() >= 20
            && values_of("source").iter().all(|url| url.starts_with("https://"))
    );
    let files = fs::read_dir(project_root().join("sim/scenarios/incidents")).unwrap();
    let stem = |name: String| name.strip_suffix(".toml").map(str::to_string);
    let files = files.filter_map(|file| stem(file.unwrap().file_name().into_string().unwrap()));
    assert_eq!(files.collect::<BTreeSet<_>>(), &values_of("name") | &values_of("cure"));
    let taken = |name: &String| project_root().join(format!("sim/scenarios/{name}.toml")).exists();
    assert!(
        !values_of("name").iter().chain(&values_of("cure")).any(taken),
        "an incident and a scenario have the same name"
    );
}

#[test]
fn installed_binary_lists_incidents_and_shows_one_with_its_fix() {
    let elsewhere = std::env::temp_dir();
    let run_outside_repo = |args: &[&str]| wavetank_command(&elsewhere, args).output().unwrap();
    assert_eq!(
        parse_json_lines(&run_outside_repo(&["incidents", "--format", "json"]).stdout),
        run_json("incidents")
    );
    let output = run_outside_repo(&["incidents", "hung_disk_stops_writes"]);
    let stdout = String::from_utf8_lossy(&output.stdout);
    let parts = ["https://", "\n  with fix ", "\n  differences ", "SHOWN"];
    assert!(
        output.status.success() && parts.iter().all(|part| stdout.contains(part)),
        "{output:?}"
    );
    assert_exits_with(
        &["incidents", "hung_disk_stop_writes"],
        64,
        "did you mean `hung_disk_stops_writes`",
    );
}

#[test]
fn incidents_are_found_by_keywords_and_metrics() {
    let stops = run_json("incidents WRITES stopped, all nodes were up");
    assert!(
        stops.len() >= 2
            && stops
                .iter()
                .all(|incident| incident["symptom"] == "writes stop though nodes are up")
    );
    let dir = scratch_dir("incidents_like");
    let similar_to = |text: String| {
        fs::write(dir.join("night"), text).unwrap();
        run_json(&format!("incidents --like {}", dir.join("night").display()))
    };
    let own_matches = similar_to(run_scenario("hung_disk_stops_writes").to_string());
    assert!(own_matches.iter().any(|incident| incident["name"] == "hung_disk_stops_writes"
        && incident["alike"] == incident["symptoms"]));
    let lost =
        similar_to("\u{feff}violates = ['acked_never_lost']\r\nno_ack_max = '1ms'\r\n".to_string());
    assert!(lost.iter().any(|incident| incident["symptom"] == "acknowledged writes are lost"));
    assert!(lost.iter().all(|incident| incident["name"] != "hung_disk_stops_writes"));
    let hung = similar_to("no_ack_max = '40s'\nleader_changes = 0".to_string());
    assert_eq!(hung[0]["name"], "hung_disk_stops_writes");
    fs::write(dir.join("night"), "no_ack_max = 40").unwrap();
    assert_exits_with(
        &["incidents", "--like", dir.join("night").to_str().unwrap()],
        65,
        "wrong or missing unit",
    );
    fs::write(dir.join("night"), "no_ack_mx = '1s'").unwrap();
    assert_exits_with(
        &["incidents", "--like", dir.join("night").to_str().unwrap()],
        65,
        "`no_ack_max`",
    );
}

/// `judge` reaches the same verdict from the saved history as the run's own check, with and without
/// an injected bug.
#[test]
#[ignore = "slow tier"]
fn saved_history_gets_the_same_verdict_as_its_run() {
    let file = scratch_dir("kept_history").join("history.edn").display().to_string();
    let mut verdicts = BTreeSet::new();
    let mut seeds: BTreeSet<u64> = (0..4).collect();
    seeds.insert(seeds::recorded_seed("plant/stale_get/linearizable/judged"));
    for (seed, bug_flags) in seeds
        .into_iter()
        .flat_map(|seed| [(seed, ""), (seed, "--plant stale_get --mute read_fresh")])
    {
        let line = format!("sim/tests/scenarios/judged.toml --seed {seed} {bug_flags}");
        let outcome = run_scenario(&format!("{line} --keep-history {file}"));
        assert_eq!(outcome["digest"], run_scenario(&line)["digest"]);
        let violated = outcome["violations"][0]["check"] == "linearizable";
        let judged = run_wavetank(&["judge", &file]);
        assert_eq!(judged.status.code(), Some(i32::from(violated)), "{line}: {judged:?}");
        verdicts.insert(violated);
    }
    assert_eq!(verdicts.len(), 2);
}
