//! Tests `tune` with a scenario or a command. It finds a limit that is known in advance, its
//! commands replay the runs that set the limits, and it recommends nothing that it has not tested.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use crate::program::{assert_golden, parse_json_lines, scratch_dir, wavetank_command};

/// The followers miss their heartbeats for 300 ms.
const SCENARIO: &str = r#"
title = "A small store"
profile = "ssd_lan"
boot = "{warm_up}"
duration = "1min"

[vars]
warm_up = "1s"

[cluster]
node = "store"
hosts = 3

[cluster.config]
election_timeout = "100ms..200ms"
heartbeat = "50ms"
tick = "10ms"

[[workload]]
kind = "kv_write"
clients = 1
value = "100B"
count = 10
think = "100ms"

[check]
always = ["election_safety"]

[tune]
choose = ["election_timeout"]
derive = ["warm_up = election_timeout * 5"]
survive = ["pause 300ms"]
"#;

/// A directory outside the project's state that has the scenario as `mine.toml`.
fn directory_with_scenario(name: &str) -> PathBuf {
    let dir = scratch_dir(&format!("tune-scenario-{name}"));
    fs::write(dir.join("mine.toml"), SCENARIO).unwrap();
    dir
}

fn tune_arguments<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&["tune", "mine.toml", "--out=out", "--seeds=0..2"], more].concat()
}

fn tune(dir: &Path, more: &[&str]) -> Output {
    wavetank_command(dir, &tune_arguments(more)).output().unwrap()
}

/// Runs `wavetank` with JSON output, and requires the exit code `code`.
#[track_caller]
fn json_of(dir: &Path, arguments: &[&str], code: i32) -> Value {
    let mut arguments = arguments.to_vec();
    arguments.insert(1, "--format=json");
    let output = wavetank_command(dir, &arguments).env("WAVETANK_STATE", dir).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    parse_json_lines(&output.stdout).pop().unwrap()
}

/// Runs the command of a miss, which must exceed a bound.
#[track_caller]
fn replay(dir: &Path, miss: &Value) -> Value {
    let (_, arguments) = miss["command"].as_str().unwrap().split_once(" run ").unwrap();
    json_of(dir, &["run"].into_iter().chain(arguments.split(' ')).collect::<Vec<_>>(), 2)
}

fn lower_end_ms(range: &Value) -> u128 {
    host::unit::parse_duration_range(range.as_str().unwrap()).unwrap().min.as_millis()
}

#[test]
fn timeout_outlasts_the_disruption_and_the_command_replays_its_limit() {
    let dir = directory_with_scenario("limit");
    let row = &json_of(&dir, &tune_arguments(&[]), 0)["rows"][0];
    let setting = &row["settings"]["election_timeout"];
    // The silence is the pause plus up to one heartbeat, and a follower's timeout is up to twice
    // the setting.
    let holds_to = lower_end_ms(&setting["holds_to"]);
    assert!((200..=400).contains(&holds_to), "{row}");
    assert!(lower_end_ms(&setting["value"]) * 10 >= holds_to * 12, "{row}");
    assert!(row["outage_ms"]["mean"].as_f64().unwrap() > 200.0, "{row}");
    assert_eq!(setting["fails"]["condition"], "under pause 300ms");
    assert!(replay(&dir, &setting["fails"])["measures"]["reelections"].as_f64() >= Some(1.0));
}

#[test]
fn table_is_golden_in_every_format() {
    let dir = directory_with_scenario("golden");
    for (format, extension) in
        [("human", "txt"), ("markdown", "md"), ("csv", "csv"), ("json", "json"), ("svg", "svg")]
    {
        let output = tune(&dir, &["--vary=hosts=3,5", "--format", format, "--report=report.html"]);
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        // The name of the directory is a hash of the scenario's absolute path.
        let own_dir = fs::read_dir(dir.join("out")).unwrap().next().unwrap().unwrap().file_name();
        let text = text.replace(own_dir.to_str().unwrap(), "mine-HASH");
        let text = text.replace(env!("CARGO_BIN_EXE_wavetank"), "cargo wavetank");
        // A second extension keeps the Markdown from being checked as a page of the manual.
        assert_golden(&format!("tune_scenario_{extension}.txt"), &text);
    }
    assert!(fs::read_to_string(dir.join("report.html")).unwrap().contains("<svg"));
}

