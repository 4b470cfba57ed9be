//! Tests of the program with an unwritable stderr: a full disk, or a pipe without a reader. Log
//! lines are dropped, without affecting exit codes or the node's work. Failing to write a result is
//! still an error.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::process::{Folder, Process, alone, program, until};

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
fn quiet(words: &[&str]) -> Command {
    let mut command = program(words);
    command.stdout(Stdio::null());
    command
}

fn code(command: &mut Command) -> Option<i32> {
    Process::start(command).ended().code()
}

/// Runs a single-member node on two free ports with the given stderr, checks its clients' exit
/// codes, and stops it with `signal`.
fn node(name: &str, stderr: Stdio, signal: Signal) {
    let folder = Folder::new(name);
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [peer, client] = listeners.map(|it| it.local_addr().unwrap().to_string());
    let data = folder.display().to_string();
    let words = ["store", "--me", "1", "--data", &data, "--peers", &peer, "--clients", &client];
    let node = Process::start(quiet(&words).stderr(stderr));
    until("the node to listen", || TcpStream::connect(&client).ok());
    let ask = |words: &[&str], stdout: Option<Stdio>, stderr: Stdio| {
        let words = [words, &["--clients", &client, "--within", "30s"]].concat();
        code(program(&words).stdout(stdout.unwrap_or_else(Stdio::null)).stderr(stderr))
    };
    assert_eq!(ask(&["put", "key", "value"], None, full()), Some(0));
    assert_eq!(ask(&["get", "nokey"], None, full()), Some(1));
    assert_eq!(ask(&["get", "nokey"], None, broken()), Some(1));
    assert_eq!(ask(&["get", "key"], Some(full()), broken()), Some(74));
    assert_eq!(ask(&["status"], Some(full()), full()), Some(74));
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
    let _alone = alone();
    node("full", full(), Signal::TERM);
    node("broken", broken(), hangup());
}

#[test]
fn usage_errors_keep_their_exit_code_with_unwritable_stderr() {
    let _alone = alone();
    for stderr in [full(), broken()] {
        assert_eq!(code(quiet(&["sttus"]).stderr(stderr)), Some(64));
    }
    for words in [&["store"][..], &["get", "k"], &["get", "k", "--clients", "nonsense"]] {
        assert_eq!(code(quiet(words).stderr(full())), Some(64));
    }
    assert_eq!(code(program(&["--help"]).stdout(full()).stderr(full())), Some(74));
}
