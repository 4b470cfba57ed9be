//! Tests unmodified programs on simulated hosts. Their syscalls return the same results as on the
//! real machine, they leave nothing on it, and their runs are deterministic. The programs used here
//! are built with the tests or available on every Linux system. Servers are in
//! `sim/examples/programs`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::program::{SYSTEM_PATH, build_example, run_wavetank, scratch_dir};

/// Returns the path of the `conform` example, which exercises common syscalls.
fn conform_example_path() -> PathBuf {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| build_example("conform"));
    PATH.clone()
}

/// Fails the test with a clear message unless the command `probe` succeeds.
pub fn require_tool(probe: &[&str]) {
    let error = match Command::new(probe[0]).args(&probe[1..]).env("PATH", SYSTEM_PATH).output() {
        Ok(output) if output.status.success() => return,
        Ok(output) => format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)),
        Err(error) => error.to_string(),
    };
    let probe = probe.join(" ");
    panic!("this test needs `{probe}` ({}); `.ci/run --only tools_slow` installs it", error.trim());
}

pub fn require_python() {
    require_tool(&["python3", "--version"]);
}

/// Writes a scenario with one idle host and one client that runs `command` once. Returns its path.
pub fn write_scenario(name: &str, command: &str, more: &str) -> String {
    let path = scratch_dir(name).join("scenario.toml");
    let text = format!(
        "title = \"test\"\nprofile = \"ssd_lan\"\nduration = \"60s\"\n[cluster]\nhosts = 1\n\
         program = [\"sleep\", \"1000000\"]\n[[workload]]\nkind = \"program\"\nrun = '''{command}'''\n\
         count = 1\n[check]\nalways = [\"command_succeeds\"]\n{more}"
    );
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Runs the scenario, and returns the lines that the client printed during the load phase.
pub fn client_output(path: &str, seed: &str) -> Vec<String> {
    let output = run_wavetank(&["run", path, "--seed", seed, "--trace", "full"]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{stdout}");
    let lines = stdout.lines().skip_while(|line| !line.starts_with("  trace"));
    let lines = lines.take_while(|line| !line.contains("  phase    heal"));
    lines
        .filter_map(|line| {
            Some(
                line.split_once("c1 prints: ")?
                    .1
                    .trim_end()
                    .trim_end_matches(" .")
                    .trim_end()
                    .into(),
            )
        })
        .collect()
}

/// Asserts that a program prints the same on a simulated host as on the real machine, and at least
/// `min_lines` lines.
pub fn assert_matches_native(name: &str, program: &[&str], min_lines: usize) {
    let dir = scratch_dir(name);
    let real = Command::new(program[0])
        .args(&program[1..])
        .current_dir(&dir)
        .env("PATH", SYSTEM_PATH)
        .output()
        .unwrap();
    assert!(real.status.success(), "{real:?}");
    let real: Vec<String> =
        String::from_utf8(real.stdout).unwrap().lines().map(|l| l.trim_end().into()).collect();
    assert!(real.len() >= min_lines, "{real:?}");
    let path = write_scenario(&format!("{name}_simulated"), &program.join(" "), "");
    for seed in ["1", "2", "3"] {
        assert_eq!(client_output(&path, seed), real, "seed {seed}");
    }
}

#[test]
#[ignore = "slow tier"]
fn common_syscalls_match_the_real_kernel() {
    assert_matches_native("conform", &[&conform_example_path().display().to_string()], 60);
}

#[test]
fn rare_syscalls_match_the_real_kernel() {
    require_tool(&["python3", "--version"]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/sim/tests/programs/conform/asks.py");
    assert_matches_native("asks", &["python3", script], 56);
}

#[test]
fn futexes_stops_locks_and_options_match_the_real_kernel() {
    require_tool(&["python3", "--version"]);
    let script =
        concat!(env!("CARGO_MANIFEST_DIR"), "/sim/tests/programs/conform/test_semantics.py");
    assert_matches_native("semantics", &["python3", script], 28);
}

#[test]
fn exec_and_exit_release_futexes_as_the_real_kernel_does() {
    assert_matches_native("robust", &[&super::cost::compile("robust.c", &[])], 12);
}

#[test]
fn mappings_of_many_real_files_have_the_right_data() {
    let program = super::cost::compile("mapped_files.c", &[]);
    assert_matches_native("mapped_files", &[&program], 4);
}

#[test]
fn spinning_thread_is_descheduled() {
    let path = write_scenario("spins", &format!("{} spins", conform_example_path().display()), "");
    assert_eq!(client_output(&path, "1"), ["seen"]);
}

#[test]
fn nothing_reaches_the_real_machine() {
    let dir = scratch_dir("leaves_nothing");
    let file = dir.join("written");
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let number = port.local_addr().unwrap().port();
    port.set_nonblocking(true).unwrap();
    let script = dir.join("script");
    let text = format!(
        "echo x > {0}; test -s {0} && echo written; rm /etc/hostname || echo kept\n\
         (exec 3<>/dev/tcp/127.0.0.1/{number}) 2>/dev/null || echo nobody\n",
        file.display()
    );
    fs::write(&script, text).unwrap();
    let path = write_scenario("leaves_nothing_scenario", &format!("bash {}", script.display()), "");
    let printed = client_output(&path, "1").join("\n");
    assert!(
        printed.contains("written") && printed.contains("kept") && printed.contains("nobody"),
        "{printed}"
    );
    assert!(!file.exists(), "the simulated program wrote to the real disk");
    assert!(port.accept().is_err(), "the simulated program connected to a real port");
}

#[test]
#[ignore = "slow tier"]
fn seed_determines_all_randomness_that_a_program_sees() {
    let script =
        "sh -c 'head -c 8 /dev/urandom | od; date +%N; echo $$; ls -i / | head -3; mktemp -u'";
    let path = write_scenario("repeats", script, "");
    let first = client_output(&path, "1");
    assert_eq!(client_output(&path, "1"), first);
    assert_ne!(client_output(&path, "2"), first);
    let verified = run_wavetank(&["verify", &path, "--seeds", "0..3"]);
    assert!(verified.status.success(), "{verified:?}");
}

#[test]
fn unsupported_syscall_does_not_pass() {
    require_tool(&["python3", "--version"]);
    // Syscall 179 is `quotactl`, which simulated hosts do not support.
    let call = "import ctypes; ctypes.CDLL(None).syscall(179, 0, 0, 0, 0)";
    let path = write_scenario("unanswered", &format!("python3 -c '{call}'"), "");
    let output = run_wavetank(&["run", &path, "--seed", "1"]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(6), "{stdout}");
    assert!(stdout.contains("makes the unsupported syscall `quotactl`"), "{stdout}");
}

#[test]
fn command_must_succeed_after_the_heal() {
    // The command may fail during the load phase.
    let path =
        write_scenario("fails_early", "sh -c 'test $WAVETANK_PHASE = after'", "min_acks = 0\n");
    assert!(run_wavetank(&["run", &path, "--seed", "1"]).status.success());
    let path = write_scenario("fails", "sh -c 'test $WAVETANK_PHASE = load'", "");
    let output = run_wavetank(&["run", &path, "--seed", "1"]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{stdout}");
    assert!(stdout.contains("fails on c1 with exit code 1"), "{stdout}");
}

#[test]
fn program_that_cannot_run_is_rejected_before_the_run() {
    let dir = scratch_dir("refused");
    let [text, script] = ["notes.txt", "script"].map(|name| dir.join(name));
    fs::write(&text, "not a program").unwrap();
    fs::set_permissions(&text, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(&script, "#!/bin/sh\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o644)).unwrap();
    for (program, expected) in [
        ("no-such-program".to_string(), "there is no program `no-such-program`"),
        (text.display().to_string(), "is neither a Linux executable nor a script"),
        (script.display().to_string(), "is not executable; run `chmod +x "),
    ] {
        let output = run_wavetank(&["storm", "--speaks", "redis", "--port", "1", "--", &program]);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains(expected), "{stderr}");
        assert_eq!(output.status.code(), Some(65), "{stderr}");
    }
}

/// The ring buffer holds a whole trace, so a busy machine does not drop events.
const PERF_TRACE_COMMAND: [&str; 4] = ["perf", "trace", "--mmap-pages", "16M"];

/// Runs `command` in `directory` under `perf trace`. Returns its stdout, and each syscall with the
/// name of the thread that made it.
fn trace_syscalls(directory: &Path, command: &[&str]) -> (String, Vec<(String, String)>) {
    let trace = directory.join("trace");
    let mut perf = Command::new(PERF_TRACE_COMMAND[0]);
    perf.args(&PERF_TRACE_COMMAND[1..])
        .arg("--output")
        .arg(&trace)
        .args(command)
        .current_dir(directory);
    let output = perf.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8_lossy(&fs::read(&trace).unwrap()).into_owned();
    assert!(!text.contains("LOST "), "perf dropped events: {trace:?}");
    // `0.123 ( 0.004 ms): conform/77 openat(dfd: CWD, filename: 0x1, flags: RDONLY) = 3`
    let calls = text.lines().filter_map(|line| {
        let (thread, call) = line.split_once("): ")?.1.split_once('/')?;
        Some((thread.to_string(), call.split_once(' ')?.1.to_string()))
    });
    (String::from_utf8_lossy(&output.stdout).into_owned(), calls.collect())
}

fn syscall_uses_socket(call: &str) -> bool {
    let names = ["socket(", "connect(", "bind(", "listen(", "accept4(", "sendto(", "sendmsg("];
    names.iter().any(|name| call.starts_with(name))
}

fn syscall_modifies_file(call: &str) -> bool {
    let names = ["write", "pwrite", "unlink", "rename", "mkdir", "ftruncate", "link"];
    let flags = ["flags: CREAT", "|CREAT", "WRONLY"];
    names.iter().any(|name| call.starts_with(name)) || flags.iter().any(|flag| call.contains(flag))
}

#[test]
#[ignore = "slow tier: needs permission to run perf"]
fn simulated_program_makes_no_real_socket_or_file_write_syscalls() {
    require_tool(&[&PERF_TRACE_COMMAND[..], &["true"]].concat());
    let program = conform_example_path().display().to_string();

    // Positive control: outside the simulator, the trace must show both kinds of syscall.
    let (_, native) = trace_syscalls(&scratch_dir("trace_native"), &[&program]);
    assert!(
        native.iter().any(|(_, call)| syscall_uses_socket(call)),
        "perf traced no socket syscall"
    );
    assert!(
        native.iter().any(|(_, call)| syscall_modifies_file(call)),
        "perf traced no file change"
    );

    let path = write_scenario("traced", &program, "");
    let binary = env!("CARGO_BIN_EXE_wavetank");
    let (stdout, calls) =
        trace_syscalls(&scratch_dir("trace"), &[binary, "run", &path, "--seed", "1"]);
    assert!(stdout.contains("PASS"), "{stdout}");
    let is_simulator = |thread: &str| thread.starts_with("wavetank") || thread.starts_with("seed ");
    assert!(
        calls.iter().any(|(thread, call)| !is_simulator(thread) && call.starts_with("mmap(")),
        "perf traced no syscall of the simulated program"
    );
    // The program opened, wrote, renamed and removed many files, all on its simulated host.
    let escaped = calls.iter().filter(|(thread, call)| {
        syscall_uses_socket(call) || !is_simulator(thread) && syscall_modifies_file(call)
    });
    assert_eq!(escaped.collect::<Vec<_>>(), [] as [&(String, String); 0]);
}

#[test]
#[ignore = "slow tier"]
fn random_file_syscalls_match_the_real_kernel() {
    require_tool(&["python3", "--version"]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/sim/examples/conform/random_files.py");
    assert_matches_native("random_files", &["python3", script, "0", "12", "300"], 12 * 300);
}
