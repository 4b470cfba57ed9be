//! Tests what makes programs cheap to simulate: syscalls that do not stop their thread, pauses of
//! polling threads, and bounds on what is kept of the output. Nothing here is timed.

use std::fs;
use std::process::Command;
use std::sync::LazyLock;

use crate::c_compiler::compile_c;
use crate::program::{run_scenario, run_wavetank};
use crate::programs::syscalls::{client_output, write_scenario};

/// The path of the program in `fast_path.c`, which asserts the result of each syscall.
static PROGRAM: LazyLock<String> = LazyLock::new(|| compile("fast_path.c", &[]));

/// Compiles a file of `sim/tests/programs/conform`, and returns the path of the program.
pub fn compile(source: &str, flags: &[&str]) -> String {
    let source = format!("sim/tests/programs/conform/{source}");
    compile_c(&source, &[&["-O2"], flags].concat()).display().to_string()
}

/// Writes a scenario in which the program's client talks to its server on another host.
fn echo_scenario(name: &str) -> String {
    let path = write_scenario(name, &format!("{} ask n1", *PROGRAM), "");
    let server = format!("[\"{}\", \"serve\"]", *PROGRAM);
    let text = fs::read_to_string(&path).unwrap().replace("[\"sleep\", \"1000000\"]", &server);
    fs::write(&path, text).unwrap();
    path
}

/// The numbers of the syscalls that took the fast path at least 50 times.
fn fast_syscalls(path: &str, seed: &str) -> Vec<u32> {
    let parse = |line: &String| {
        let (number, count) = line.strip_prefix("syscall ")?.split_once(": ")?;
        number.parse().ok().filter(|_| count.parse::<u32>().unwrap() >= 50)
    };
    client_output(path, seed).iter().filter_map(parse).collect()
}

#[test]
#[ignore = "slow tier"]
fn fast_path_gives_the_results_of_the_real_kernel() {
    let native = Command::new(&*PROGRAM).arg("loopback").output().unwrap();
    assert!(native.status.success() && native.stdout.is_empty(), "{native:?}");
    let [read, write, sendto, recvfrom, gettid, epoll_pwait] = [0, 1, 44, 45, 186, 281];
    let path = echo_scenario("fast_echo");
    for seed in ["1", "2", "3"] {
        assert_eq!(
            fast_syscalls(&path, seed),
            [read, write, sendto, recvfrom, gettid, epoll_pwait]
        );
    }
    // A write to a socket on the same host can wake another thread's epoll, so it has to stop.
    let local = write_scenario("fast_local", &format!("{} loopback", *PROGRAM), "");
    assert_eq!(fast_syscalls(&local, "1"), [gettid, epoll_pwait]);
}

#[test]
fn fast_path_counts_the_woken_threads() {
    let path = write_scenario("fast_futex", &format!("{} futex", *PROGRAM), "");
    for seed in ["1", "2", "3"] {
        assert_eq!(fast_syscalls(&path, seed), [202]);
    }
}

#[test]
fn thread_stops_for_the_scheduler_only_once_it_has_woken_a_rival() {
    let lines =
        client_output(&write_scenario("fast_rival", &format!("{} rival", *PROGRAM), ""), "1");
    let count = |label: &str| -> u32 {
        lines.iter().find_map(|line| line.strip_prefix(label)).unwrap().parse().unwrap()
    };
    // The first three of the 3,000 rounds come before the redirection. Each calls `gettid` ten times.
    assert_eq!(count("syscall 186: "), (3_000 - 3) * 10);
    // The scheduler chooses between the two threads after one in 8 of the 3,000 wakes. That gives a
    // mean of 188 and a standard deviation of 13.
    assert!(count("overtaken: ").abs_diff(188) < 55, "{lines:?}");
}

#[test]
#[ignore = "slow tier"]
fn strace_shows_the_fast_path_and_does_not_change_the_run() {
    let path = echo_scenario("fast_strace");
    let traced = run_wavetank(&["run", &path, "--seed", "1", "--strace"]);
    let text = String::from_utf8_lossy(&[traced.stdout, traced.stderr].concat()).into_owned();
    // The client runs again after the load, and makes 300 rounds each time.
    let calls = text.lines().filter_map(|line| line.split_once("] gettid() = "));
    let count = calls.filter(|(start, tid)| start.ends_with(&format!("tid {tid}"))).count();
    assert!(count > 0 && count.is_multiple_of(300), "{count}");
    let digest = run_scenario(&format!("{path} --seed 1"))["digest"].as_str().unwrap().to_string();
    assert!(text.contains(&digest[..8]), "{digest}");
}

#[test]
fn overwritten_fast_path_log_is_reported() {
    let path = write_scenario("fast_scribble", &format!("{} scribble", *PROGRAM), "");
    let result = run_scenario(&path);
    assert_ne!(result["verdict"], "pass");
    assert!(result.to_string().contains("has overwritten memory that is not its own"), "{result}");
}

/// Returns the milliseconds that 100 sleeps of 20 us take: in a row, and between other syscalls.
fn short_sleep_millis(name: &str, flags: &[&str]) -> Vec<u32> {
    let program = compile("short_sleeps.c", flags);
    let lines = client_output(&write_scenario(name, &program, ""), "1");
    lines.iter().map(|line| line.parse().unwrap()).collect()
}

#[test]
fn short_sleeps_grow_only_while_a_go_program_polls() {
    assert_eq!(short_sleep_millis("sleeps_in_c", &[]), [5, 5]);
    let in_go = short_sleep_millis("sleeps_in_go", &["-DLOOK_LIKE_GO"]);
    assert!(matches!(in_go[..], [90..=101, 5]), "{in_go:?}");
}

#[test]
#[ignore = "slow tier"]
fn dropped_trace_lines_do_not_count_towards_the_memory_limit() {
    // The trace keeps at most 200,000 of these lines, or 28 MB. All of them would be at least 68 MB.
    let path = write_scenario("many_lines", "seq 500000", "[limits]\nmemory = \"40MB\"\n");
    let output = run_wavetank(&["run", &path]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
