//! Tests the warning of ignored computation, `computation = "charged"`, and replays with stored costs.
//!
//! No test depends on how fast the machine is, beyond that `crunch` takes 100 ms on any.

use std::fs;
use std::sync::LazyLock;

use serde_json::Value;

use crate::c_compiler::compile_c;
use crate::program::project_root;
use crate::test_dir::{CommandOutput, TestDir};

const CHARGED: &str = "--set computation=charged";
const SCALED: &str = "--set computation=charged cpu_second=20s";
/// Fails a run in which the server takes 100 ms.
const FAILS_IF_SLOW: &str = "check.never_printed=took.[0-9][0-9][0-9]";

static PROGRAM: LazyLock<String> =
    LazyLock::new(|| compile_c("sim/tests/programs/computation.c", &["-O2"]).display().to_string());

/// A directory with `s.toml`, in which a client sends one request to a server in this `mode`.
fn cluster(test: &str, mode: &str, faults: &str) -> TestDir {
    let directory = TestDir::new(&format!("computation_{test}"));
    let program = &*PROGRAM;
    let scenario = format!(
        "title = 'test'\nprofile = 'ssd_lan'\nfault = [{faults}]\nvars.mode = '{mode}'\n\
         cluster = {{ node = 'program', hosts = 1, config.run = '{program} {{mode}}' }}\n\
         workload = [{{ kind = 'program', run = '{program} client {{mode}}', count = 1, within = '60s' }}]\n"
    );
    directory.write_file("s.toml", &scenario);
    directory
}

fn number_after(output: &CommandOutput, label: &str) -> u64 {
    let rest = output.collapsed_text.split_once(label).map(|(_, rest)| rest);
    let word = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    word.unwrap_or_else(|| panic!("no number after `{label}` in\n{}", output.raw_text))
}

fn traced_run(directory: &TestDir, options: &str) -> CommandOutput {
    directory.run_wavetank(format!("run s.toml --trace full {options}").trim_end())
}

/// The arguments of the first command that `output` prints for the subcommand `verb`.
fn printed_command(output: &CommandOutput, verb: &str) -> String {
    let command = output.raw_text.lines().find_map(|line| {
        line.find(&format!(" {verb} s.toml")).map(|start| line[start + 1..].replace('\'', ""))
    });
    command.unwrap_or_else(|| panic!("no `{verb}` in\n{}", output.raw_text))
}

fn warnings(run: &Value) -> Vec<&str> {
    let notes = run["notes"].as_array().unwrap().iter();
    let texts = notes.filter(|note| note["kind"] == "warning").map(|note| note["text"].as_str());
    texts.flatten().filter(|text| text.contains("comput")).collect()
}

#[test]
fn an_ignored_burst_warns_and_changes_nothing_else() {
    let directory = cluster("warning", "burst", "");
    let output = traced_run(&directory, "");
    output.assert_exit_and_phrases(
        0,
        &[
            "warning: the thread `computation` on n1 computed for",
            "in crunch",
            "computation=charged",
        ],
    );
    assert!(number_after(&output, "computed for") >= 100);
    assert!(number_after(&output, "client waited") <= 1);
    let [first, second] =
        [(); 2].map(|()| directory.run_json("run s.toml --format json").remove(0));
    assert_eq!(first["digest"], second["digest"]);
    assert_eq!(first.get("costs"), None);
}

#[test]
fn only_threads_that_serve_warn() {
    let directory = cluster("serving", "burst", "");
    for (mode, count) in [("pieces", 1), ("worker", 1), ("udp", 1), ("startup", 0), ("compiler", 0)]
    {
        let run = directory.run_json(&format!("run s.toml --format json --set mode={mode}"));
        assert_eq!(warnings(&run[0]).len(), count, "{mode}: {}", run[0]["notes"]);
    }
}

#[test]
fn the_client_and_the_servers_own_clock_see_charged_computation() {
    let directory = cluster("charged", "burst", "");
    for mode in ["burst", "pieces"] {
        let output = traced_run(&directory, &format!("{CHARGED} mode={mode}"));
        let server_ms = number_after(&output, "server took");
        assert!(server_ms >= 100, "{}", output.raw_text);
        assert!(number_after(&output, "client waited").abs_diff(server_ms) <= 5, "{mode}");
        assert!(!output.raw_text.contains("took no virtual time"));
    }
}

