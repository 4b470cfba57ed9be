//! Tests of the program with an unwritable stderr: a full disk, or a pipe without a reader. Log
//! lines are dropped, without affecting exit codes or the node's work. Failing to write a result is
//! still an error.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::process::{ChildProcess, TestDir, lock_out_other_tests, program_command, wait_for};

/// Opens `/dev/full`, on which every write fails with `ENOSPC`.
fn open_dev_full() -> Stdio {
    File::options().write(true).open("/dev/full").unwrap().into()
}

/// Returns a pipe whose read end is closed.
fn closed_pipe_stdio() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// Builds a command for the program with these arguments, discarding its stdout.
fn command_with_null_stdout(args: &[&str]) -> Command {
    let mut command = program_command(args);
    command.stdout(Stdio::null());
    command
}

fn run_for_exit_code(command: &mut Command) -> Option<i32> {
    ChildProcess::start(command).wait_for_exit().code()
}

/// Runs a single-member node on two free ports with the given stderr, checks its clients' exit
/// codes, and stops it with `signal`.
fn run_node_with_stderr(name: &str, stderr: Stdio, signal: Signal) {
    let dir = TestDir::new(name);
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [peer, client] = listeners.map(|it| it.local_addr().unwrap().to_string());
    let data = dir.display().to_string();
    let args = ["store", "--me", "1", "--data", &data, "--peers", &peer, "--clients", &client];
    let node = ChildProcess::start(command_with_null_stdout(&args).stderr(stderr));
    wait_for("the node to listen", || TcpStream::connect(&client).ok());
    let run_client = |args: &[&str], stdout: Option<Stdio>, stderr: Stdio| {
        let args = [args, &["--clients", &client, "--within", "30s"]].concat();
        run_for_exit_code(
            program_command(&args).stdout(stdout.unwrap_or_else(Stdio::null)).stderr(stderr),
        )
    };
    assert_eq!(run_client(&["put", "key", "value"], None, open_dev_full()), Some(0));
    assert_eq!(run_client(&["get", "nokey"], None, open_dev_full()), Some(1));
    assert_eq!(run_client(&["get", "nokey"], None, closed_pipe_stdio()), Some(1));
    assert_eq!(run_client(&["get", "key"], Some(open_dev_full()), closed_pipe_stdio()), Some(74));
    assert_eq!(run_client(&["status"], Some(open_dev_full()), open_dev_full()), Some(74));
    assert_eq!(node.signal_and_wait(signal).code(), Some(0), "graceful shutdown");
}

/// Returns SIGHUP, or SIGTERM if this test runs under `nohup`, where nodes ignore SIGHUP.
fn sighup_or_sigterm() -> Signal {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    let ignored = u64::from_str_radix(mask.trim(), 16).unwrap() & 1 == 1;
    if ignored { Signal::TERM } else { Signal::HUP }
}

#[test]
fn node_keeps_running_with_unwritable_stderr() {
    let _exclusive = lock_out_other_tests();
    run_node_with_stderr("full", open_dev_full(), Signal::TERM);
    run_node_with_stderr("broken", closed_pipe_stdio(), sighup_or_sigterm());
}

#[test]
fn usage_errors_keep_their_exit_code_with_unwritable_stderr() {
    let _exclusive = lock_out_other_tests();
    for stderr in [open_dev_full(), closed_pipe_stdio()] {
        assert_eq!(
            run_for_exit_code(command_with_null_stdout(&["sttus"]).stderr(stderr)),
            Some(64)
        );
    }
    for args in [&["store"][..], &["get", "k"], &["get", "k", "--clients", "nonsense"]] {
        assert_eq!(
            run_for_exit_code(command_with_null_stdout(args).stderr(open_dev_full())),
            Some(64)
        );
    }
    assert_eq!(
        run_for_exit_code(
            program_command(&["--help"]).stdout(open_dev_full()).stderr(open_dev_full())
        ),
        Some(74)
    );
}
