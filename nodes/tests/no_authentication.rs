//! Tests that operators are warned that the nodes have no authentication.

use std::fs::File;
use std::net::TcpListener;

use crate::process::{ChildProcess, TestDir, lock_out_other_tests, program_command};

/// Starts a node on these hosts, and returns its warnings about authentication. The test holds the
/// ports, so the node fails to bind them and is never exposed.
fn startup_warnings(node: &str, peer_host: &str, client_host: &str) -> Vec<String> {
    let dir = TestDir::new("exposed");
    let held = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let peer = format!("{peer_host}:{}", held[0].local_addr().unwrap().port());
    let client = format!("{client_host}:{}", held[1].local_addr().unwrap().port());
    let data = dir.join("n1").display().to_string();
    let args = [node, "--me", "1", "--data", &data, "--peers", &peer, "--clients", &client];
    let stderr = File::create(dir.log_path("n1")).unwrap();
    let status = ChildProcess::start(program_command(&args).stderr(stderr)).wait_for_exit();
    assert_eq!(status.code(), Some(74));
    let log = dir.read_log("n1");
    log.lines().filter(|line| line.contains("no authentication")).map(String::from).collect()
}

#[test]
fn only_addresses_other_than_loopback_get_a_warning() {
    let _exclusive = lock_out_other_tests();
    assert_eq!(startup_warnings("broker", "127.0.0.1", "localhost"), [""; 0]);
    for (node, peer, client, expected) in [
        ("store", "127.0.0.1", "0.0.0.0", "client address 0.0.0.0:"),
        ("broker", "0.0.0.0", "127.0.0.1", "peer address 0.0.0.0:"),
    ] {
        let warnings = startup_warnings(node, peer, client);
        assert!(matches!(&warnings[..], [line] if line.contains(expected)), "{warnings:?}");
    }
}

#[test]
fn help_says_that_there_is_no_authentication() {
    let _exclusive = lock_out_other_tests();
    for args in [&["--help"][..], &["store", "--help"], &["broker", "--help"]] {
        let help = program_command(args).output().unwrap().stdout;
        assert!(String::from_utf8_lossy(&help).contains("no authentication"), "{args:?}");
    }
}