#[test]
fn work_on_another_thread_does_not_delay_heartbeats() {
    let directory = cluster("background", "burst", "");
    for mode in ["lock_afterwards", "poll_afterwards"] {
        let output = traced_run(&directory, &format!("{CHARGED} mode={mode}"));
        let waited = number_after(&output, "client waited");
        assert!(waited >= 100, "{mode}: {}", output.raw_text);
        assert!(number_after(&output, "longest gap") < waited / 2, "{mode}: {}", output.raw_text);
    }
}

#[test]
fn work_before_a_spin_or_the_exit_of_a_thread_is_charged() {
    let directory = cluster("not_lost", "burst", "");
    for (mode, ms_min) in [("spin_afterwards", 150), ("short_threads", 40)] {
        let output = traced_run(&directory, &format!("{CHARGED} mode={mode}"));
        assert!(number_after(&output, "client waited") >= ms_min, "{mode}: {}", output.raw_text);
    }
}

#[test]
fn work_that_a_deadline_limits_ends_on_time_and_replays() {
    let directory = cluster("deadline", "until_deadline", "");
    let output = traced_run(&directory, CHARGED);
    // Without stops at clock reads, it would run for thousands of iterations before it saw any time pass.
    assert!((200..300).contains(&number_after(&output, "client waited")), "{}", output.raw_text);
    directory
        .run_wavetank(&format!("verify s.toml {CHARGED}"))
        .assert_exit_and_phrases(0, &["SAME"]);
}

#[test]
fn a_replay_charges_the_stored_costs_whatever_it_measures() {
    let directory = cluster("stored", "burst", "");
    let first = directory.run_json(&format!("run s.toml --format json {SCALED}")).remove(0);
    let path = directory.0.join(first["costs"].as_str().unwrap());
    let replay = format!("{SCALED} costs={}", path.display());
    let second = directory.run_json(&format!("run s.toml --format json {replay}")).remove(0);
    assert_eq!((&first["digest"], &first["costs"]), (&second["digest"], &second["costs"]));

    // The file of a machine on which `crunch` takes 1 ms.
    let with_short_burst = |line: &str| match line.rsplit_once(' ') {
        Some((stop, cost))
            if cost.parse().is_ok_and(|us: u64| us >= 100_000) && stop.contains(' ') =>
        {
            format!("{stop} 1000\n")
        }
        _ => format!("{line}\n"),
    };
    let text: String = fs::read_to_string(&path).unwrap().lines().map(with_short_burst).collect();
    fs::write(&path, text).unwrap();
    let output = traced_run(&directory, &replay);
    assert_eq!(number_after(&output, "server took") / 2, 10, "1 ms, scaled by 20");
    output.assert_exit_and_phrases(0, &["the stored costs charge 1 ms for a computation on n1"]);
}

#[test]
fn the_costs_of_other_settings_are_not_used() {
    let directory = cluster("other_settings", "burst", "");
    let run = directory.run_json(&format!("run s.toml --format json {CHARGED}")).remove(0);
    let output = traced_run(
        &directory,
        &format!("{CHARGED} mode=idle costs={}", run["costs"].as_str().unwrap()),
    );
    output.assert_exit_and_phrases(0, &["has the costs of other settings or programs"]);
    assert!(number_after(&output, "client waited") < 100);
}

#[test]
fn mistakes_with_costs_are_named() {
    let directory = cluster("mistakes", "idle", "");
    let run = |options: &str| directory.run_wavetank(&format!("run s.toml {options}"));
    run("--set costs=x").assert_exit_and_phrases(65, &["only with `computation = \"charged\"`"]);
    run(&format!("{CHARGED} costs=x"))
        .assert_exit_and_phrases(74, &["copy the file from the machine"]);
    run(&format!("{CHARGED} costs=s.toml")).assert_exit_and_phrases(65, &["not a costs file"]);
    let scenario = fs::read_to_string(directory.0.join("s.toml")).unwrap();
    let scenario = scenario.replace("{mode}", "{mode} {costs}");
    directory.write_file("s.toml", &format!("vars.costs = 1\n{scenario}"));
    run("--set costs=2").assert_exit_and_phrases(0, &[]);
    run(CHARGED).assert_exit_and_phrases(65, &["rename `vars.costs`"]);
    directory
        .run_wavetank(&format!("run cold_start_elects {CHARGED}"))
        .assert_exit_and_phrases(0, &["no node ran a program"]);
}

