//! Tests TCP between simulated hosts, against the real kernel where it can show the same thing.

use std::fs;
use std::process::Command;

use crate::program::{SYSTEM_PATH, project_root, run_wavetank, scratch_dir};
use crate::programs::syscalls::{client_output, require_tool};

/// Runs a command as root of new namespaces, whose processes all end with it.
const IN_NAMESPACES: [&str; 7] =
    ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--mount-proc"];

const SERVER_THAT_NEVER_READS: &str = r#"-c "
import socket
listener = socket.create_server(('', 7000))
peers = []
while True:
    peers.append(listener.accept()[0])
""#;

/// Writes a scenario with one server and one client, which are Python programs. Returns its path.
fn write_scenario(name: &str, server: &str, client: &str, fault: &str) -> String {
    let path = scratch_dir(name).join("scenario.toml");
    let text = format!(
        "title = 'test'\nprofile = 'ssd_lan'\nduration = '60s'\n\
         [cluster]\nhosts = 1\nprogram = '''python3 {server}'''\n\
         [[workload]]\nkind = 'program'\nrun = '''python3 {client}'''\ncount = 1\n\
         [check]\nalways = ['command_succeeds']\n{fault}"
    );
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[test]
#[ignore = "slow tier: needs network namespaces"]
fn tcp_between_hosts_matches_the_real_kernel() {
    let make_link = ["ip", "link", "add", "type", "veth"];
    require_tool(&["python3", "--version"]);
    require_tool(&[&IN_NAMESPACES[..], &make_link].concat());
    let directory = project_root().join("sim/examples/conform");
    let real = Command::new(IN_NAMESPACES[0])
        .args(&IN_NAMESPACES[1..])
        .arg(directory.join("two_hosts.sh"))
        .env("PATH", SYSTEM_PATH)
        .output()
        .unwrap();
    assert!(real.status.success(), "{real:?}");
    let real: Vec<&str> = str::from_utf8(&real.stdout).unwrap().lines().collect();
    assert_eq!(real.len(), 30, "{real:?}");

    let script = directory.join("tcp.py").display().to_string();
    let outage = "[[fault]]\nkind = 'link_flaps'\nperiod = '1min'\non = 'n1'\nothers = 'clients'\n\
                  when = { event = 'renamed' }\nlasts = '5s'\n";
    let server = format!("{script} serve sh -c 'touch old; mv old new'");
    let path = write_scenario("tcp", &server, &format!("{script} ask n1"), outage);
    for seed in ["1", "2", "3"] {
        assert_eq!(client_output(&path, seed), real, "seed {seed}");
    }
}

/// Sends 60,000 bytes in one write, and then 100 bytes in another.
const WRITER: &str = r#"-c "
import socket
listener = socket.create_server(('', 7000))
while True:
    peer = listener.accept()[0]
    for size in [60000, 100]:
        peer.recv(1)
        peer.sendall(bytes(size))
""#;

/// Prints the size of each read.
const READER: &str = r#"-c "
import socket
peer = socket.create_connection(('n1', 7000))
for size in [60000, 100]:
    peer.send(b'.')
    while size:
        length = len(peer.recv(size))
        size -= length
        print(length)
""#;

/// Returns the offsets in the stream at which the reads end.
fn read_boundaries(path: &str, seed: u64) -> Vec<usize> {
    let mut offset = 0;
    let advance = |line: String| {
        offset += line.parse::<usize>().unwrap();
        offset
    };
    client_output(path, &seed.to_string()).into_iter().map(advance).collect()
}

#[test]
#[ignore = "slow tier"]
fn writes_are_split_only_at_segment_boundaries_unless_a_fault_is_active() {
    require_tool(&["python3", "--version"]);
    let is_natural =
        |offset: &usize| offset.is_multiple_of(1448) || [60_000, 60_100].contains(offset);
    let calm = write_scenario("segments", WRITER, READER, "");
    let fault = "[[fault]]\nkind = 'segments_split'\non = 'n1'\nothers = 'clients'\nshare = '90%'\n\
                 when = '0s'\nlasts = '60s'\n";
    let faulty = write_scenario("segments_split", WRITER, READER, fault);
    let mut splits_of_the_small_write = 0;
    for seed in 0..3 {
        let boundaries = read_boundaries(&calm, seed);
        assert!(boundaries.len() > 2 && boundaries.iter().all(is_natural), "{boundaries:?}");
        let boundaries = read_boundaries(&faulty, seed);
        assert_eq!(boundaries.last(), Some(&60_100));
        splits_of_the_small_write +=
            boundaries.iter().filter(|at| (60_001..60_100).contains(*at)).count();
    }
    assert!(splits_of_the_small_write > 0);
    assert!(run_wavetank(&["verify", &faulty, "--seeds", "0..2"]).status.success());
}

/// The writes are frequent, so that they would take the fast path.
#[test]
#[ignore = "slow tier"]
fn write_can_find_a_reset_that_poll_did_not_report() {
    require_tool(&["python3", "--version"]);
    let client = r#"-c "
import socket, time
for _ in range(20):
    peer = socket.create_connection(('n1', 7000))
    try:
        for _ in range(300):
            assert peer.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0
            peer.send(b'.')
            time.sleep(0.0001)
        print('sent')
    except ConnectionResetError:
        print('reset')
""#;
    for (writes, expected) in [("0%", "sent"), ("5%", "reset")] {
        let fault = format!(
            "[[fault]]\nkind = 'connection_reset'\non = 'n1'\nothers = 'clients'\nshare = '0%'\n\
             writes = '{writes}'\nwhen = '0s'\nlasts = '60s'\n"
        );
        let path = write_scenario("reset_at_write", SERVER_THAT_NEVER_READS, client, &fault);
        assert_eq!(client_output(&path, "1"), [expected; 20]);
        assert!(run_wavetank(&["verify", &path, "--seeds", "1..2"]).status.success());
    }
}

/// Linux took 1.3 s for this program: 1 s from the first probe, which follows 200 ms of silence.
#[test]
fn user_timeout_at_a_zero_window_counts_from_the_first_probe() {
    require_tool(&["python3", "--version"]);
    let client = r#"-c "
import socket, time
peer = socket.create_connection(('n1', 7000))
peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
began = time.monotonic()
try:
    peer.sendall(bytes(32 << 20))
except TimeoutError:
    print(time.monotonic() - began)
""#;
    let path = write_scenario("zero_window", SERVER_THAT_NEVER_READS, client, "");
    let seconds: f64 = client_output(&path, "1")[0].parse().unwrap();
    assert!((1.2..=1.3).contains(&seconds), "{seconds}");
}

/// The window is full, opens, and is full again 0.9 s later. The first stall must not shorten the
/// timeout of the second.
#[test]
fn user_timeout_restarts_when_the_window_closes_again() {
    require_tool(&["python3", "--version"]);
    let server = r#"-c "
import socket, time
listener = socket.create_server(('', 7000))
peers = []
while True:
    peers.append(listener.accept()[0])
    time.sleep(0.1)
    peers[-1].recv(8 << 20, socket.MSG_WAITALL)
""#;
    let client = r#"-c "
import socket, time
peer = socket.create_connection(('n1', 7000))
peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
peer.sendall(bytes(8 << 20))
time.sleep(0.2)
peer.sendall(b'unread')
time.sleep(0.7)
began = time.monotonic()
try:
    peer.sendall(bytes(32 << 20))
except TimeoutError:
    print(time.monotonic() - began)
""#;
    let path = write_scenario("second_zero_window", server, client, "");
    let seconds: f64 = client_output(&path, "1")[0].parse().unwrap();
    assert!((1.2..=1.3).contains(&seconds), "{seconds}");
}

/// The socket has no keepalive and no timeout, so only a window probe can draw the reset.
#[test]
fn writer_at_a_closed_window_is_reset_by_a_peer_that_lost_power() {
    require_tool(&["python3", "--version"]);
    let server = r#"-c "
import socket, time
peer = socket.create_server(('', 7000)).accept()
time.sleep(999)""#;
    let client = r#"-c "
import os, socket
peer = socket.create_connection(('n1', 7000))
try:
    peer.sendall(bytes(6000000 if os.environ['WAVETANK_PHASE'] == 'load' else 1))
except ConnectionError:
    print('reset')""#;
    let power_loss = "[[fault]]\nkind = 'power_loss'\non = 'n1'\nwhen = '1s'\nlasts = '100ms'\n";
    // The first probes reach the rebooted host, but its resets are dropped.
    let lost_resets = "[[fault]]\nkind = 'link_flaps'\nperiod = '1min'\non = 'n1'\n\
                       others = 'clients'\ndirection = 'out'\nwhen = '900ms'\nlasts = '3s'\n";
    for faults in [power_loss.to_string(), format!("{power_loss}{lost_resets}")] {
        let path = write_scenario("closed_window", server, client, &faults);
        assert_eq!(client_output(&path, "1"), ["reset"], "{faults}");
    }
}
