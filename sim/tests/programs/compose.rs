//! Tests `storm --compose`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::clusters::assert_output;
use super::images::{busybox_image, test_image};
use crate::program::{scratch_dir, wavetank_command};
use crate::seeds::search_from_recorded_seed;

/// A project in which the test image is called `test`.
pub fn write_project(name: &str, compose: &str) -> PathBuf {
    write_project_with(test_image(), name, compose)
}

fn write_project_with(image: &Path, name: &str, compose: &str) -> PathBuf {
    let directory = scratch_dir(name);
    fs::create_dir(directory.join("images")).unwrap();
    symlink(image.join("saved.tar"), directory.join("images/test.tar")).unwrap();
    fs::write(directory.join("compose.yaml"), compose).unwrap();
    directory
}

/// Like [`assert_output`], for a storm. Its results go to the project, because tests run concurrently.
#[track_caller]
pub fn assert_storm(directory: &Path, line: &str, code: i32, texts: &[&str]) {
    _ = fs::remove_dir_all(directory.join("out"));
    assert_output(directory, &format!("{line} --out out"), code, texts);
}

const STORM: &str =
    "storm --compose compose.yaml --client true --seed 0 --duration 1s --save s.toml";

#[test]
#[ignore = "slow tier"]
fn a_compose_file_becomes_a_scenario_and_its_text_stays_text() {
    let compose = r#"
services:
  web.app:
    image: test
    command: [sh, -c, 'echo "$$TEXT" as $$(whoami); cat /etc/motd; lookup web.app; lookup sql; sleep 999']
    environment: {TEXT: "{id} {host} {here} {db} {db:1} {hosts|x} {=id} {\"it's\": {db}} ${WORD}"}
    user: app
    labels: {team: shop}
    mem_limit: 1g
    volumes: ["./motd:/etc/motd:ro"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: test
    container_name: sql
    healthcheck: {test: "test -d /app"}
"#;
    let directory = write_project("compose_scenario", compose);
    fs::write(directory.join("motd"), "welcome\n").unwrap();
    fs::write(directory.join(".env"), "WORD=end\n").unwrap();
    assert_storm(&directory, STORM, 0, &["are not modelled: mem_limit"]);
    let text = "{id} {host} {here} {db} {db:1} {hosts|x} {=id} {\"it's\": {db}} end as app";
    assert_output(
        &directory.join("images"),
        "run ../s.toml --logs",
        0,
        &[text, "welcome", "found 10.0.0.1", "found 10.0.0.2"],
    );
    assert_output(&directory.join("images"), "verify ../s.toml --seeds 0..2", 0, &[]);
}

#[test]
#[ignore = "slow tier"]
fn the_default_faults_find_a_stale_lock_file() {
    let compose = "services: {app: {image: test, restart: always, init: true, command: sh -c 'mkdir /run/lock && sleep 999'}}";
    let directory = write_project("compose_bug", compose);
    assert_storm(&directory, STORM, 2, &["n1/app is in a crash loop"]);
    fs::write(directory.join("fix.yaml"), "services: {app: {tmpfs: /run}}").unwrap();
    assert_storm(&directory, &format!("{STORM} --compose fix.yaml"), 0, &[]);
}

#[test]
fn mistakes_are_named() {
    for (service, text) in [
        ("image: test, network_mode: 'service:b'", "network_mode"),
        ("image: test, volumes: [/var/run/docker.sock:/s]", "--scale a=0"),
        ("image: test, group_add: [wheel]", "no group `wheel`"),
        ("image: test, user: nobody", "no user `nobody`"),
        ("image: test, depends_on: {b: {condition: service_healthy}}", "`b` has no `healthcheck`"),
        ("image: test, scale: 64", "65 replicas"),
        ("image: 'absent:1'", "docker save"),
    ] {
        let directory = write_project(
            "compose_mistakes",
            &format!("services: {{a: {{{service}}}, b: {{image: test}}}}"),
        );
        // Without a PATH there is no container engine to ask.
        let output = wavetank_command(&directory, &Vec::from_iter(STORM.split(' ')))
            .env("PATH", &directory)
            .output()
            .unwrap();
        assert!(
            output.status.code() == Some(65)
                && String::from_utf8_lossy(&output.stderr).contains(text),
            "{output:?}"
        );
        fs::write(directory.join("compose.yaml"), "services: {a: {image: test}}").unwrap();
        assert_output(&directory, "storm --compose .", 64, &["needs a workload"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn a_service_that_stops_working_does_not_pass() {
    for (keys, code, text) in [
        (
            "command: sh -c 'touch up; sleep 4; rm up; sleep 999', healthcheck: {test: cat up, interval: 3s}",
            2,
            "n1/app was not ready again after all faults",
        ),
        (
            "command: sleep 4.5, healthcheck: {test: 'true', interval: 3s}",
            3,
            "exited with 0 after it had been ready",
        ),
        (
            "command: sleep 4.5, healthcheck: {test: 'true', interval: 3s}, restart: always",
            2,
            "crash loop",
        ),
        (
            "command: sh -c 'mkdir lock && sleep 999; sleep 11; exit 1', restart: always",
            2,
            "crash loop",
        ),
        ("healthcheck: {test: curl}", 6, "curl: not found"),
        ("healthcheck: {test: sleep 2, timeout: 1s}", 6, "timed out after 1s"),
        ("healthcheck: {test: sleep 11}", 0, "PASS"),
        (
            "command: sh, tty: true, init: true, healthcheck: {test: echo up > /proc/1/fd/1}",
            0,
            "PASS",
        ),
    ] {
        let directory =
            write_project("compose_health", &format!("services: {{app: {{image: test, {keys}}}}}"));
        assert_storm(&directory, &format!("{STORM} --calm"), code, &[text]);
    }
}

#[test]
fn a_service_may_have_the_name_of_a_host() {
    let directory = write_project(
        "compose_n1",
        "services: {control: {image: test}, n1: {image: test, command: sh -c 'hostname; sleep 999'}}",
    );
    assert_storm(&directory, STORM, 0, &[]);
    assert_output(&directory, "run s.toml --logs", 0, &["n1/n1 out | n1"]);
}

/// A worker that a restart repairs stays broken only in the seeds without the final fault.
#[test]
#[ignore = "slow tier"]
fn only_some_seeds_restart_all_services_before_the_read_back() {
    let compose = "services: {app: {image: test, command: sleep 999}}";
    let directory = write_project("compose_final_fault", compose);
    assert_storm(&directory, STORM, 0, &[]);
    let restarts = |seed: &u64| {
        let line = format!("run s.toml --seed {seed} --trace short");
        let output =
            wavetank_command(&directory, &Vec::from_iter(line.split(' '))).output().unwrap();
        String::from_utf8(output.stdout)
            .unwrap()
            .rsplit_once("blackout")
            .unwrap()
            .1
            .contains("power lost")
    };
    assert!((1..12).contains(&(0..12).filter(restarts).count()));
    assert_storm(&directory, &format!("{STORM} --calm"), 0, &[]);
    assert_eq!((0..12).filter(restarts).count(), 12);
}

#[test]
#[ignore = "slow tier: needs busybox and musl"]
fn worker_that_never_reconnects_fails_in_some_seed() {
    let compose = "services:
      queue: {image: test, command: httpd -f, restart: always}
      worker: {image: test, command: sh /work, restart: always, tmpfs: /tmp, volumes: ['./work:/work:ro']}";
    let directory = write_project_with(busybox_image(), "compose_stuck_worker", compose);
    let write_worker = |after_error: &str| {
        let script = format!(
            "poll() {{ sleep 0.5; nc -w 1 queue 80 < /dev/null; }}
             httpd -h /tmp
             while true; do
                 until poll; do :; done
                 touch /tmp/working
                 while poll; do :; done
                 rm /tmp/working
                 {after_error}
             done"
        );
        fs::write(directory.join("work"), script).unwrap();
    };
    // A job counts as done if the worker is still working.
    let client = r#"sleep 1
        if [ $WAVETANK_PHASE = load ]; then
            echo '{"f": "write", "key": "job", "in": 1}'
        else
            sleep 3
            busybox wget -qO- worker/working && done=1
            echo '{"f": "read", "key": "job", "out": '${done:-null}'}'
        fi"#;
    fs::write(directory.join("client"), client).unwrap();
    let run = |seed: u64, options: &str| {
        _ = fs::remove_dir_all(directory.join("out"));
        let line = format!("--compose . --duration 3s --out out --seed {seed} {options}");
        let mut storm = wavetank_command(&directory, &["storm", "--client", "sh ./client"]);
        storm.args(line.split_whitespace()).output().unwrap()
    };
    write_worker("sleep 999");
    let mut report = String::new();
    let seed = search_from_recorded_seed("stuck_worker", 0..20, |seed| {
        let output = run(seed, "");
        report =
            Vec::from_iter(String::from_utf8_lossy(&output.stdout).split_whitespace()).join(" ");
        output.status.code() == Some(1)
    });
    for phrase in ["acknowledged writes lost", "a worker that is stuck", "in clock_nanosleep()"] {
        assert!(report.contains(phrase), "`{phrase}` is not in: {report}");
    }
    // The last fault hits the queue, although the file does not say that the worker depends on it.
    run(seed, "--save s.toml");
    let rerun = format!("run s.toml --seed {seed} --trace short");
    super::clusters::assert_output(&directory, &rerun, 1, &["n1/queue end of the load"]);
    assert!(run(seed, "--set check.final_fault_chance=100%").status.success());
    write_worker("");
    assert!(run(seed, "").status.success());
}