#[test]
fn a_file_in_format_1_opens() {
    let sample = project_root().join("sim/tests/released/costs_1.costs");
    let options = format!("{CHARGED} costs={}", sample.display());
    // The inputs are compared only once the whole file has been read.
    traced_run(&cluster("format_1", "idle", ""), &options)
        .assert_exit_and_phrases(0, &["has the costs of other settings or programs"]);
}

#[test]
fn threads_compute_in_parallel_only_on_separate_cores() {
    let directory = cluster("cores", "two_threads", "");
    for cores in [1, 2] {
        let output = traced_run(&directory, &format!("{SCALED} profile.cores={cores}"));
        let length =
            |line: &str| line.split_once("computes for ")?.1.split(' ').next()?.parse().ok();
        let trace = output.raw_text.lines().skip_while(|line| !line.starts_with("  trace"));
        let lengths = trace.filter_map(length);
        let lengths: Vec<u64> = lengths.filter(|ms| *ms >= 1_000).collect();
        let [first, second] = lengths[..] else { panic!("{}", output.raw_text) };
        let expected = if cores == 1 { first + second } else { first.max(second) };
        let waited = number_after(&output, "client waited");
        assert!((expected..expected + 200).contains(&waited), "{cores} cores: {}", output.raw_text);
        output.assert_exit_and_phrases(0, &["which locks, such as Python's GIL"]);
    }
}

#[test]
fn faults_fire_during_a_computation() {
    let paused = cluster("pause", "burst", "{ kind = 'pause', when = '1s', lasts = '7s' }");
    for processors in ["own", "shared"] {
        let output = traced_run(&paused, &format!("{SCALED} profile.processors={processors}"));
        let computed = output.collapsed_text.rsplit_once("computes for ").unwrap().1;
        let computed: u64 = computed.split(' ').next().unwrap().parse().unwrap();
        let extra = number_after(&output, "client waited") - computed;
        assert!((7_000..7_200).contains(&extra), "{processors}: {}", output.raw_text);
    }
    let crashed = cluster("crash", "burst", "{ kind = 'crash', when = '1s', lasts = '1s' }");
    let output = traced_run(&crashed, SCALED).collapsed_text;
    assert!(output.contains("computes for") && output.contains("boot 2"), "{output}");
    assert!(!output.contains("server took"), "{output}");
}

#[test]
fn a_sweep_reruns_a_failure_with_its_costs_and_prints_them() {
    let directory = cluster("sweep", "burst", "");
    let options = format!("--seeds 0..1 --jobs 1 --out first {CHARGED} {FAILS_IF_SLOW}");
    directory.run_wavetank(&format!("sweep s.toml {options}")).assert_exit_and_phrases(1, &[]);
    let stored = fs::read_to_string(directory.0.join("first/results.jsonl")).unwrap();
    assert!(stored.contains(r#""again":"same""#) && !stored.contains("measured_costs"), "{stored}");

    let merged = directory.run_wavetank("merge first --out all");
    fs::remove_dir_all(directory.0.join("first")).unwrap();
    let command = printed_command(&merged, "run");
    assert!(command.contains("costs=all/costs/0.costs"), "{command}");
    let replay = directory.run_json(&format!("{command} --format json")).remove(0);
    assert!(stored.contains(replay["digest"].as_str().unwrap()));
}

#[test]
#[ignore = "slow tier"]
fn a_shrunk_plan_replays_with_its_costs_and_does_not_keep_them() {
    let faults = "{ kind = 'pause', when = '1ms..20ms', lasts = '1ms', times = 3 }";
    let directory = cluster("shrink", "burst", faults);
    let output =
        directory.run_wavetank(&format!("shrink s.toml --runs 8 {CHARGED} {FAILS_IF_SLOW}"));
    let command = printed_command(&output, "run");
    let plan = command.split_once("--plan ").unwrap().1.split(' ').next().unwrap();
    let plan = fs::read_to_string(directory.0.join(plan)).unwrap();
    let replay = directory.run_json(&format!("{command} --format json")).remove(0);
    assert!(plan.contains(replay["digest"].as_str().unwrap()), "{command}\n{plan}");
    assert!(!plan.contains("costs="), "{plan}");
}
