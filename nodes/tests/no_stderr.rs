//! Tests of the program with an unwritable stderr: a full disk, or a pipe without a reader. Log
//! lines are dropped, without affecting exit codes or the node's work. Failing to write a result is
//! still an error.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::process::{Process, TestDir, exclusive, program, wait_for};

/// Opens `/dev/full`, on which every write fails with `ENOSPC`.
fn full() -> Stdio {
    File::options().write(true).open("/dev/full").unwrap().into()
}

/// Returns a pipe whose read end is closed.
fn broken() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// Builds a command for the program with these arguments, discarding its stdout.
fn quiet(args: &[&str]) -> Command {
    let mut command = program(args);
    command.stdout(Stdio::null());
    command
}

fn exit_code(command: &mut Command) -> Option<i32> {
    Process::start(command).wait_for_exit().code()
}

/// Runs a single-member node on two free ports with the given stderr, checks its clients' exit
/// codes, and stops it with `signal`.
fn exercise_node(name: &str, stderr: Stdio, signal: Signal) {
    let dir = TestDir::new(name);
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [peer, client] = listeners.map(|it| it.local_addr().unwrap().to_string());
    let data = dir.display().to_string();
    let args = ["store", "--me", "1", "--data", &data, "--peers", &peer, "--clients", &client];
    let node = Process::start(quiet(&args).stderr(stderr));
    wait_for("the node to listen", || TcpStream::connect(&client).ok());
    let run_client = |args: &[&str], stdout: Option<Stdio>, stderr: Stdio| {
        let args = [args, &["--clients", &client, "--within", "30s"]].concat();
        exit_code(program(&args).stdout(stdout.unwrap_or_else(Stdio::null)).stderr(stderr))
    };
    assert_eq!(run_client(&["put", "key", "value"], None, full()), Some(0));
    assert_eq!(run_client(&["get", "nokey"], None, full()), Some(1));
    assert_eq!(run_client(&["get", "nokey"], None, broken()), Some(1));
    assert_eq!(run_client(&["get", "key"], Some(full()), broken()), Some(74));
    assert_eq!(run_client(&["status"], Some(full()), full()), Some(74));
    assert_eq!(node.stop(signal).code(), Some(0), "graceful shutdown");
}

/// Returns SIGHUP, or SIGTERM if this test runs under `nohup`, where nodes ignore SIGHUP.
fn hangup() -> Signal {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    let ignored = u64::from_str_radix(mask.trim(), 16).unwrap() & 1 == 1;
    if ignored { Signal::TERM } else { Signal::HUP }
}

#[test]
fn node_keeps_running_with_unwritable_stderr() {
    let _exclusive = exclusive();
    exercise_node("full", full(), Signal::TERM);
    exercise_node("broken", broken(), hangup());
}

#[test]
fn usage_errors_keep_their_exit_code_with_unwritable_stderr() {
    let _exclusive = exclusive();
    for stderr in [full(), broken()] {
        assert_eq!(exit_code(quiet(&["sttus"]).stderr(stderr)), Some(64));
    }
    for args in [&["store"][..], &["get", "k"], &["get", "k", "--clients", "nonsense"]] {
        assert_eq!(exit_code(quiet(args).stderr(full())), Some(64));
    }
    assert_eq!(exit_code(program(&["--help"]).stdout(full()).stderr(full())), Some(74));
}
