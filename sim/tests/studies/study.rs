//! Tests `study`. The output of a small study matches golden files in all three formats. An
//! interrupted and resumed study stores and prints byte for byte the same as an uninterrupted one.
//! Cells use common random numbers. Invalid arguments and files are rejected with the closest valid
//! name.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::program::{
    assert_golden, parse_json_lines, project_root, run_json, scratch_dir, wavetank_command,
};

const STUDY_NAME: &str = "election_timeout_price";

fn study_command(out: &Path, more: &[&str]) -> Command {
    let out = out.display().to_string();
    wavetank_command(project_root(), &[&["study", STUDY_NAME, "--out", &out], more].concat())
}

fn successful_stdout(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout.clone()).unwrap()
}

#[test]
fn small_study_is_golden_in_all_formats() {
    let out = scratch_dir("study-golden");
    let small = ["--seeds", "0..5", "--set", "heartbeat=25ms"];
    for (format_name, file) in
        [("human", "study.txt"), ("json", "study.json"), ("csv", "study.csv")]
    {
        let output = study_command(&out, &[&small[..], &["--format", format_name]].concat())
            .output()
            .unwrap();
        assert_golden(file, &successful_stdout(&output));
    }
    assert_golden("study.svg", &fs::read_to_string(out.join("map.svg")).unwrap());
}

#[test]
fn json_output_has_the_documented_fields() {
    let small = ["--seeds", "0..5", "--set", "heartbeat=25ms", "election_timeout=200ms..400ms"];
    let output =
        study_command(&scratch_dir("study-json"), &[&small[..], &["--format", "json"]].concat());
    let object =
        parse_json_lines(successful_stdout(&{ output }.output().unwrap()).as_bytes()).remove(0);
    let cells = object["cells"].as_array().unwrap();
    assert_eq!(cells.len(), 1, "with every parameter set, there should be one cell");
    let cell = &cells[0];
    assert_eq!(cell["params"]["election_timeout"], "200ms..400ms");
    assert_eq!((&cell["seeds"], &object["units"]["outage"]), (&5.into(), &"ms".into()));
    let outage = &cell["measures"]["outage"];
    for name in ["mean", "p10", "p50", "p90", "p99", "p999", "max"] {
        assert!(outage[name].as_f64().unwrap() > 0.0, "{name}: {object}");
    }
    let [low, high] = [0, 1].map(|i| outage["ci"][i].as_f64().unwrap());
    let mean = outage["mean"].as_f64().unwrap();
    assert!(low <= mean && mean <= high, "{outage}");
}

/// The number of finished runs.
fn finished_run_count(out: &Path) -> usize {
    fs::read_to_string(out.join("results.jsonl")).map_or(0, |text| text.lines().count())
}

#[test]
#[ignore = "slow tier"]
fn interrupted_study_resumes_with_the_same_results() {
    let small = ["--seeds", "0..6", "--format", "json", "--jobs", "1"];
    let interrupted_dir = scratch_dir("study-broken");
    let reference_dir = scratch_dir("study-whole");
    for signal in ["-INT", "-KILL"] {
        let before = finished_run_count(&interrupted_dir);
        let mut running = study_command(&interrupted_dir, &small);
        let child = running.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let started = Instant::now();
        while finished_run_count(&interrupted_dir) < before + 5 {
            assert!(
                started.elapsed() < Duration::from_secs(60),
                "too few runs finished within 60 s"
            );
            sleep(Duration::from_millis(5));
        }
        let sent = Instant::now();
        let kill = Command::new("kill").args([signal, &child.id().to_string()]).status();
        assert!(kill.unwrap().success());
        let output = child.wait_with_output().unwrap();
        assert!(sent.elapsed() < Duration::from_secs(3), "the study should exit within 3 s");
        if signal == "-INT" {
            assert_eq!(output.status.code(), Some(130), "{output:?}");
        }
        assert!(
            output.stdout.is_empty(),
            "an interrupted study must not print a partial table: {output:?}"
        );
    }
    let finished_runs = finished_run_count(&interrupted_dir);
    assert!((10..48).contains(&finished_runs), "{finished_runs}");
    let output = study_command(&interrupted_dir, &small).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        message.contains("reusing stored results for ") && message.contains(" of 48 runs"),
        "{message}"
    );
    let uninterrupted = study_command(&reference_dir, &[&small[..5], &["2"]].concat());
    assert_eq!(successful_stdout(&output), successful_stdout(&{ uninterrupted }.output().unwrap()));
    for file in ["results.jsonl", "map.svg", "envelope.json"] {
        let bytes = |dir: &Path| fs::read(dir.join(file)).unwrap();
        assert!(bytes(&interrupted_dir) == bytes(&reference_dir), "{file} differs");
    }
    let again = study_command(&interrupted_dir, &small).output().unwrap();
    assert_eq!(successful_stdout(&output), successful_stdout(&again));
    assert!(String::from_utf8_lossy(&again.stderr).contains("; 0 runs in"), "{again:?}");
}

