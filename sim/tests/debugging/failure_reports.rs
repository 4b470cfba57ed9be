//! The default report of a failure has its cause, and little else.

use super::notes::CRASHING_SERVER;
use super::project::{Printed, Project};
use crate::program::run_scenario;
use crate::seeds::{recorded_seed, seed_with_property};

const SCREEN_LINES: usize = 40;

/// The arguments for a run that violates `check`.
fn failing_run(scenario: &str, bug: &str, check: &str) -> String {
    let arguments = |seed| format!("{scenario} --seed {seed} --plant {bug}");
    let fails = |seed| run_scenario(&arguments(seed))["violations"][0]["check"] == check;
    arguments(seed_with_property(&format!("report/{bug}"), 0..400, fails))
}

#[track_caller]
fn assert_lacks(report: &Printed, phrases: &[&str]) {
    assert!(report.stdout.lines().count() <= SCREEN_LINES, "{}", report.stdout);
    for phrase in phrases {
        assert!(!report.stdout.contains(phrase), "`{phrase}` is in:\n{}", report.stdout);
    }
}

#[test]
fn some_seed_shows_the_commit_and_the_offset_that_was_read_back() {
    let project = Project::new("report_offset");
    let arguments = failing_run("swarm_groups", "offset_one_ahead", "none_skipped");
    let report = project.run(&format!("run {arguments}"));
    report.assert(
        1,
        &["timeline", " commits ", "committed offset of", " processed ", "!", " commits "],
    );
    assert_lacks(&report, &["metrics", "archive-0", "snapshot"]);
    project
        .run(&format!("run {arguments} --trace short"))
        .assert(1, &["timeline", "metrics", "cost"]);
}

#[test]
fn both_votes_are_shown() {
    let line = format!(
        "run swarm --seed {} --plant vote_before_fsync --mute fsync_before_use",
        recorded_seed("forgotten_vote")
    );
    let report = Project::new("report_votes").run(&line);
    let words: Vec<&str> = report.after("violated at").split_whitespace().collect();
    let [_, _, voter, "voted", "for", first, ..] = words[..] else { panic!("{words:?}") };
    let vote = format!("{voter} votes for");
    report.assert(
        1,
        &["timeline", &format!("{vote} {first}"), &format!("{voter} power lost"), &vote],
    );
}

#[test]
#[ignore = "slow tier"]
fn some_seed_shows_where_a_follower_got_stuck() {
    let arguments = failing_run("swarm_busy", "snapshot_never_reported", "converged");
    let report = Project::new("report_stuck").run(&format!("run {arguments}"));
    report.assert(2, &["faults:", "timeline", "snapshot", "sent to"]);
    // The final power loss follows the violation in the same instant.
    assert_lacks(&report, &["blackout", "17.000 0"]);
}

#[test]
#[ignore = "slow tier"]
fn some_seed_shows_nothing_after_a_violation_in_the_steady_state() {
    let arguments = failing_run("swarm_groups", "leave_starts_no_rebalance", "consumers_keep_up");
    let report = Project::new("report_steady").run(&format!("run {arguments}"));
    report.assert(2, &["timeline", " left "]);
    let first_number =
        |text: &str| text.split_whitespace().find_map(|word| word.parse::<f64>().ok());
    let violated_ms = first_number(report.stdout.split_once("(at").unwrap().1).unwrap();
    let timeline = report.stdout.split("\n\n").find(|part| part.starts_with("  timeline")).unwrap();
    assert!(
        timeline.lines().filter_map(first_number).all(|seconds| seconds * 1e3 <= violated_ms),
        "{timeline}"
    );
}

/// The server fails at its second start, and only one of three faults restarts it.
fn project_that_fails_after_a_crash(name: &str) -> Project {
    let project = Project::new(name);
    project.write_scenario("sh -c 'mkdir lock && exec sleep 1000'");
    let mut text = std::fs::read_to_string(project.directory.join("test.toml")).unwrap();
    text += "final_fault = 'none'\n";
    for (kind, host, at) in
        [("pause", "n1", "100ms"), ("crash", "n2", "600ms"), ("pause", "n1", "700ms")]
    {
        text +=
            &format!("[[fault]]\nkind = '{kind}'\non = '{host}'\nwhen = '{at}'\nlasts = '300ms'\n");
    }
    project.write("test.toml", &text);
    project
}

