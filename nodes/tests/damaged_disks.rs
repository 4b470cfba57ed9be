//! Tests of a node's recovery at boot. A torn tail is truncated and logged. Corruption of durable
//! data is rejected with the file and offset. An empty data directory is refilled from the other
//! nodes, and one created by another node type is left untouched.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;

use crate::cluster::{ProcessCluster, run_program};
use crate::process::wait_for;

/// The segments of a node's log, oldest first.
fn log_segment_paths(cluster: &ProcessCluster, id: u64) -> Vec<PathBuf> {
    let dir = fs::read_dir(cluster.data_dir(id).join("wal")).unwrap();
    let mut paths: Vec<PathBuf> = dir.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Returns a segment's name as it appears in error messages.
fn segment_name(path: &std::path::Path) -> String {
    format!("wal/{}", path.file_name().unwrap().to_string_lossy())
}

/// Flips one bit at offset `at` of a stopped node's log segment, and asserts that the node refuses
/// to start.
fn assert_corruption_detected(cluster: &mut ProcessCluster, id: u64, path: &PathBuf, at: usize) {
    let good = fs::read(path).unwrap();
    let mut bad = good.clone();
    bad[at] ^= 0x10;
    fs::write(path, &bad).unwrap();
    let before = cluster.read_log(id).len();
    cluster.boot_node(id);
    let status = cluster.wait_for_exit(id);
    let output = cluster.read_log(id)[before..].to_string();
    assert_eq!(status.code(), Some(74), "{output}");
    let last_line = output.lines().last().unwrap_or("");
    assert!(last_line.contains(&format!("{} is damaged at byte ", segment_name(path))), "{output}");
    assert!(last_line.contains(&cluster.data_dir(id).display().to_string()), "{output}");
    println!("byte {at} of {}: {last_line}", segment_name(path));
    fs::write(path, &good).unwrap();
}

#[test]
fn torn_tail_is_truncated_and_corruption_is_rejected() {
    let settings = "snapshot_every = 300\nsnapshot_phase = \"equal\"\nkeep_entries = 50\n\
                    wal_segment = \"32KiB\"\n";
    let mut cluster = ProcessCluster::start("disks", 44, settings);
    let mut client = cluster.new_client(5);
    cluster.put_all(&mut client, 0..700);
    cluster.stop_all();

    // A power loss may leave garbage or a partial record after the last fsynced byte.
    let last = log_segment_paths(&cluster, 1).pop().unwrap();
    let mut bytes = fs::read(&last).unwrap();
    bytes.extend((0..100u8).map(|i| i.wrapping_mul(37)));
    fs::write(&last, bytes).unwrap();
    let last = log_segment_paths(&cluster, 2).pop().unwrap();
    let bytes = fs::read(&last).unwrap();
    fs::write(&last, &bytes[..bytes.len() - 7]).unwrap();
    (1..=3).for_each(|id| cluster.boot_node(id));
    cluster.wait_for_leader();
    cluster.assert_all_readable(5, 0..700);
    cluster.put_all(&mut client, 700..760);
    for id in 1..=2 {
        let log = cluster.read_log(id);
        let truncation = log.lines().find(|line| line.contains("torn bytes of wal/"));
        println!("{}", truncation.unwrap_or_else(|| panic!("n{id} did not log the truncation")));
    }

    // Corrupt durable data: in an older segment, and early in the last one.
    cluster.wait_for_convergence();
    assert_eq!(cluster.stop_node(3).code(), Some(0));
    let all = log_segment_paths(&cluster, 3);
    assert!(all.len() >= 2, "{all:?}");
    let first = all.first().unwrap().clone();
    let last = all.last().unwrap().clone();
    let len = |path: &PathBuf| fs::metadata(path).unwrap().len() as usize;
    let middle = len(&first) / 2;
    let early = len(&last) / 3;
    assert_corruption_detected(&mut cluster, 3, &first, middle);
    assert_corruption_detected(&mut cluster, 3, &last, early);
    cluster.put_all(&mut client, 760..800);
    cluster.boot_node(3);
    cluster.wait_for_convergence();

    // A wiped data directory is refilled from a snapshot and the log after it. This needs no new
    // writes, even under the same leader, which assumes that the node still has its entries.
    cluster.kill_node(3);
    fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    let before = cluster.read_log(3).len();
    cluster.boot_node(3);
    let status = cluster.wait_for_convergence();
    assert_eq!(status.keys, 800);
    let installed_line = wait_for("a snapshot in the log", || {
        let output = cluster.read_log(3)[before..].to_string();
        output.lines().find(|line| line.contains("installed")).map(str::to_string)
    });
    println!("{installed_line}");
    cluster.assert_all_readable(5, 0..800);
}

#[test]
fn data_directory_rejects_another_node_type_or_member_list() {
    let mut cluster = ProcessCluster::start("owners", 47, "");
    cluster.stop_all();
    let member = &cluster.members.all[0];
    let data = cluster.data_dir(1).display().to_string();
    let addrs = [&member.peer_addr.0, &member.client_addr.0];
    // Occupy the ports, so that a node that wrongly starts exits instead of hanging the test.
    let taken = addrs.map(|addr| TcpListener::bind(addr).unwrap());
    let assert_rejected = |node_type: &str, why: &str| {
        let address_flags = ["--peers", addrs[0], "--clients", addrs[1]];
        let output =
            run_program(&[&[node_type, "--me", "1", "--data", &data][..], &address_flags].concat());
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(74), "{stderr}");
        assert!(stderr.contains(why) && stderr.contains(&data), "{stderr}");
    };
    assert_rejected("broker", "this directory belongs to a store, but this node is a broker");
    assert_rejected("store", "created by n1 with a different list of members");
    drop(taken);
    (1..=3).for_each(|id| cluster.boot_node(id));
    cluster.wait_for_convergence();
}
