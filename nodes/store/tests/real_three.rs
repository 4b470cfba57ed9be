//! Tests of three real nodes on loopback in one process. They elect a leader, serve puts and gets,
//! survive the restart of one node from its disk, and converge. This is the same node code as in
//! simulation, on the backend with real sockets and files. Failures that cannot be reproduced here
//! are left to the simulator.

use std::time::Duration;

use bytes::Bytes;
use host::real::Machine;
use store::client::{Client, GetResult, Outcome};

use crate::nodes::{
    CLIENT_TIMEOUT, RunningNode, boot_node, config_with, loopback_members, temp_dir,
};

async fn put_with_retries(client: &mut Client, key: &str, op: u64, value: Vec<u8>) {
    for _ in 0..10 {
        match client.put(key.as_bytes(), op, value.clone().into(), CLIENT_TIMEOUT).await {
            Outcome::Ok { .. } => return,
            // No other client writes this key, so repeating the put is harmless.
            Outcome::Unknown => {}
            other => panic!("put {key}: {other:?}"),
        }
    }
    panic!("put {key}: the outcome was unknown on every attempt");
}

async fn assert_value(client: &mut Client, key: &str, op: u64, value: Vec<u8>) {
    match client.get(key.as_bytes(), CLIENT_TIMEOUT).await {
        GetResult::Value { op: got_op, value: got, .. } => {
            assert_eq!(got_op, op, "{key}");
            assert_eq!(got, Bytes::from(value), "{key}");
        }
        other => panic!("get {key}: {other:?}"),
    }
}

async fn wait_for_convergence(client: &mut Client) {
    let mut hashes = Vec::new();
    for _ in 0..400 {
        hashes.clear();
        for id in 1..=3 {
            let status = client.status(id, Duration::from_secs(2)).await;
            hashes.extend(status.map(|s| (s.index, s.hash, s.keys, s.leader)));
        }
        if hashes.len() == 3 && hashes.iter().all(|h| *h == hashes[0] && h.3 > 0) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("the nodes did not converge: {hashes:?}");
}

/// Writes, stops n2, keeps writing, restarts n2, and waits until all three nodes converge.
fn run_restart_scenario(name: &str, settings: &[(&str, &str)]) {
    let dir = temp_dir(name);
    let members = loopback_members(3);
    let config = config_with(settings);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client_machine = Machine::builder("client", dir.join("client")).start().unwrap();
    runtime.block_on(async {
        let mut nodes: Vec<Option<RunningNode>> =
            (1..=3).map(|id| Some(boot_node(&members, id, &dir, &config))).collect();
        let mut client = Client::new(client_machine.host(), members.clone(), 7);
        let value = |i: u64| vec![i as u8; 1000 + 300 * i as usize];
        for i in 0..60 {
            put_with_retries(&mut client, &format!("key{}", i % 20), i, value(i)).await;
        }
        nodes[1].take().unwrap().stop().await;
        let syncs =
            || [0, 2].map(|at: usize| nodes[at].as_ref().unwrap().host_machine.fsync_count());
        for i in 60..120 {
            let before = syncs();
            put_with_retries(&mut client, &format!("key{}", i % 20), i, value(i)).await;
            // The two remaining nodes are the quorum, so both must fsync before a write is
            // acknowledged.
            let after = syncs();
            assert!(after[0] > before[0] && after[1] > before[1], "{i}: {before:?}, {after:?}");
        }
        nodes[1] = Some(boot_node(&members, 2, &dir, &config));
        for i in 100..120 {
            assert_value(&mut client, &format!("key{}", i % 20), i, value(i)).await;
        }
        wait_for_convergence(&mut client).await;
        // Acknowledged writes survive a restart of all nodes.
        for node in &mut nodes {
            node.take().unwrap().stop().await;
        }
        let nodes: Vec<RunningNode> =
            (1..=3).map(|id| boot_node(&members, id, &dir, &config)).collect();
        for i in 100..120 {
            assert_value(&mut client, &format!("key{}", i % 20), i, value(i)).await;
        }
        put_with_retries(&mut client, "large", 999, vec![5; 1_900_000]).await;
        assert_value(&mut client, "large", 999, vec![5; 1_900_000]).await;
        wait_for_convergence(&mut client).await;
        for node in nodes {
            node.stop().await;
        }
    });
    client_machine.shutdown();
    let _ = std::fs::remove_dir_all(&dir);
}

#[test]
fn acknowledged_writes_survive_restarts() {
    run_restart_scenario("stream", &[]);
}

#[test]
fn restarted_node_catches_up_from_a_snapshot() {
    let settings = [("snapshot_every", "10"), ("keep_entries", "2"), ("wal_segment", "64KiB")];
    run_restart_scenario("snapshot", &settings);
}

#[test]
fn request_response_transport_works() {
    run_restart_scenario("request", &[("transport", "request"), ("snapshot_phase", "equal")]);
}