#[test]
fn only_the_needed_fault_is_listed() {
    let report = project_that_fails_after_a_crash("report_faults").run("run test.toml");
    report.assert(
        3,
        &[
            "FAIL exit",
            "3 had fired",
            "only 1 of them 0.600 s crash n2 load + 600.000 ms for 300.000 ms timeline",
        ],
    );
}

#[test]
#[ignore = "slow tier"]
fn why_finds_the_fault_of_a_plan() {
    let project = project_that_fails_after_a_crash("report_why");
    let shrunk = project.run("shrink test.toml --runs 6 --jobs 1");
    let line =
        format!("cause test.toml --plan {} --branches 5 --rounds 1", shrunk.after("--plan "));
    project.run(&line).assert(0, &["0 of 5", "deciding interval starts", "5 of 5", "crash n2"]);
}

#[test]
#[ignore = "slow tier"]
fn why_names_every_fault_that_a_plan_needs() {
    let project = project_that_fails_after_a_crash("report_why_two");
    let text = std::fs::read_to_string(project.directory.join("test.toml")).unwrap();
    let text = text.replace("mkdir lock", "(mkdir spare || mkdir lock)")
        + "[[fault]]\nkind = 'stop'\non = 'n2'\nwhen = '50ms'\nlasts = '100ms'\n";
    project.write("test.toml", &text);
    project.run("run test.toml --keep-plan plan.toml").assert(3, &[]);
    project.run("cause test.toml --plan plan.toml --branches 5 --rounds 1").assert(
        0,
        &["no further faults", "Events between", "crash n2", "earlier faults", "stop n2"],
    );
}

#[test]
fn sweep_lists_each_kind_once() {
    let project = Project::new("report_sweep");
    project.write_scenario("sh -c 'sleep 1; exit $(shuf -i 1-2 -n 1)'");
    let sweep = project.run("sweep test.toml --seeds 0..16");
    for code in [1, 2] {
        sweep.assert(
            3,
            &["FAIL exit", &format!("exited with {code}"), "seeds: ", "16 of 16 failed"],
        );
    }
    assert_eq!(sweep.stdout.matches("run test.toml --seed").count(), 2, "{}", sweep.stdout);
    assert_lacks(&sweep, &["kernel", "panic"]);
}

#[test]
fn fault_is_not_blamed_for_what_happens_later_without_it() {
    let project = project_that_fails_after_a_crash("report_later");
    let text = std::fs::read_to_string(project.directory.join("test.toml")).unwrap();
    for (id, phrase) in
        [(2, "also fails without any fault"), (1, "without faults, n1 fails instead")]
    {
        let script = format!("mkdir lock 2>&- && sleep 1.8 && [ {{id}} != {id} ] &&");
        project.write(
            "test.toml",
            &text.replace("mkdir lock &&", &script).replace("count = 4", "count = 6"),
        );
        project.run("run test.toml").assert(3, &["n2 gave up", phrase]);
    }
}

#[test]
fn crash_is_named_by_its_signal_and_line() {
    let aborts = CRASHING_SERVER.replace("*slot = value", "__builtin_abort()");
    for (signal, source) in [("SIGSEGV", CRASHING_SERVER), ("SIGABRT", &aborts)] {
        let project = Project::with_c_server("report_crash", source, "");
        let report = project.run("run test.toml");
        report
            .assert(3, &["FAIL crash", &format!("was killed by {signal} at server.c:2, in store")]);
        assert_lacks(&report, &["kernel", "panic"]);
        project
            .run("sweep test.toml --seeds 0..1")
            .assert(3, &["FAIL crash", &format!("was killed by {signal}")]);
        let json = project.run("run test.toml --format json").json();
        assert_eq!([&json["class"], &json["violations"][0]["check"]], ["panic", "kernel"]);
        let death = &json["death"];
        assert_eq!([&death["cause"], &death["signal"]], ["signal", signal]);
        let sentence = format!("{} was killed by {signal}", death["host"].as_str().unwrap());
        report.assert(3, &[&sentence]);
    }
}

