//! `run --logs` and `run --strace`, with their filters and files.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use super::project::Project;
use crate::program::assert_exits_with;

/// Each server prints a line to stdout and one to stderr at 0 s, 1 s and 2 s.
fn ticking_project(name: &str) -> Project {
    let project = Project::new(name);
    let script = "for i in 0 1 2; do echo tick $i; echo tock $i >&2; sleep 1; done; sleep 1000\n";
    project.write("server.sh", script);
    project.write_scenario("sh server.sh");
    project
}

/// The log lines at the start of `text`, each as its time and the rest.
fn log_lines(text: &str) -> Vec<(f64, &str)> {
    let lines = text.lines().map_while(|line| line.trim_start().split_once(' '));
    lines.map_while(|(time, rest)| Some((time.parse().ok()?, rest))).collect()
}

fn without_times(text: &str) -> Vec<&str> {
    log_lines(text).into_iter().map(|(_, rest)| rest).collect()
}

#[test]
fn logs_have_virtual_times_hosts_and_streams() {
    let run = ticking_project("logs").run("run test.toml --logs");
    let lines = log_lines(&run.assert(0, &["PASS"]).stdout);
    assert!(lines.is_sorted_by_key(|(time, _)| *time), "{lines:?}");
    let time_of = |text| lines.iter().find(|line| line.1 == text).expect(text).0.floor();
    assert_eq!(
        ["n1 out | tick 0", "n2 err | tock 1", "n2 out | tick 2"].map(time_of),
        [0., 1., 2.]
    );
    assert_eq!(time_of("c1 out | client"), 0.);
    assert!(!run.stdout.contains("[pid "), "{}", run.stdout);
}

#[test]
fn filters_select_both_logs_and_syscalls() {
    let project = ticking_project("filters");
    let filters = "--host n2 --time 500ms..1.5s --grep t[i]ck";
    let logs = project.run(&format!("run test.toml --logs {filters}"));
    assert_eq!(without_times(&logs.stdout), ["n2 out | tick 1"]);
    let strace = project.run(&format!("run test.toml --strace {filters}"));
    let [line] = without_times(&strace.stdout)[..] else { panic!("{}", strace.stdout) };
    assert!(line.starts_with("n2 [pid ") && line.contains(" tid "), "{line}");
    assert!(line.ends_with(r#"] write(1, "tick 1\n", 7) = 7"#), "{line}");
    let both = project.run(&format!("run test.toml --logs --strace {filters}"));
    assert_eq!(without_times(&both.stdout), ["n2 out | tick 1", line]);
}

#[test]
fn each_host_has_a_file_that_a_new_run_replaces() {
    let project = ticking_project("files");
    let read =
        |host| fs::read_to_string(project.directory.join(format!("out/{host}.log"))).unwrap();
    project.run("run test.toml --strace --log-dir out").assert(0, &["logs written to out"]);
    assert!(
        read("c1").contains("exit_group(0)") && !read("c1").contains("out |"),
        "{}",
        read("c1")
    );
    let run = project.run("run test.toml --log-dir out --time ..500ms --grep ^t");
    assert_eq!(log_lines(&run.stdout), []);
    assert_eq!(without_times(&read("n1")), ["n1 out | tick 0", "n1 err | tock 0"]);
    assert_eq!(without_times(&read("n2")), ["n2 out | tick 0", "n2 err | tock 0"]);
    assert_eq!(read("c1"), "");
    project.run("run test.toml --log-dir server.sh").assert(74, &["server.sh/"]);
}

#[test]
fn json_output_and_digest_are_the_same_with_logs() {
    let project = ticking_project("digest");
    let plain = project.run("run test.toml --format json").json();
    let traced = project.run("run test.toml --format json --logs --strace");
    assert_eq!(traced.assert(0, &["n1 out | tick 0", "[pid "]).json(), plain);
    // A sweep attaches no debugging options at all.
    let sweep = project.run("sweep test.toml --seeds 0..1 --format json");
    sweep.assert(0, &[&format!("\"digest\":{}", plain["digest"])]);
}

#[test]
fn lines_arrive_during_the_run_and_a_closed_pipe_ends_it() {
    let project = Project::new("pipe");
    project.write_scenario("sh -c 'while :; do echo tick; sleep 0.01; done'");
    // The whole run would take hours.
    let line = "run test.toml --logs --set duration=1h workload.0.count=1000000";
    let mut command = project.command(line);
    let mut run = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let first = BufReader::new(run.stdout.take().unwrap()).lines().next();
    let output = run.wait_with_output().unwrap();
    assert!(output.status.code() == Some(141) && output.stderr.is_empty(), "{output:?}");
    assert!(first.unwrap().unwrap().contains(" out | "));
}

#[test]
fn mistaken_flags_are_usage_errors() {
    let project = ticking_project("errors");
    for (flags, error) in [
        ("--logs --host n1,n7", "--host: no program runs on host `n7`"),
        ("--gdb leader", "--gdb: no program runs on host `leader`; expected one of: n1, n2, c1"),
        ("--gdb n1:", "expected HOST[:PROCESS]"),
        ("--gdb n1 --at soon", "expected `crash`, `violation` or a virtual time"),
        ("--at 1s", "--gdb <HOST[:PROCESS]>"),
        ("--grep tick", "--logs"),
        ("--logs --grep write(", "unclosed group"),
        ("--logs --time 1s", "expected FROM..TO"),
        ("--logs --time 2s..1s", "2s is after 1s"),
    ] {
        project.run(&format!("run test.toml {flags}")).assert(64, &[error]);
    }
    assert_exits_with(&["run", "swarm", "--strace"], 64, "`swarm` runs no programs");
    assert_exits_with(&["run", "swarm", "--gdb", "n1"], 64, "use --break-on");
}