#[test]
fn values_stay_text_in_markdown() {
    let dir = directory_with_scenario("markup");
    let scenario = SCENARIO.replace("[vars]", "[vars]\nlabel = 'a'").replace("small", "{label}");
    fs::write(dir.join("mine.toml"), scenario).unwrap();
    let output = tune(&dir, &["--vary=label=<b>*x*", "--format=markdown", "--report=/dev/full"]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(r"| &lt;b>\*x\* |") && !text.contains("<b>"), "{output:?}");
    assert_eq!(output.status.code(), Some(74), "the report was not written");
}

#[test]
fn conflicting_requirements_are_both_named_with_their_values() {
    let dir = directory_with_scenario("conflict");
    let row = &json_of(&dir, &tune_arguments(&["--bound=no_leader_max <= 120ms"]), 5)["rows"][0];
    assert_eq!(row["status"], "infeasible");
    let misses = row["misses"].as_array().unwrap();
    let outage =
        misses.iter().find(|miss| miss["requirement"] == "no_leader_max <= 120ms").unwrap();
    assert!(misses.iter().any(|miss| miss["requirement"] == "reelections <= 0"), "{row}");
    assert!(replay(&dir, outage)["measures"]["no_leader_max"].as_f64() > Some(120.0));
}

#[test]
fn load_that_is_too_short_for_the_values_that_would_hold_is_no_conflict() {
    let dir = directory_with_scenario("short-load");
    let more = ["--set=count=1000", "--set=duration=1500ms", "--survive=pause 800ms"];
    let row = &json_of(&dir, &tune_arguments(&more), 6)["rows"][0];
    assert_eq!(row["status"], "inconclusive");
    assert!(row["misses"].to_string().contains("lengthen"), "{row}");
}

#[test]
fn setting_without_effect_gets_no_recommendation() {
    let dir = directory_with_scenario("no-effect");
    let more = ["--choose=max_clients", "--choose=max_range", "--set=election_timeout=500ms..1s"];
    let settings = &json_of(&dir, &tune_arguments(&more), 5)["rows"][0]["settings"];
    assert_eq!(settings["max_range"]["value"], Value::Null, "{settings}");
    assert_eq!(settings["max_range"]["limit"], "none");
}

#[test]
fn runs_that_test_nothing_give_no_recommendation() {
    let dir = directory_with_scenario("inconclusive");
    let short_reach = "--choose=election_timeout >= 500ms <= 600ms";
    for (flag, reason) in [
        ("--bound=lease_gap_max <= 1s", "no metric `lease_gap_max`"),
        ("--survive=link_slow 20s adds=1ms", "before the disruption was over"),
        ("--set=min_acks=1000", "`min_acks` requires 1000"),
    ] {
        let row = &json_of(&dir, &tune_arguments(&[short_reach, flag]), 6)["rows"][0];
        assert_eq!(row["status"], "inconclusive");
        assert!(row["misses"][0]["text"].as_str().unwrap().contains(reason), "{row}");
    }
}

#[test]
fn failure_that_needs_no_disruption_is_not_blamed_on_one() {
    let dir = directory_with_scenario("blame");
    // The run with the pause has set the timeout, so it is the first that each size meets.
    let more = ["--choose=election_timeout", "--choose=max value", "--bound=disk_used_max <= 1MB"];
    let settings = &json_of(&dir, &tune_arguments(&more), 0)["rows"][0]["settings"];
    assert_eq!(settings["election_timeout"]["fails"]["condition"], "under pause 300ms");
    assert_eq!(settings["value"]["fails"]["condition"], "without faults", "{settings}");
}

/// The first host leads for as long as it runs, whatever its argument is.
const FIXED_LEADER: &str = "[ $1 = 1 ] && echo leading; . ${0%/*}/library.sh; sleep 1000";

