//! Tests that no seed can crash a sweep, and that interruptions do not affect its stored results. A
//! node that kills its process (`fixtures/mortal.rs`) fails only its own seeds. If a sweep or its
//! workers are killed and the sweep is resumed, it stores byte for byte the same results as an
//! uninterrupted one. Merged shards equal the full sweep.
//!
//! `WAVETANK_INTERRUPTS` sets how many times the long sweep is interrupted (default 4).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::program::{
    build_example, parse_json_lines, project_root, run_wavetank, scratch_dir, wavetank_command,
};

const CRASHING_EXAMPLE_SCENARIO: &str = "sim/tests/sweeps/fixtures/mortal.toml";

/// Returns a command for the node `mortal`, in an example that is built on first use.
fn crashing_example_command() -> Command {
    static BINARY_PATH: OnceLock<PathBuf> = OnceLock::new();
    let path = BINARY_PATH.get_or_init(|| build_example("misbehaving"));
    let mut command = Command::new(path);
    command.current_dir(project_root()).env_remove("MADSIM_TEST_SEED").env("NO_COLOR", "1");
    command
}

/// The parsed output of a sweep, with the results keyed by seed.
struct SweepOutput {
    exit_code: Option<i32>,
    results_by_seed: BTreeMap<u64, Value>,
    summary_json: Value,
    stderr: String,
}

fn parse_sweep(output: &Output) -> SweepOutput {
    let mut lines = parse_json_lines(&output.stdout);
    let summary_json = lines.pop().unwrap_or_else(|| panic!("{output:?}"))["summary"].take();
    let order: Vec<u64> = lines.iter().map(|line| line["seed"].as_u64().unwrap()).collect();
    assert!(order.is_sorted(), "seeds should be printed in order: {order:?}");
    let results_by_seed = order.into_iter().zip(lines).collect();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    SweepOutput { exit_code: output.status.code(), results_by_seed, summary_json, stderr }
}

fn sweep_crashing_example(dir_name: &str, seeds: &str, more: &[&str]) -> SweepOutput {
    let out = scratch_dir(dir_name).display().to_string();
    let mark = scratch_dir(&format!("{dir_name}-mark")).join("mark");
    let mut command = crashing_example_command();
    command.args([
        "sweep",
        CRASHING_EXAMPLE_SCENARIO,
        "--seeds",
        seeds,
        "--format",
        "json",
        "--out",
        &out,
    ]);
    parse_sweep(
        &command.args(more).env("MORTAL_MARK", mark).output().expect("the example was built"),
    )
}

/// Returns the result of each seed without an injected bug. A sweep with `aborts` shows which of
/// these seeds are fatal.
fn bug_free_results() -> &'static BTreeMap<u64, Value> {
    static BUG_FREE_RESULTS: OnceLock<BTreeMap<u64, Value>> = OnceLock::new();
    BUG_FREE_RESULTS.get_or_init(|| {
        let output = sweep_crashing_example("runner-sound", "0..30", &[]);
        assert_eq!(
            (output.exit_code, output.results_by_seed.len()),
            (Some(0), 30),
            "{}",
            output.stderr
        );
        output.results_by_seed
    })
}

/// Uses the `wavetank` binary, because the example has a different allocator.
#[test]
#[ignore = "slow tier"]
fn minimum_memory_limit_fits_small_seeds_and_stops_large_ones() {
    let classes = |scenario: &str, seeds: &str| {
        let out = scratch_dir(&format!("runner-least-{scenario}")).display().to_string();
        let line = ["sweep", scenario, "--seeds", seeds, "--memory=64MiB", "--out", &out];
        let run = parse_sweep(&crate::program::run_wavetank(
            &[&line[..], &["--format", "json"]].concat(),
        ));
        run.results_by_seed.into_values().map(|mut seed| seed["class"].take()).collect::<Vec<_>>()
    };
    assert_eq!(classes("swarm", "0..8"), [const { Value::Null }; 8]);
    assert_eq!(classes("interval_bloats_json_log", "0..1"), ["memory"]);
}

