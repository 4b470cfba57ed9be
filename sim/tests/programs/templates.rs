//! Tests the workload of Antithesis test templates.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use super::clusters::assert_output;
use super::compose::{assert_storm, write_project};

const COMPOSE: &str = r#"
services:
  server: {image: test, init: true}
  tester:
    image: test
    command: [sh, -c, 'echo "$$SETUP" >> $$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; sleep 9999']
    environment: {SETUP: '{"antithesis_setup": {"status": "complete"}}'}
    volumes: ["./v1:/opt/antithesis/test/v1"]
"#;
const STORM: &str = "storm --compose . --seed 0 --save s.toml";

fn write_template(name: &str, commands: &[(&str, &str)]) -> PathBuf {
    let directory = write_project(name, COMPOSE);
    fs::create_dir_all(directory.join("v1/main")).unwrap();
    for (name, script) in commands {
        let path = directory.join("v1/main").join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    directory
}

#[test]
#[ignore = "slow tier"]
fn commands_are_scheduled_as_their_prefixes_say() {
    let names = [
        "first_a",
        "first_b",
        "parallel_driver_a",
        "serial_driver_a",
        "singleton_driver_a",
        "anytime_a",
        "eventually_a",
        "finally_a",
        "helper_a",
    ];
    let script = "name=${0##*/}; echo begin ${name%%_*}; sleep 0.6; echo end ${name%%_*}";
    let directory = write_template("template_schedule", &names.map(|name| (name, script)));
    assert_storm(&directory, STORM, 0, &[]);
    let is_driver = |kind: &&str| ["parallel", "serial", "singleton"].contains(kind);
    let mut seen = BTreeSet::new();
    for seed in 0..12 {
        let output = assert_output(&directory, &format!("run s.toml --logs --seed {seed}"), 0, &[]);
        let mut running = Vec::new();
        let mut begun = Vec::new();
        for (step, kind) in
            output.lines().filter_map(|line| line.split_once(" out | ")?.1.split_once(' '))
        {
            if step == "end" {
                running
                    .remove(running.iter().position(|it| *it == kind).expect("it was not killed"));
                continue;
            }
            let is_allowed = match kind {
                "first" => begun.is_empty(),
                _ if begun.is_empty() || running.contains(&"first") => false,
                _ if begun.contains(&"eventually") || begun.contains(&"finally") => false,
                "parallel" | "serial" if begun.contains(&"singleton") => false,
                "parallel" => !running.contains(&"serial"),
                "serial" => !running.iter().any(is_driver),
                "singleton" => !begun.iter().any(is_driver),
                "finally" => running.is_empty(),
                _ => kind != "helper",
            };
            assert!(is_allowed, "{kind} beside {running:?} in\n{output}");
            seen.insert(
                if kind == "parallel" && running.contains(&kind) { "overlap" } else { kind }
                    .to_string(),
            );
            running.retain(|_| kind != "eventually");
            running.push(kind);
            begun.push(kind);
        }
        assert!(matches!(begun.last(), Some(&("eventually" | "finally"))), "{output}");
    }
    assert_eq!(
        Vec::from_iter(seen).join(" "),
        "anytime eventually finally first overlap parallel serial singleton"
    );
}

#[test]
fn a_command_that_fails_or_hangs_fails_the_run() {
    for (name, script, text) in [
        ("first_x", "exit 3", "exit code 3 on n2"),
        ("anytime_x", "echo books differ; exit 1", "exit code 1 on n2/tester: books differ"),
        ("first_x", "kill -KILL $$", "exit code 137"),
        ("finally_x", "exit 1", "main/finally_x exits with 0"),
        ("eventually_x", "sleep 9999", "no exit within"),
    ] {
        let directory =
            write_template("template_failure", &[("serial_driver_a", "true"), (name, script)]);
        assert_storm(&directory, STORM, 1, &[text]);
    }
}

#[test]
fn a_template_that_cannot_run_is_vacuous() {
    let directory = write_template("template_mistakes", &[("driver_a", "true")]);
    assert_storm(&directory, STORM, 6, &["found no driver"]);
    fs::write(directory.join("v1/main/serial_driver_a"), "#!/bin/sh\n").unwrap();
    assert_storm(&directory, STORM, 6, &["Permission denied"]);
    assert_storm(
        &directory,
        &format!("{STORM} --set cluster.group.tester.env="),
        6,
        &["no program reported `setup_complete`"],
    );
}

#[test]
fn a_driver_that_outlasts_the_load_gets_to_its_checks() {
    let directory = write_template(
        "template_long",
        &[("singleton_driver_a", "sleep 20; exit 1"), ("eventually_a", "true")],
    );
    assert_storm(&directory, STORM, 1, &["main/singleton_driver_a exits with 0"]);
}

#[test]
#[ignore = "slow tier"]
fn a_sweep_fails_if_faults_always_keep_finally_from_running() {
    let directory = write_template(
        "template_skipped",
        &[("parallel_driver_a", "sleep 2"), ("finally_a", "exit 1")],
    );
    let storm =
        "storm --compose . --seeds 0..20 --set fault.0.on=n2 fault.0.chance=100% fault.0.when=1s";
    assert_storm(
        &directory,
        storm,
        5,
        &["a finally_ command of main completes", "a fault killed another command"],
    );
}

#[test]
fn each_command_of_the_load_must_succeed_once() {
    for (script, code, text) in [
        ("sleep 20; exit 1", 1, "exit code 1"),
        ("sleep 9999", 1, "no exit within"),
        ("sleep 20", 0, "PASS"),
    ] {
        let commands =
            [("parallel_driver_a", "sleep 1"), ("anytime_a", script), ("eventually_a", "true")];
        assert_storm(&write_template("template_slow_check", &commands), STORM, code, &[text]);
    }
}

#[test]
fn a_command_can_stop_the_faults() {
    let outage = "--set fault.0.on=n1 fault.0.chance=100% fault.0.when=0s fault.0.lasts=1h";
    for (stop, code) in [("\"$ANTITHESIS_STOP_FAULTS\" 10", 0), ("", 1)] {
        let script = format!("sleep 1; {stop}\nsleep 1; lookup server");
        let directory = write_template("template_stop_faults", &[("singleton_driver_a", &script)]);
        assert_storm(&directory, &format!("{STORM} {outage}"), code, &[]);
    }
}