fn tune_fixed_leader(dir: &Path, flags: &str, argument: &str) -> Output {
    fs::write(dir.join("member.sh"), FIXED_LEADER).unwrap();
    let line = format!(
        "tune --out=out --seeds=0..1 --format=json --hosts=3 --client=true {flags} --set timeout=5 \
         leader_when=leading computation=ignored duration=2s final_fault=none service_healthy=false \
         service_recovers=false -- sh member.sh {{id}} {{timeout}} {argument}"
    );
    wavetank_command(dir, &line.split_whitespace().collect::<Vec<_>>()).output().unwrap()
}

#[test]
#[ignore = "slow tier"]
fn cluster_that_never_fails_over_gets_no_recommendation_and_is_run_again_after_a_change() {
    let dir = scratch_dir("tune-scenario-no-failover");
    let run = |library: &str| {
        fs::write(dir.join("library.sh"), library).unwrap();
        let output = tune_fixed_leader(&dir, "--choose=timeout>=5<=6", "");
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    let (code, table, _) = run("true");
    assert!(code == Some(6) && table.contains("no member took over"), "{table}");
    let (_, same_table, progress) = run("true");
    assert!(same_table == table && progress.contains(" 0 runs"), "{progress}");
    let (_, other_table, progress) = run("exit 1");
    assert!(other_table != table && progress.contains("library.sh has changed"), "{progress}");
}

#[test]
fn placeholders_and_variables_of_a_command_must_match() {
    let dir = scratch_dir("tune-scenario-placeholders");
    for (flags, argument, hint) in [
        ("--choose=timeout", "{size}", "add --set size=VALUE"),
        ("--choose=timeout", "--size={size}", "add --set size=VALUE"),
        ("--choose=size --set=size=1", "1", "no command has the placeholder `{size}`"),
    ] {
        let output = tune_fixed_leader(&dir, flags, argument);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(64) && stderr.contains(hint), "{output:?}");
    }
}

#[test]
fn mistakes_are_rejected_with_a_hint() {
    let dir = directory_with_scenario("mistakes");
    fs::write(dir.join("typo.toml"), SCENARIO.replace("survive =", "survives =")).unwrap();
    let assert_rejects = |output: Output, code: i32, hint: &str| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && stderr.contains(hint), "{hint}: {output:?}");
    };
    for (flag, code, hint) in [
        ("--choose=election_timout", 64, "--choose: unknown key `election_timout`; did you mean"),
        ("--choose=transport", 64, "`stream` is not a number"),
        ("--choose=rpc_timeout", 64, "add --set rpc_timeout=VALUE"),
        ("--choose=heartbeat >= 10", 64, "does not have the unit"),
        ("--derive=heartbeat = election_timout / 5", 64, "did you mean `election_timeout`"),
        ("--derive=heartbeat = election_timeout + 5", 64, "units of the formula"),
        ("--derive=heartbeat = warm_up / 5", 64, "is derived itself"),
        ("--vary=hots=3,5", 64, "did you mean `hosts`"),
        ("--vary=hosts=3,many", 65, "many"),
        ("--set=election_timeout=1s..2s", 64, "no setting of mine.toml to choose"),
        ("--bound=write_p9 <= 1s", 64, "did you mean `write_p99`"),
        ("--bound=write_p99 <= 1MB", 65, "does not match the metric's unit"),
        ("--survive=paws 1s", 64, "--survive 'paws 1s'"),
        ("--for=etcd", 64, "cannot be used with"),
    ] {
        assert_rejects(tune(&dir, &[flag]), code, hint);
    }
    let run = |arguments: &[&str]| wavetank_command(&dir, arguments).output().unwrap();
    assert_rejects(run(&["tune", "typo.toml", "--out=out"]), 65, "did you mean `survive`");
    assert_rejects(run(&["tune", "--choose=heartbeat"]), 64, "required");
    assert_rejects(run(&["tune", "--format=csv"]), 64, "without a scenario");
}

fn stored_run_count(dir: &Path) -> usize {
    let searches = fs::read_dir(dir.join("out")).into_iter().flatten().flatten();
    let results =
        searches.filter_map(|it| fs::read_to_string(it.path().join("runs/results.jsonl")).ok());
    results.map(|text| text.lines().count()).sum()
}