/// Runs seed 3 with the given election timeout. Returns the sampled plan, and the key of each put
/// by (client, operation).
fn sampled_faults_and_put_keys(timeout: &str) -> (Vec<String>, BTreeMap<(String, String), String>) {
    let set = format!("election_timeout={timeout}");
    let scenario = "slow_links_tempt_voters";
    let output =
        wavetank_command(project_root(), &["show", scenario, "--seed", "3", "--set", &set])
            .output();
    let shown = successful_stdout(&output.unwrap());
    let plan =
        shown.lines().skip_while(|l| *l != "sampled for seed 3").map(str::to_string).collect();
    let arguments = ["run", scenario, "--seed", "3", "--set", &set, "--trace", "full", "--no-cure"];
    let text = successful_stdout(&wavetank_command(project_root(), &arguments).output().unwrap());
    let mut puts = BTreeMap::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some(op) = words.iter().position(|w| *w == "op") else { continue };
        if let Some([number, op_kind, key, ..]) = words.get(op + 1..)
            && *op_kind == "put"
        {
            puts.insert((words[op - 1].to_string(), (*number).to_string()), (*key).to_string());
        }
    }
    (plan, puts)
}

#[test]
fn seed_gives_every_cell_the_same_workload_and_faults() {
    let (plan, short_timeout_puts) = sampled_faults_and_put_keys("100ms..200ms");
    let (other_plan, long_timeout_puts) = sampled_faults_and_put_keys("600ms..1200ms");
    assert!(plan.len() > 2, "{plan:?}");
    assert_eq!(plan, other_plan);
    let both = short_timeout_puts.iter().filter(|(op, _)| long_timeout_puts.contains_key(*op));
    let both: Vec<_> = both.collect();
    assert!(both.len() > 100, "{} operations in both", both.len());
    for (op, key) in both {
        assert_eq!(long_timeout_puts[op], *key, "{op:?}");
    }
}

#[test]
fn invalid_arguments_are_rejected() {
    let out = scratch_dir("study-wrong");
    let cases: [(&[&str], i32, &str); 13] = [
        (&["--vary", "hosst=3,5"], 64, "error: --vary: unknown key `hosst`"),
        (&["--vary", "cluster.hosts=3,x"], 64, "error: --vary: cluster.hosts: `x` is not"),
        (&["--scenario", "nowhere"], 64, "error: --scenario: unknown scenario `nowhere`"),
        (&["--set", "election_timeot=1s..2s"], 64, "did you mean `election_timeout`?"),
        (&["--set", "election_timeout=1s..2x"], 65, "cell election_timeout=1s..2x heartbeat=25ms"),
        (&["--set", "cluster.config.heartbeat=5ms"], 64, "use its parameter `heartbeat`"),
        (&["--set", "heartbeat="], 64, "expected NAME=VALUE"),
        (&["--set", "heartbeat=1=2"], 64, "expected NAME=VALUE"),
        (&["--set", "duration=1s=2"], 64, "expected NAME=VALUE"),
        (&["--set", "heartbeat=5ms", "heartbeat=6ms"], 64, "`heartbeat` is given twice"),
        (&["--seeds", "5..5"], 64, "the seed range 5..5 is empty"),
        (&["--format", "xml"], 64, "xml"),
        (&["--update-results", "--set", "heartbeat=5ms"], 64, "cannot be used with"),
    ];
    for (more, code, phrase) in cases {
        let output = study_command(&out, more).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{more:?}: {message}");
        assert!(message.contains(phrase), "{more:?}: {message}");
    }
    let output =
        wavetank_command(project_root(), &["study", "election_timeout_prise"]).output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("did you mean `election_timeout_price`?")
    );
}