#[test]
#[ignore = "slow tier"]
fn resumed_sweep_retries_seeds_that_exceeded_the_memory_limit() {
    let sweep = |out: &Path, memory: &str| {
        let out = out.display().to_string();
        let args = [
            "sweep",
            "interval_bloats_json_log",
            "--seeds=0..1",
            "--set=count=120",
            "--format=json",
        ];
        parse_sweep(&run_wavetank(&[&args[..], &["--memory", memory, "--out", &out]].concat()))
    };
    let out = scratch_dir("runner-raised-limit");
    assert_eq!(sweep(&out, "64MiB").results_by_seed[&0]["class"], "memory");
    let resumed = sweep(&out, "4GiB");
    assert!(resumed.stderr.contains("retrying 1 seed whose worker died"), "{}", resumed.stderr);
    assert_eq!(resumed.results_by_seed[&0]["class"], Value::Null);
    let stored = fs::read_to_string(out.join("results.jsonl")).unwrap();
    assert_eq!(stored.lines().count(), 1);
    assert!(!stored.contains("worker died"), "{stored}");
}

#[test]
fn saved_plan_that_hangs_ends_the_sweep() {
    let run = sweep_crashing_example("runner-fatal-seed", "0..9", &["--plant=aborts"]);
    let (seed, _) = run.results_by_seed.iter().find(|(_, it)| it["verdict"] == "fail").unwrap();
    let project = scratch_dir("runner-hanging-plan");
    fs::create_dir_all(project.join("sim/scenarios")).unwrap();
    fs::create_dir_all(project.join("faults/plans")).unwrap();
    let plan = format!(
        "[plan]\nseed = {seed}\n[expect]\ncheck = 'kernel'\nclass = 'panic'\nplants = ['hangs']\n\
         [envelope]\nnodes = 'older'\n"
    );
    fs::write(project.join("faults/plans/mortal-kernel.toml"), plan).unwrap();
    let mut sweep = crashing_example_command();
    sweep.current_dir(&project).arg("sweep").arg(project_root().join(CRASHING_EXAMPLE_SCENARIO));
    let output = sweep.args(["--seeds=0..1", "--seed-timeout=1s"]).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(8), "{stderr}");
    assert!(stderr.contains("mortal-kernel.toml: the saved plan is still running"), "{stderr}");
}

#[test]
#[ignore = "slow tier"]
fn seed_that_kills_its_worker_fails_alone() {
    let cases: [(&str, &str, &str, &[&str]); 5] = [
        ("aborts", "died", "worker died (signal 6: SIGABRT), twice", &[]),
        ("overflows_stack", "died", "worker died (signal 6: SIGABRT): stack overflow, twice", &[]),
        ("takes_memory", "memory", "out of memory (--memory)", &["--memory=256MiB"]),
        ("hangs", "time", "after 1s of wall time (--seed-timeout), twice", &["--seed-timeout=1s"]),
        ("exits", "died", "worker died (signal 6: SIGABRT), twice", &[]),
    ];
    let mut fatal = Vec::new();
    for (bug, class, expected, more) in cases {
        let arguments = [&["--plant", bug], more].concat();
        // Each hanging seed takes two seconds.
        let seeds = if bug == "hangs" { "0..9" } else { "0..30" };
        let run = sweep_crashing_example(&format!("runner-{bug}"), seeds, &arguments);
        assert_eq!(run.exit_code, Some(8), "{bug}: {}", run.stderr);
        let lost: Vec<u64> = run
            .results_by_seed
            .values()
            .filter(|l| l["class"] == class)
            .map(seed_of_result)
            .collect();
        assert!(!lost.is_empty(), "{bug}: {}", run.summary_json);
        assert_eq!(run.summary_json["failed"], lost.len(), "{bug}");
        for (seed, line) in &run.results_by_seed {
            if lost.contains(seed) {
                assert_eq!(line["verdict"], "fail", "{bug}");
                let text = line["violations"][0]["text"].as_str().unwrap();
                assert!(text.contains(expected), "{bug}: {text}");
            } else {
                assert_eq!(
                    Some(line),
                    bug_free_results().get(seed),
                    "{bug}: an unrelated seed was affected"
                );
            }
        }
        if bug != "hangs" {
            fatal.push(lost);
        }
    }
    assert!(
        fatal.windows(2).all(|pair| pair[0] == pair[1]),
        "every bug should be fatal in the same seeds: {fatal:?}"
    );
    assert!(fatal[0].len() < 20, "too many seeds are fatal: {fatal:?}");
}