#[test]
#[ignore = "slow tier"]
fn interrupted_search_resumes_and_the_result_does_not_depend_on_the_workers() {
    let dir = directory_with_scenario("interrupted");
    let more = ["--vary=hosts=3,5,7,9", "--set=count=100", "--format=json"];
    let mut command = wavetank_command(&dir, &tune_arguments(&[&more[..], &["--jobs=1"]].concat()));
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    while stored_run_count(&dir) < 10 {
        assert_eq!(child.try_wait().unwrap(), None);
        sleep(Duration::from_millis(2));
    }
    let kill = std::process::Command::new("kill").args(["-INT", &child.id().to_string()]).status();
    assert!(kill.unwrap().success());
    assert_eq!(child.wait().unwrap().code(), Some(130));

    let resumed = tune(&dir, &[&more[..], &["--jobs=1"]].concat());
    assert!(resumed.status.success(), "{resumed:?}");
    let run_count = stored_run_count(&dir);
    assert_eq!(tune(&dir, &[&more[..], &["--jobs=1", "--fresh"]].concat()).stdout, resumed.stdout);
    assert_eq!(stored_run_count(&dir), run_count, "resuming ran nothing twice");
    assert_eq!(tune(&dir, &[&more[..], &["--jobs=3", "--fresh"]].concat()).stdout, resumed.stdout);
}

/// Answers `PUT` and `GET`, and spins for `sys.argv[1]` thousand iterations before each tenth `PUT`.
/// A second thread keeps waking.
const COMPUTING_SERVER: &str = r#"
import http.server, itertools, sys, threading, time
threading.Thread(target=lambda: [time.sleep(0.05) for _ in itertools.count()], daemon=True).start()
values, count = {}, itertools.count(1)
class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    def do_PUT(self):
        if next(count) % 10 == 0:
            sum(range(1000 * int(sys.argv[1])))
        values[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        self.reply(200, b"")
    def do_GET(self):
        self.reply(*((200, values[self.path]) if self.path in values else (404, b"")))
    def log_message(self, *arguments):
        pass
http.server.HTTPServer(("", 8080), Handler).serve_forever()
"#;

#[test]
#[ignore = "slow tier"]
fn computation_of_a_command_sets_its_limit_and_is_replayed() {
    let dir = scratch_dir("tune-scenario-command");
    fs::write(dir.join("server.py"), COMPUTING_SERVER).unwrap();
    let line = "tune --seeds=0..1 --speaks=http --port=8080 --bound=write_max<=400ms --set work=1000 \
        duration=2s swarm=false final_fault=none service_healthy=false service_recovers=false";
    let more =
        ["--survive=pause 200ms", "--choose=max work", "--", "python3", "server.py", "{work}"];
    let arguments: Vec<&str> = line.split_whitespace().chain(more).collect();
    let table = json_of(&dir, &arguments, 0);
    assert!(table.to_string().contains("Not checked: which locks"), "{table}");
    let work = &table["rows"][0]["settings"]["work"];
    assert!(work["fails"]["command"].as_str().unwrap().contains("--set costs="), "{work}");
    assert_eq!(replay(&dir, &work["fails"])["digest"], replay(&dir, &work["fails"])["digest"]);
}

#[test]
#[ignore = "slow tier: needs redis"]
fn sentinel_waits_longer_than_its_master_is_paused() {
    // The suite's files come from the binary, as in a package.
    let dir = std::env::temp_dir().join(format!("wavetank-sentinel-{}", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    let arguments =
        ["tune", "redis_sentinel", "--seeds=0..1", "--survive=pause 2s", "--margin=100%"];
    let row = &json_of(&dir, &arguments, 0)["rows"][0];
    let holds_to: u64 =
        row["settings"]["down_after_ms"]["holds_to"].as_str().unwrap().parse().unwrap();
    // A sentinel pings once a second, and waits from the first ping that gets no reply.
    assert!((1_000..=3_000).contains(&holds_to), "{row}");
    fs::remove_dir_all(&dir).unwrap();
}