#[test]
fn invalid_study_file_is_rejected_with_its_location() {
    let dir = scratch_dir("study-file");
    let text =
        fs::read_to_string(project_root().join(format!("sim/studies/{STUDY_NAME}.toml"))).unwrap();
    let file = dir.join("mine.toml");
    fs::write(&file, text.replace("no_leader_max", "no_leadr_max")).unwrap();
    let output =
        wavetank_command(project_root(), &["study", file.to_str().unwrap()]).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(65), "{message}");
    assert!(message.contains("mine.toml:") && message.contains("`no_leader_max`"), "{message}");
    assert_eq!(message.lines().count(), 1, "one mistake should cause one error: {message}");
}

#[test]
fn errors_in_the_file_are_not_attributed_to_arguments() {
    let dir = scratch_dir("study-names");
    let text =
        fs::read_to_string(project_root().join(format!("sim/studies/{STUDY_NAME}.toml"))).unwrap();
    let file = dir.join("mine.toml");
    let cases = [
        ("cluster.config.heartbeat\"", "cluster.config.heartbeet\"", "mine.toml:19:8: unknown key"),
        (
            "\"slow_links_tempt_voters",
            "\"slow_links_tempt_voter",
            "mine.toml:8:12: unknown scenario",
        ),
        ("\"100ms..200ms", "\"100ms..200", "mine.toml:14:8: cell election_timeout=100ms..200 "),
    ];
    for (old, new, phrase) in cases {
        fs::write(&file, text.replacen(old, new, 1)).unwrap();
        let output =
            wavetank_command(project_root(), &["study", file.to_str().unwrap()]).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(65), "{message}");
        assert!(message.contains(phrase) && !message.contains("--set"), "{message}");
    }
}

#[test]
#[ignore = "slow tier"]
fn failed_runs_are_listed_with_a_rerun_command() {
    let out = scratch_dir("study-vacuous");
    let few = ["--seeds", "0..2", "--set", "heartbeat=25ms", "min_acks=100000000"];
    let text = |format_name: &str| {
        let output =
            study_command(&out, &[&few[..], &["--format", format_name]].concat()).output().unwrap();
        successful_stdout(&output)
    };
    let report = text("human");
    let head = report.lines().next().unwrap();
    assert!(head.ends_with("--set heartbeat=25ms --set min_acks=100000000"), "{head}");
    assert!(report.contains("runs_failed"), "{report}");
    let line = report.lines().find(|l| l.starts_with("  failed  8 vacuous: ")).unwrap();
    let rerun_command = line.split_once(" wavetank ").unwrap().1;
    let args: Vec<&str> = rerun_command.split(' ').collect();
    let output = wavetank_command(project_root(), &args).output().unwrap();
    assert_eq!(output.status.code(), Some(6), "{line}: {output:?}");
    let object = parse_json_lines(text("json").as_bytes()).remove(0);
    assert_eq!(object["sets"]["min_acks"], "100000000", "{object}");
    assert_eq!(object["failed"], serde_json::json!([2, 2, 2, 2]));
    let csv = text("csv");
    let head: Vec<&str> = csv.lines().next().unwrap().split(',').collect();
    assert!(
        head.ends_with(&["failed", "broken", "front", "recommended", "lower_bound", "excluded"]),
        "{head:?}"
    );
    assert_eq!(csv.lines().count(), 1 + 4 * 3, "expected a line for each cell and column: {csv}");
}