fn seed_of_result(line: &Value) -> u64 {
    line["seed"].as_u64().expect("a seed")
}

#[test]
fn single_worker_death_does_not_affect_results() {
    let run =
        sweep_crashing_example("runner-once", "0..30", &["--plant", "aborts_once", "--jobs", "1"]);
    assert_eq!(run.exit_code, Some(0), "{}", run.stderr);
    assert_eq!(run.stderr.matches("(signal 6: SIGABRT); retrying once").count(), 1);
    assert_eq!(&run.results_by_seed, bug_free_results());
}

#[test]
fn node_stdout_does_not_corrupt_results() {
    let run = sweep_crashing_example("runner-prints", "0..30", &["--plant", "prints"]);
    assert_eq!(run.exit_code, Some(0), "{}", run.stderr);
    assert_eq!(&run.results_by_seed, bug_free_results());
    assert!(run.stderr.contains("half a line"), "{}", run.stderr);
}

#[test]
fn differing_runs_are_flaky_and_both_digests_are_reported() {
    let run = sweep_crashing_example("runner-flaky", "0..200", &["--plant", "counts"]);
    assert_eq!(run.exit_code, Some(4), "{}", run.stderr);
    let flaky: Vec<&Value> =
        run.results_by_seed.values().filter(|l| l["verdict"] == "flaky").collect();
    assert!(!flaky.is_empty() && run.summary_json["flaky"] == flaky.len(), "{}", run.summary_json);
    for line in &flaky {
        assert_eq!((&line["again"], &line["class"]), (&"differs".into(), &"nondeterminism".into()));
    }
    let rerun_count = run.results_by_seed.values().filter(|l| l["again"].is_string()).count();
    assert!(
        (3..=25).contains(&rerun_count),
        "about one in twenty of 200 seeds should run twice, not {rerun_count}"
    );
    assert_eq!(run.summary_json["again"], rerun_count);
    let text = flaky[0]["violations"][0]["text"].as_str().unwrap();
    let first: String = flaky[0]["digest"].as_str().unwrap().chars().take(12).collect();
    assert!(text.contains("two digests") && text.contains(&first), "{text}");
    let output = crashing_example_command()
        .args([
            "sweep",
            CRASHING_EXAMPLE_SCENARIO,
            "--seeds",
            "0..200",
            "--plant",
            "counts",
            "--resume",
            "--out",
        ])
        .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("runner-flaky"))
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains(text) && stdout.contains(" verify "), "{stdout}");
}

#[test]
fn failing_seeds_are_run_twice() {
    let out = scratch_dir("runner-twice");
    let arguments = ["sweep", "swarm", "--plant", "ack_before_fsync", "--seeds", "0..6"];
    let out = out.display().to_string();
    let run = parse_sweep(&run_wavetank(
        &[&arguments[..], &["--format", "json", "--out", &out]].concat(),
    ));
    let failed: Vec<&Value> =
        run.results_by_seed.values().filter(|l| l["verdict"] == "fail").collect();
    assert!(!failed.is_empty() && failed.iter().all(|l| l["again"] == "same"), "{failed:?}");
}

fn interrupt_round_count() -> usize {
    std::env::var("WAVETANK_INTERRUPTS").map_or(4, |n| n.parse().expect("a number"))
}

/// Returns a seed range large enough that every round has unfinished seeds.
fn interrupt_seed_range() -> String {
    format!("0..{}", 40.max(interrupt_round_count() * 15))
}

