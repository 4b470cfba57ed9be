//! Membership changes among five real processes, three of which start as voters. Under load, two
//! are added and two are removed, including the leader, and no acknowledged write is lost. The
//! cluster keeps working after the removed nodes are killed.
//!
//! Run with `cargo real-test`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use store::client::{Client, Outcome};

use crate::cluster::{ProcessCluster, run_program, test_value};
use crate::process::{WAIT_TIMEOUT, wait_for};

/// Writes distinct keys until `stop` is set, and asserts that every put is acknowledged. Returns
/// the client id and the number of puts.
async fn write_until_stopped(mut client: Client, stop: Arc<AtomicBool>) -> (u64, u64) {
    let id = client.id();
    let mut op = 0;
    while !stop.load(Ordering::Relaxed) {
        let key = format!("{id}/{op:08}");
        let put = client.put(key.as_bytes(), op, test_value(id, op), WAIT_TIMEOUT).await;
        assert!(matches!(put, Outcome::Ok { .. }), "{key}: {put:?}");
        op += 1;
    }
    (id, op)
}

/// Runs a `members` subcommand, asserts that it succeeds, and returns its stdout.
fn run_members_command(cluster: &ProcessCluster, args: &[&str]) -> String {
    let config = cluster.config_path();
    let argv = [&["members"], args, &["--config", &config, "--within", "30s"]].concat();
    let output = run_program(&argv);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(0), "{args:?}: {stdout}{stderr}");
    stdout
}

#[test]
fn members_are_added_and_removed_under_load() {
    let settings = "voters = 3\nsnapshot_every = 100\nkeep_entries = 20\nwal_segment = \"64KiB\"\n";
    let mut cluster = ProcessCluster::start_with_size(5, "members", 50, settings);
    assert_eq!(run_members_command(&cluster, &["show"]), "voters      n1 n2 n3\n");
    let stop = Arc::new(AtomicBool::new(false));
    let clients: Vec<_> = (1..=3)
        .map(|id| cluster.runtime.spawn(write_until_stopped(cluster.new_client(id), stop.clone())))
        .collect();
    let index = |cluster: &ProcessCluster| {
        cluster.statuses().iter().flatten().map(|s| s.index).max().unwrap_or_default()
    };
    // Write enough that a new member needs a snapshot.
    wait_for("writes", || (index(&cluster) > 300).then_some(()));
    assert!(run_members_command(&cluster, &["add", "4", "--learner"]).starts_with("done"));
    assert_eq!(run_members_command(&cluster, &["show"]), "voters      n1 n2 n3\nlearners    n4\n");
    run_members_command(&cluster, &["add", "4", "5"]);
    assert_eq!(run_members_command(&cluster, &["show"]), "voters      n1 n2 n3 n4 n5\n");
    let leader = cluster.wait_for_leader();
    let other = leader % 5 + 1;
    run_members_command(&cluster, &["remove", &leader.to_string(), &other.to_string()]);
    let remaining: Vec<u64> = (1..=5).filter(|id| ![leader, other].contains(id)).collect();
    let named: Vec<String> = remaining.iter().map(|id| format!("n{id}")).collect();
    assert_eq!(
        run_members_command(&cluster, &["show"]),
        format!("voters      {}\n", named.join(" "))
    );
    cluster.kill_node(leader);
    cluster.kill_node(other);
    let before = index(&cluster);
    wait_for("writes without the removed members", || {
        (index(&cluster) > before + 100).then_some(())
    });
    stop.store(true, Ordering::Relaxed);
    let all: Vec<_> = clients.into_iter().map(|c| cluster.runtime.block_on(c).unwrap()).collect();
    // One remaining member may fail, since two of three are a majority.
    cluster.kill_node(remaining[0]);
    for (id, ops) in &all {
        assert!(*ops > 0);
        cluster.assert_all_readable(*id, 0..*ops);
    }
    println!("{} puts acknowledged, none lost", all.iter().map(|(_, ops)| ops).sum::<u64>());
    cluster.stop_all();
}