#[test]
#[ignore = "slow tier"]
fn run_that_exceeded_the_memory_limit_is_retried() {
    let out = scratch_dir("study-raised-limit");
    let failed_runs = |memory: &str| {
        let out = out.display().to_string();
        let args = ["study", "interval_bloats_json_log", "--vary=snapshot_every=100000"];
        let options = ["--seeds=0..1", "--format=json", "--memory", memory, "--out", &out];
        let shorter = ["--set", "workload.0.count=120", "shows.symptoms=wal_bytes_max >= 100MB"];
        let output =
            wavetank_command(project_root(), &[&args[..], &options, &shorter].concat()).output();
        parse_json_lines(&output.unwrap().stdout).remove(0)["failed"].take()
    };
    assert_eq!(failed_runs("64MiB"), serde_json::json!([1]));
    assert_eq!(failed_runs("4GiB"), serde_json::json!([0]));
}

#[test]
fn fresh_drops_runs_of_another_build() {
    let out = scratch_dir("study-foreign");
    let one = ["--seeds", "0..1", "--set", "heartbeat=25ms", "election_timeout=1s..2s"];
    let report = successful_stdout(&study_command(&out, &one).output().unwrap());
    assert!(!report.contains('['), "a single seed should have no confidence interval: {report}");
    fs::write(out.join("envelope.json"), "{}").unwrap();
    let output = study_command(&out, &one).output().unwrap();
    assert_eq!(output.status.code(), Some(65), "{output:?}");
    let output = study_command(&out, &[&one[..], &["--fresh"]].concat()).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(message.contains("discarded 1 stored run from a different build"), "{message}");
    assert_eq!(successful_stdout(&output), report);
}

#[test]
fn list_show_and_explain_cover_studies() {
    let output = wavetank_command(project_root(), &["list", "--format", "json"]).output().unwrap();
    let listing: Value = parse_json_lines(successful_stdout(&output).as_bytes()).remove(0);
    let studies = listing["studies"].as_array().unwrap();
    assert!(studies.iter().any(|s| s["name"] == STUDY_NAME && s["title"].is_string()), "{listing}");
    let message = successful_stdout(
        &wavetank_command(project_root(), &["show", STUDY_NAME]).output().unwrap(),
    );
    assert!(message.contains("each cell runs slow_links_tempt_voters"), "{message}");
    assert_eq!(message.lines().filter(|l| l.contains("ms..")).count(), 8, "{message}");
    let message = successful_stdout(
        &wavetank_command(project_root(), &["explain", STUDY_NAME]).output().unwrap(),
    );
    assert!(
        message.contains("   study") && message.contains("sets cluster.config.heartbeat"),
        "{message}"
    );
}

#[test]
fn any_key_of_any_scenario_can_be_varied_on_any_profile() {
    let dir = scratch_dir("study-typed").display().to_string();
    run_json(&format!("probe --fsync 20ms..20ms --out {dir}/slow.toml"));
    fs::write(format!("{dir}/mine.toml"), "title = \"Mine\"\nlike = \"leader_crash\"\n").unwrap();
    let rest =
        format!("--set count=40 clients=1 --measure write_p50 --seeds 0..1 --out {dir}/runs");
    let p50 = |line: String| -> Vec<f64> {
        let cells =
            run_json(&format!("study {line} {rest}"))[0]["cells"].as_array().unwrap().clone();
        cells
            .iter()
            .map(|cell| (cell["measures"]["write_p50"]["mean"].as_f64().unwrap() / 10.0).floor())
            .collect()
    };
    // In tens of milliseconds: two round trips, an fsync, and the varied delay.
    let options = format!("--vary disk_operation=0ms,10ms --profile {dir}/slow.toml --rtt 15ms");
    assert_eq!(p50(format!("{dir}/mine.toml {options}")), [5.0, 6.0]);
    let one = "--set heartbeat=25ms --vary election_timeout=200ms..400ms";
    assert_eq!(p50(format!("{STUDY_NAME} --scenario {dir}/mine.toml {one} {options}")), [5.0, 6.0]);
    crate::program::assert_exits_with(&["study", STUDY_NAME, "--vary", "hots=3,5"], 64, "hosts");
    crate::program::assert_exits_with(&["study", "leader_crash"], 64, "--vary");
    for conflicting in [
        "spawn_logging_fsync --fsync 5ms",
        "leader_crash --rtt 30ms --vary link_latency=1ms..2ms,4ms..5ms",
        "leader_crash --vary heartbeat=25ms,75ms --set cluster.config.heartbeat=50ms",
        "leader_crash --vary heartbeat=25ms,75ms cluster.config.heartbeat=30ms,40ms",
    ] {
        let line: Vec<&str> = ["study"].into_iter().chain(conflicting.split(' ')).collect();
        crate::program::assert_exits_with(&line, 64, "is set by every cell");
    }
}

