//! Tests of programs in a container, and of machines that cannot run them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use seed::outcome::exit;

use crate::c_compiler::cc;
use crate::program::project_root;
use crate::programs::clusters::write_cluster;
use crate::programs::syscalls::require_tool;

/// Prefixes for [`run_under`]. The numbers are those of a syscall and an errno.
const DOCKER: &str = "./confine -1 1";
const WITHOUT_PTRACE: &str = "./confine 101 1";
const WITHOUT_PROCESS_VM_READV: &str = "./confine 310 1";
const WITHOUT_PROCESS_VM_WRITEV: &str = "./confine 311 1";
const OLD_KERNEL_WITHOUT_CLOSE_RANGE: &str = "setarch --uname-2.6 ./confine 436 38";

const STUDY: &str = "title = 'test'
about = 'test'
scenario = 's.toml'
seeds = '0..3'
param = [{ name = 'hosts', keys = ['cluster.hosts'], values = ['1', '2'] }]
measures.p99 = 'write_p99'";

fn compile(directory: &Path, name: &str, flag: &str) {
    let source = project_root().join(format!("sim/tests/programs/conform/{name}.c"));
    cc(directory, &[flag, "-o", name, source.to_str().unwrap()]);
}

/// Writes a scenario whose host runs a shell script, and builds `confine` next to it.
fn prepare(name: &str, script: &str) -> PathBuf {
    let body = format!("cluster = {{ hosts = 1, program = ['sh', '-c', '{script}; sleep 99'] }}");
    let directory = write_cluster(name, &body);
    compile(&directory, "confine", "-O0");
    directory
}

/// Runs the simulator with the command `prefix` before it. Returns the exit code, stdout and stderr.
fn run_under(directory: &Path, prefix: &str, line: &str) -> (i32, String, String) {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{prefix} \"$0\" {line}"), env!("CARGO_BIN_EXE_wavetank")]);
    let output = shell.current_dir(directory).env("WAVETANK_STATE", "state").output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[test]
fn a_seed_is_the_same_run_inside_and_outside_a_container() {
    let script = "{here}/addresses; ulimit -s 300000; {here}/addresses with arguments";
    let directory = prepare("container_replay", script);
    for (seed, flag) in ["-pie", "-no-pie", "-static", "-static-pie"].into_iter().enumerate() {
        compile(&directory, "addresses", flag);
        let run = |prefix| {
            let line = format!("run s.toml --seed {seed} --logs");
            let (code, stdout, stderr) = run_under(&directory, prefix, &line);
            assert_eq!(code, 0, "{stdout}{stderr}");
            assert!(stdout.contains("1 << 20, MAP_PRIVATE) = 7ff"), "{stdout}");
            stdout
        };
        // Without randomisation, the heap of a static PIE depends on the kernel's version.
        assert_eq!(run(DOCKER), run(if flag == "-static-pie" { DOCKER } else { "" }), "{flag}");
    }
}

fn assert_refused(directory: &Path, prefix: &str, line: &str, explanation: &str) {
    let (code, stdout, stderr) = run_under(directory, prefix, line);
    assert_eq!((code, stdout.as_str()), (exit::IO, ""), "{prefix} {line}: {stderr}");
    assert!(stderr.starts_with("error: this machine cannot run programs: "), "{line}: {stderr}");
    assert!(stderr.contains(explanation) && stderr.lines().count() == 2, "{line}: {stderr}");
}

#[test]
fn every_command_refuses_once_and_without_a_verdict() {
    let directory = prepare("container_commands", "true");
    fs::write(directory.join("study.toml"), STUDY).unwrap();
    for line in [
        "run s.toml",
        "sweep s.toml --seeds 0..9",
        "sweep s.toml --seeds 0..9 --search",
        "verify s.toml",
        "shrink s.toml",
        "study study.toml",
        "storm -- sleep 99",
        "crash --check true -- true",
    ] {
        assert_refused(&directory, WITHOUT_PTRACE, line, "--security-opt seccomp=unconfined");
    }
    for line in ["show s.toml", "run leader_crash"] {
        assert_eq!(run_under(&directory, WITHOUT_PTRACE, line).0, 0, "{line}");
    }
}

#[test]
fn the_refusal_names_its_reason() {
    let directory = prepare("container_reasons", "true");
    let refused = |prefix, reason| assert_refused(&directory, prefix, "run s.toml", reason);
    refused(WITHOUT_PROCESS_VM_READV, "`process_vm_readv` failed");
    refused(WITHOUT_PROCESS_VM_WRITEV, "`process_vm_writev` failed");
    refused(OLD_KERNEL_WITHOUT_CLOSE_RANGE, "Use Linux 5.9 or later");
}

#[test]
#[ignore = "slow tier: needs strace and qemu"]
fn the_refusal_names_a_tracer_or_an_emulator() {
    let directory = prepare("container_tools", "true");
    let refused = |prefix, reason| assert_refused(&directory, prefix, "run s.toml", reason);
    require_tool(&["strace", "true"]);
    refused("timeout -s KILL 60 strace -f -o /dev/null", "only one tracer");
    require_tool(&["qemu-x86_64", "--version"]);
    refused("qemu-x86_64", "x86-64 is emulated");
    assert_eq!(run_under(&directory, "qemu-x86_64", "run cold_start_elects").0, 0);
}