#[test]
fn quoted_output_identifies_the_error() {
    let frames = |line: &str| format!("{line}\n").repeat(30);
    let traces = [
        format!("Warning: handled\n{}FATAL: THE ERROR\n", frames("    at f (a.js:1:2)")),
        format!("panic: THE ERROR\n\ngoroutine 1 [running]:\n{}", frames("main.f()")),
        format!("SIGABRT: THE ERROR\n{}", frames("gs 0x0")),
        format!("Traceback (most recent call last):\n{}KeyError: THE ERROR\n", frames("  File x")),
        format!("TypeError: THE ERROR\n{}\nNode.js v20.1.0\n", frames("    at f (a.js:1:2)")),
        format!(
            "thread 'main' panicked at a.rs:1:2:\nTHE ERROR\nstack backtrace:\n{}",
            frames("  0: f")
        ),
    ];
    let project = Project::new("report_output");
    project.write_scenario("sh -c 'echo up on {id}; sleep {id}; cat {here}/trace; exit 2'");
    for trace in traces {
        project.write("trace", &trace);
        let report = project.run("run test.toml");
        report.assert(
            3,
            &["the program exited with 2", "THE ERROR", "timeline", "last output", "THE ERROR"],
        );
        assert_lacks(&report, &["up on 2"]);
    }
}

#[test]
fn write_on_a_thread_pool_is_attributed_to_the_function_that_asked_for_it() {
    // The names that start with two underscores stand for a runtime.
    let source = r#"#include <fcntl.h>
        #include <pthread.h>
        #include <semaphore.h>
        #include <unistd.h>
        sem_t job;
        void *__worker(void *unused) { sem_wait(&job); write(creat("a.tmp", 0644), "new", 3); return 0; }
        void save(void) { sem_post(&job); }
        int main(void) {
            pthread_t thread;
            sem_init(&job, 0, 0);
            pthread_create(&thread, 0, __worker, 0);
            sleep(1);
            save();
            pthread_join(thread, 0);
            return link("a.tmp", "a");
        }"#;
    let project = Project::with_c_server("report_pool", source, "");
    project.write_executable("check", "#!/bin/sh\n[ ! -e a ] || grep -q new a\n");
    project
        .run("crash --check ./check -- ./server")
        .assert(1, &["write(", "last woken by save at server.c:7"]);
}

#[test]
#[ignore = "slow tier"]
fn html_report_does_not_depend_on_the_output_format() {
    let project = Project::new("report_html");
    let [human, json, untraced] =
        ["--format human", "--format json", "--trace off"].map(|option| {
            let run = format!(
                "run swarm --seed {} --plant vote_before_fsync --mute fsync_before_use",
                recorded_seed("forgotten_vote")
            );
            _ = std::fs::remove_file(project.directory.join("run.html"));
            let printed = project.run(&format!("{run} {option} --report run.html"));
            printed.assert(1, &[]);
            assert_eq!(printed.stdout.contains("timeline"), option == "--format human", "{option}");
            std::fs::read(project.directory.join("run.html")).unwrap()
        });
    assert!(human == json && human == untraced);
}

#[test]
fn member_with_an_old_disk_is_explained() {
    let project = Project::new("report_old_disk");
    let scenario = "title = 'test'
        profile = 'ssd_lan'
        duration = '2s'
        cluster = { node = 'store', hosts = 3 }
        workload = [{ kind = 'kv_write', count = 1000, think = '50ms' }]
        fault = [{ kind = 'disk_restored', on = 'follower', when = '200ms', lasts = '1s' }]
        tolerates.forgets = 1";
    project.write("test.toml", scenario);
    project.run("run test.toml").assert(3, &["disk_restored", "hint:", "an old copy of the disk"]);
}