fn swarm_sweep_command(out: &Path, more: &[&str]) -> Command {
    let seeds = interrupt_seed_range();
    let out = out.display().to_string();
    let fixed = ["sweep", "swarm", "--seeds", &seeds, "--jobs", "2", "--out", &out];
    wavetank_command(project_root(), &[&fixed[..], more].concat())
}

fn read_results_file(out: &Path) -> Vec<u8> {
    fs::read(out.join("results.jsonl")).unwrap_or_default()
}

fn result_count(out: &Path) -> usize {
    read_results_file(out).iter().filter(|b| **b == b'\n').count()
}

/// Returns the results file of an uninterrupted sweep.
fn uninterrupted_results() -> &'static Vec<u8> {
    static UNINTERRUPTED_RESULTS: OnceLock<Vec<u8>> = OnceLock::new();
    UNINTERRUPTED_RESULTS.get_or_init(|| {
        let out = scratch_dir("runner-whole");
        let output = swarm_sweep_command(&out, &[]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        read_results_file(&out)
    })
}

/// Returns the pids of the children of `parent`.
fn child_pids(parent: u32) -> Vec<u32> {
    let tasks = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let lists = tasks.filter_map(|task| fs::read_to_string(task.path().join("children")).ok());
    let lists: Vec<String> = lists.collect();
    lists.iter().flat_map(|l| l.split_whitespace()).filter_map(|pid| pid.parse().ok()).collect()
}

fn send_signal(signal: &str, pid: u32) {
    let _ = Command::new("kill").args([signal, &pid.to_string()]).stderr(Stdio::null()).status();
}

/// Waits until `condition` is true or `child` has exited.
fn wait_until(child: &mut Child, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() && child.try_wait().expect("the child's status is available").is_none() {
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "the condition is still false after 120 s"
        );
        sleep(Duration::from_millis(10));
    }
}

/// Starts a sweep and stops it after it makes progress: with SIGINT, with SIGKILL, or by killing
/// its workers and then sending SIGINT. Returns whether the sweep was still unfinished.
fn interrupt_sweep(out: &Path, round: usize) -> bool {
    let before = result_count(out);
    let pause = Duration::from_millis(37 * (round as u64 % 7));
    let mut sweep = swarm_sweep_command(out, &[]);
    let mut child =
        sweep.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the sweep starts");
    wait_until(&mut child, || result_count(out) > before);
    sleep(pause);
    let workers = child_pids(child.id());
    match round % 3 {
        0 => send_signal("-INT", child.id()),
        1 => send_signal("-KILL", child.id()),
        _ => {
            workers.iter().for_each(|pid| send_signal("-KILL", *pid));
            let more = result_count(out) + 1;
            wait_until(&mut child, || result_count(out) > more);
            send_signal("-INT", child.id());
        }
    }
    let was_interrupted = !child.wait().expect("the sweep exits").success();
    let started = Instant::now();
    for pid in workers {
        while is_alive(pid) {
            assert!(started.elapsed() < Duration::from_secs(10), "worker {pid} outlived its sweep");
            sleep(Duration::from_millis(10));
        }
    }
    was_interrupted
}

/// Returns whether a process is running. A zombie does not count.
fn is_alive(pid: u32) -> bool {
    let state = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = state.rsplit_once(") ").map_or("", |(_, rest)| rest);
    !state.is_empty() && !state.starts_with(['Z', 'X'])
}

