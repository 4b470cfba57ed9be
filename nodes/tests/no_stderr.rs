//! What the program does when nobody can be told: stderr on a full disk, or a pipe that nobody reads.
//! Lines are lost; exit codes and the node's work are as if they had been read. A result is another matter.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::process::{Folder, Process, alone, program, until};

/// A device on which nothing can be written for want of room.
fn full() -> Stdio {
    File::options().write(true).open("/dev/full").unwrap().into()
}

/// A pipe whose reader has gone.
fn broken() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// The program with these arguments, whose results nobody wants.
fn quiet(words: &[&str]) -> Command {
    let mut command = program(words);
    command.stdout(Stdio::null());
    command
}

fn code(command: &mut Command) -> Option<i32> {
    Process::start(command).ended().code()
}

/// A node of one member, alone at two ports that were free a moment ago.
fn node(name: &str, stderr: Stdio, signal: Signal) {
    let folder = Folder::new(name);
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [peer, client] = listeners.map(|it| it.local_addr().unwrap().to_string());
    let data = folder.display().to_string();
    let words = ["store", "--me", "1", "--data", &data, "--peers", &peer, "--clients", &client];
    let node = Process::start(quiet(&words).stderr(stderr));
    until("a node that listens", || TcpStream::connect(&client).ok());
    let ask = |words: &[&str], stdout: Option<Stdio>, stderr: Stdio| {
        let words = [words, &["--clients", &client, "--within", "30s"]].concat();
        code(program(&words).stdout(stdout.unwrap_or_else(Stdio::null)).stderr(stderr))
    };
    assert_eq!(ask(&["put", "key", "value"], None, full()), Some(0));
    assert_eq!(ask(&["get", "nokey"], None, full()), Some(1));
    assert_eq!(ask(&["get", "nokey"], None, broken()), Some(1));
    assert_eq!(ask(&["get", "key"], Some(full()), broken()), Some(74));
    assert_eq!(ask(&["status"], Some(full()), full()), Some(74));
    assert_eq!(node.stop(signal).code(), Some(0), "stopped as asked");
}

/// A closed terminal, unless this test runs under `nohup`: then nodes are meant to live on.
fn hangup() -> Signal {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    let ignored = u64::from_str_radix(mask.trim(), 16).unwrap() & 1 == 1;
    if ignored { Signal::TERM } else { Signal::HUP }
}

#[test]
fn a_node_outlives_its_log() {
    let _alone = alone();
    node("full", full(), Signal::TERM);
    node("broken", broken(), hangup());
}

#[test]
fn usage_is_wrong_whether_or_not_it_can_be_said() {
    let _alone = alone();
    for stderr in [full(), broken()] {
        assert_eq!(code(quiet(&["sttus"]).stderr(stderr)), Some(64));
    }
    for words in [&["store"][..], &["get", "k"], &["get", "k", "--clients", "nonsense"]] {
        assert_eq!(code(quiet(words).stderr(full())), Some(64));
    }
    assert_eq!(code(program(&["--help"]).stdout(full()).stderr(full())), Some(74));
}
