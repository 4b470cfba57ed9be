//! Tests that programs neither exhaust the real machine nor depend on it.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::program::{scratch_dir, wavetank_command};
use crate::programs::clusters::{assert_output, write_cluster};
use crate::programs::faulted_host::write_faulted;

/// The exit code of a run that was aborted at a limit.
const ABORTED: i32 = seed::outcome::exit::LIMIT;

/// Runs the scenario with the shell command `prefix` before it, and returns the output.
fn run_after(directory: &Path, prefix: &str) -> String {
    let script = format!("{prefix} \"$0\" run s.toml --seed 1 --logs 2>&1");

    let mut bash = Command::new("bash");
    bash.args(["-c", &script]).arg(env!("CARGO_BIN_EXE_wavetank")).current_dir(directory);
    String::from_utf8(bash.output().unwrap().stdout).unwrap()
}

#[test]
fn the_memory_of_all_processes_counts_and_shared_pages_count_once() {
    let leak = write_faulted("leak", "leak", "", 1);
    let run = "run s.toml --set limits.memory=200MiB";
    assert_output(&leak, run, ABORTED, &["real memory", "`limits.memory`"]);
    assert_output(&leak, "sweep s.toml --seeds 0..1 --memory 200MiB", ABORTED, &["`--memory`"]);
    assert_output(&write_faulted("leak_buffers", "leak_buffers", "", 1), run, ABORTED, &[]);
    assert_output(&write_faulted("share", "share", "", 1), run, 0, &[]);
}

#[test]
fn a_fork_loop_gets_eagain() {
    let directory = write_faulted("fork_loop", "fork_loop", "", 1);
    assert_output(&directory, "run s.toml --logs", 0, &["EAGAIN with 1024 processes"]);
}

#[test]
#[ignore = "slow tier"]
fn endless_output_ends_the_run() {
    let directory =
        write_cluster("endless_output", "cluster = { hosts = 1, program = ['yes', ''] }");
    assert_output(
        &directory,
        "run s.toml",
        ABORTED,
        &["yes on n1 has printed more than the limit"],
    );
}

#[test]
fn the_users_limits_change_nothing_or_cause_a_warning() {
    let body =
        "cluster = { hosts = 1, program = ['sh', '-c', 'grep vdso /proc/self/maps; sleep 99'] }";
    let directory = write_cluster("users_limits", body);
    let address = |prefix| {
        let output = run_after(&directory, prefix);
        assert!(!output.contains("may not replay"), "{output}");
        output.lines().find(|line| line.contains("[vdso]")).unwrap().to_string()
    };
    assert_eq!(address("ulimit -s 262144 -l 0; ulimit -Sn 64;"), address(""));
    assert!(run_after(&directory, "ulimit -s 4096;").contains("-Hs`"));
}

#[test]
fn here_works_in_a_directory_with_a_space_and_a_quote() {
    let body = r#"vars.file = '{here}/greeting'
        cluster.hosts = 1
        cluster.program = "sh -c 'cat {file} /copy \"$FILE\" \"$0\" | xargs; sleep 99' {here}/greeting"
        cluster.config = { files = '{file}:/copy', env = 'FILE={file}', project = '{here}' }"#;
    let directory = write_cluster("Ada's project", body);
    fs::write(directory.join("greeting"), "hi\n").unwrap();
    assert_output(&directory, "run s.toml --logs", 0, &["hi hi hi hi"]);
}

#[test]
fn suites_are_extracted_to_the_state_directory() {
    let state = scratch_dir("suites_state");
    let mut command = wavetank_command(Path::new("/"), &["show", "sqlite"]);
    command.env("WAVETANK_STATE", &state).env("HOME", "/dev/null").env_remove("XDG_CACHE_HOME");
    assert!(command.output().unwrap().status.success());
    assert_eq!(fs::read_dir(state).unwrap().count(), 1);
}