#[test]
#[ignore = "slow tier"]
fn repeatedly_interrupted_sweep_matches_an_uninterrupted_one() {
    let out = scratch_dir("runner-ended");
    let interrupted =
        (0..interrupt_round_count()).filter(|round| interrupt_sweep(&out, *round)).count();
    assert!(
        interrupted >= interrupt_round_count().div_ceil(2),
        "only {interrupted} of {} rounds interrupted the sweep",
        interrupt_round_count()
    );
    let output = swarm_sweep_command(&out, &["--resume"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(
        read_results_file(&out) == *uninterrupted_results(),
        "the resumed and uninterrupted sweeps stored different results"
    );
}

#[test]
#[ignore = "slow tier"]
fn merged_shards_equal_the_full_sweep() {
    let shards: Vec<PathBuf> = (1..=3)
        .map(|number| {
            let out = scratch_dir(&format!("runner-shard{number}"));
            let output =
                swarm_sweep_command(&out, &["--shard", &format!("{number}/3")]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            out
        })
        .collect();
    let merge = |name: &str, dirs: &[&PathBuf]| {
        let out = scratch_dir(name);
        let dirs = dirs.iter().map(|dir| dir.display().to_string());
        let mut arguments = vec!["merge".to_string()];
        arguments.extend(dirs.chain(["--out".to_string(), out.display().to_string()]));
        (run_wavetank(&arguments), out)
    };
    let [one, two, three] = &shards[..] else { panic!("three shards") };
    let (output, out) = merge("runner-merged", &[two, three, one, two]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(
        read_results_file(&out) == *uninterrupted_results(),
        "the merged results differ from those of the full sweep"
    );
    let body = |text: &[u8]| {
        let text = String::from_utf8_lossy(text).into_owned();
        // Sweeps replay saved plans, but merges do not.
        let (head, rest) = text.split_once("\n\n").expect("a header");
        let rest = match rest.strip_prefix("  saved plans") {
            Some(kept) => kept.split_once("\n\n").expect("more output follows the saved plans").1,
            None => rest,
        };
        let text = format!("{head}\n\n{rest}");
        text.lines().filter(|l| !l.contains(" in ") || l.contains("seeds ")).skip(1).fold(
            String::new(),
            |report, l| {
                if l.starts_with("  results") { report } else { report + l + "\n" }
            },
        )
    };
    let full_sweep = swarm_sweep_command(&scratch_dir("runner-whole-told"), &[]).output().unwrap();
    assert_eq!(body(&output.stdout), body(&full_sweep.stdout), "the summaries should be equal");

    let (output, _) = merge("runner-partial", &[one, two]);
    let report = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(6), "{report}");
    assert!(report.contains(" seeds are missing: 2, 5, 8, 11"), "{report}");

    let (output, _) = merge("runner-strangers", &[one, &scratch_dir("runner-nothing")]);
    assert_eq!(output.status.code(), Some(65), "{output:?}");
}

#[test]
fn resume_requires_an_existing_sweep() {
    let out = scratch_dir("runner-resume").join("none");
    let output = swarm_sweep_command(&out, &["--resume"]).output().unwrap();
    assert_eq!(output.status.code(), Some(65), "{output:?}");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("there is no sweep to resume") && !out.exists(), "{text}");
}

/// A file size limit simulates a full disk: a write stores what fits and then fails.
#[test]
#[ignore = "slow tier"]
fn full_disk_stops_the_sweep_and_keeps_written_results() {
    let out = scratch_dir("runner-full");
    let line = format!(
        "trap '' XFSZ; ulimit -f 16; exec {} sweep swarm --seeds {} --jobs 2 --out {}",
        env!("CARGO_BIN_EXE_wavetank"),
        interrupt_seed_range(),
        out.display()
    );
    let output =
        Command::new("bash").args(["-c", &line]).current_dir(project_root()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(74), "{output:?}");
    let saved = result_count(&out);
    let total = interrupt_seed_range().trim_start_matches("0..").to_string();
    let expected = format!("{saved} of {total} seeds are saved");
    assert!(saved > 0 && text.contains(&expected), "{saved}: {text}");
    assert_eq!(read_results_file(&out).last(), Some(&b'\n'), "the results end with a partial line");
    let output = swarm_sweep_command(&out, &["--resume"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && text.contains(&format!("{saved} of {total} seeds")),
        "{text}"
    );
    assert!(
        read_results_file(&out) == *uninterrupted_results(),
        "the resumed and uninterrupted sweeps stored different results"
    );
}