/// Runs one seed of a study, and returns its JSON output.
fn study_json(name: &str, options: &str) -> Value {
    let out = scratch_dir(&format!("study-{}", options.replace(['.', ' ', '='], "")));
    run_json(&format!("study {name} {options} --seeds 0..1 --out {}", out.display())).remove(0)
}

/// Each case has two cells, of which the first shows the failure unless the other input is set.
#[test]
#[ignore = "slow tier"]
fn tour_studies_recommend_a_fix_only_if_their_failure_occurs() {
    let cases = [
        ("lost_leases", "--set election_timeout=150ms..300ms payload=2KB", "--set stall=10ms"),
        (
            "snapshot_elections",
            "--profile election_lan --vary election_timeout=150ms..300ms,1s..2s --set \
             payload=10KB clients=3 snapshot_every=50 snapshot_per_mb=60ms",
            "--set keys=4",
        ),
        (
            "wal_bloat",
            "--fsync 2ms --vary snapshot_every=250,50 --set payload=100KB writes=300 \
             wal_segment=1MB --limit wal=20MB",
            "--limit wal=1GB",
        ),
    ];
    for (name, options, harmless) in cases {
        let advice = study_json(name, options)["recommended"][0].clone();
        assert_eq!(advice["cell"], 1, "{name}: {advice}");
        let advice = study_json(name, &format!("{options} {harmless}"))["recommended"][0].clone();
        assert!(advice["cell"].is_null(), "{name}: {advice}");
        assert!(advice["text"].as_str().unwrap().contains("no cell shows"), "{name}: {advice}");
    }
    let listing = run_json("list").remove(0);
    for (index, (name, ..)) in cases.iter().enumerate() {
        assert_eq!(listing["studies"][index]["name"], *name);
    }
}

/// Without a leader there is no outage and no needless election, so the cell looks perfect.
#[test]
fn cell_that_never_elects_a_leader_is_not_recommended() {
    let result =
        study_json(STUDY_NAME, "--rtt 400ms --set heartbeat=25ms election_timeout=100ms..200ms");
    assert_eq!(result["cells"][0]["measures"]["outage"]["mean"], 0.0, "{result}");
    assert!(result["recommended"][0]["cell"].is_null(), "{result}");
    assert_eq!(result["front"][0], false, "{result}");
}

#[test]
fn cell_whose_fault_never_fires_is_not_recommended() {
    let result = study_json(
        "lost_leases",
        "--set wal_thread=wal --vary election_timeout=1s..2s --set duration=3s",
    );
    assert_eq!(result["excluded"][0], "the fault `crash` never fired", "{result}");
    assert!(result["recommended"][0]["cell"].is_null(), "{result}");
}

#[test]
fn limit_needs_a_constrained_column_and_a_valid_bound() {
    for (limit, hint) in
        [("outage=1s", "needless_elections <= 100"), ("needless_elections=x", "`x`")]
    {
        crate::program::assert_exits_with(&["study", STUDY_NAME, "--limit", limit], 64, hint);
    }
}

#[test]
fn value_above_the_maximum_of_a_parameter_is_rejected() {
    for (option, value) in [("--set", "stall=30s"), ("--vary", "stall=1s,5001ms")] {
        crate::program::assert_exits_with(
            &["study", "lost_leases", option, value],
            64,
            "at most 5s",
        );
    }
}
