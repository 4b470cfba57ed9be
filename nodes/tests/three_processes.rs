//! Tests of three real processes on loopback, for behaviour that neither the simulator nor three
//! nodes in one process can show. They cover the client commands, fsyncs before acknowledgement,
//! and that no acknowledged write is lost when the leader gets `kill -9` under load.
//!
//! Run with `cargo real-test`, or with `WAVETANK_KILLS=20 cargo real-test -- --nocapture` for a
//! longer run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use store::client::{Client, Outcome, RangeResult};

use crate::cluster::{ProcessCluster, run_program, test_value};
use crate::process::{WAIT_TIMEOUT, wait_for};

/// Returns the number after each occurrence of `before` in a node's log, in order.
fn numbers_after(log: &str, before: &str) -> Vec<u64> {
    let number = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    log.split(before).skip(1).filter_map(number).collect()
}

/// Returns the number of fsyncs in a node's last boot, from when it started serving until its
/// graceful shutdown.
fn count_syncs_in_last_boot(cluster: &ProcessCluster, id: u64) -> u64 {
    let log = cluster.read_log(id);
    let at = |text: &str| {
        let line = log.lines().rfind(|line| line.contains(text));
        let line = line.unwrap_or_else(|| panic!("n{id} never logged `{text}`"));
        numbers_after(line, "syncs=").pop().unwrap()
    };
    at("stopped: received SIGTERM") - at("serves:")
}

fn utf8_lossy(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

/// Runs a client command against the cluster. Returns its exit code, stdout and stderr.
fn run_client_command(cluster: &ProcessCluster, args: &[&str]) -> (Option<i32>, String, String) {
    let config = cluster.config_path();
    let output = run_program(&[args, &["--config", &config]].concat());
    (output.status.code(), utf8_lossy(&output.stdout), utf8_lossy(&output.stderr))
}

#[test]
fn client_commands_print_results_and_exit_codes() {
    let mut cluster = ProcessCluster::start("commands", 41, "");
    let leader = cluster.wait_for_leader() % 3 + 1;
    let done = |args: &[&str]| {
        let (code, out, err) = run_client_command(&cluster, args);
        assert_eq!(code, Some(0), "{args:?}: {out}{err}");
        out
    };
    let not_done = |args: &[&str]| {
        let (code, out, err) = run_client_command(&cluster, args);
        assert_eq!((code, &*out), (Some(1), ""), "{args:?}: {err}");
        err
    };
    assert_eq!(done(&["transfer", &leader.to_string()]), "done\n");
    assert_eq!(cluster.wait_for_leader(), leader);
    assert!(done(&["put", "greeting", "hello"]).starts_with("done, version "));
    assert_eq!(done(&["get", "greeting"]), "hello");
    assert!(done(&["get", "greeting", "--format", "json"]).contains("\"value\":\"hello\""));
    assert!(not_done(&["get", "nothing"]).contains("no such key"));
    assert!(not_done(&["cas", "greeting", "0", "again"]).contains("not at the expected version"));
    done(&["cas", "other", "0", "new"]);
    assert_eq!(done(&["range"]).lines().count(), 2);
    done(&["delete", "other"]);
    assert_eq!(done(&["range", "g", "h"]).lines().count(), 1);
    let raw = cluster.dir.join("raw");
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    std::fs::write(&raw, &bytes).unwrap();
    done(&["put", "bytes", "--value-file", &raw.display().to_string()]);
    assert_eq!(run_program(&["get", "bytes", "--config", &cluster.config_path()]).stdout, bytes);
    // One follower's address is enough, because the client gets the leader's address from it.
    let follower = cluster.members.all[(leader % 3) as usize].clone();
    let via_follower = |args: &[&str]| {
        let output = run_program(&[args, &["--clients", &follower.client_addr.0]].concat());
        assert_eq!(output.status.code(), Some(0), "{args:?}: {}", utf8_lossy(&output.stderr));
        utf8_lossy(&output.stdout)
    };
    via_follower(&["put", "greeting", "good day"]);
    assert_eq!(via_follower(&["get", "greeting"]), "good day");
    let mut follower_client = cluster.new_client(follower.id - 1 + 3 * 100);
    cluster.put_all(&mut follower_client, 0..20);
    cluster.assert_all_readable(follower_client.id(), 0..20);
    cluster.kill_node(follower.id);
    let (code, table, _) = run_client_command(&cluster, &["status", "--within", "2s"]);
    assert_eq!(code, Some(0));
    let rows: Vec<&str> = table.lines().collect();
    assert!(rows.len() == 4 && rows[follower.id as usize].contains("no answer"), "{table}");
    assert!(rows[leader as usize].contains("leads"), "{table}");
    println!("{table}");
    // Without a quorum, no command may be reported as done, and one in flight stays unknown.
    cluster.kill_node(if follower.id % 3 + 1 == leader {
        leader % 3 + 1
    } else {
        follower.id % 3 + 1
    });
    let (code, out, err) = run_client_command(&cluster, &["put", "late", "x", "--within", "1s"]);
    assert!(matches!(code, Some(1 | 6)), "{code:?} {out}{err}");
    let (code, ..) = run_client_command(&cluster, &["get", "greeting", "--within", "1s"]);
    assert_eq!(code, Some(6));
}

/// Boots two nodes, performs `writes` sequential puts, and stops the nodes. Returns each node's
/// number of fsyncs.
fn count_syncs_of_pair(
    cluster: &mut ProcessCluster,
    two: [u64; 2],
    client: u64,
    writes: u64,
) -> [u64; 2] {
    two.iter().for_each(|id| cluster.boot_node(*id));
    cluster.wait_for_leader();
    cluster.put_all(&mut cluster.new_client(client), 0..writes);
    cluster.stop_all();
    two.map(|id| count_syncs_in_last_boot(cluster, id))
}

/// With two of three nodes running, the quorum needs both. A client that waits for each response
/// prevents group commit. So each node must fsync once per write, in addition to the fsyncs of an
/// idle boot.
#[test]
fn every_acknowledged_write_is_fsynced_by_its_whole_quorum() {
    const WRITES_PER_PAIR: u64 = 200;
    const NODE_PAIRS: [[u64; 2]; 3] = [[1, 2], [2, 3], [3, 1]];
    let mut cluster = ProcessCluster::start("syncs", 42, "");
    cluster.stop_all();
    // An extra election adds fsyncs, so take the lower of each node's two boots as its baseline.
    let mut idle = [u64::MAX; 4];
    for pair in NODE_PAIRS {
        for (id, syncs) in pair.into_iter().zip(count_syncs_of_pair(&mut cluster, pair, 0, 0)) {
            idle[id as usize] = idle[id as usize].min(syncs);
        }
    }
    let mut too_few = Vec::new();
    for (pair, client) in NODE_PAIRS.into_iter().zip(5..) {
        for (id, syncs) in
            pair.into_iter().zip(count_syncs_of_pair(&mut cluster, pair, client, WRITES_PER_PAIR))
        {
            let idle = idle[id as usize];
            let line = format!(
                "n{id} of {pair:?}: {syncs} fsyncs with {WRITES_PER_PAIR} writes, {idle} with none"
            );
            println!("{line}");
            too_few.extend((syncs < idle + WRITES_PER_PAIR).then_some(line));
        }
    }
    assert!(too_few.is_empty(), "fewer than one fsync per acknowledged write: {too_few:?}");
}

/// State shared by the writing clients: the acknowledgement count, the longest gap between
/// acknowledgements, and a stop flag.
#[derive(Default)]
struct SharedWriterState {
    ack_count: AtomicU64,
    last_ack_and_max_gap: Mutex<Option<(Instant, Duration)>>,
    should_stop: AtomicBool,
}

impl SharedWriterState {
    fn record_ack(&self) {
        self.ack_count.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let mut outage = self.last_ack_and_max_gap.lock().unwrap();
        let (last, longest) = outage.unwrap_or((now, Duration::ZERO));
        *outage = Some((now, longest.max(now - last)));
    }

    fn ack_count(&self) -> u64 {
        self.ack_count.load(Ordering::Relaxed)
    }
}

/// Writes distinct keys, each once, until the stop flag is set. Half of the clients use a short
/// timeout.
async fn write_until_stopped(
    mut client: Client,
    stats: Arc<SharedWriterState>,
) -> (u64, Vec<Outcome>) {
    let id = client.id();
    let within = if id.is_multiple_of(2) { WAIT_TIMEOUT } else { Duration::from_millis(300) };
    let mut outcomes = Vec::new();
    while !stats.should_stop.load(Ordering::Relaxed) {
        let op = outcomes.len() as u64;
        let key = format!("{id}/{op:08}");
        let outcome = client.put(key.as_bytes(), op, test_value(id, op), within).await;
        if matches!(outcome, Outcome::Ok { .. }) {
            stats.record_ack();
        }
        outcomes.push(outcome);
    }
    (id, outcomes)
}

/// Reads all keys and values in the store.
fn read_all_keys(cluster: &ProcessCluster) -> BTreeMap<String, Bytes> {
    let mut client = cluster.new_client(1);
    let mut all = BTreeMap::new();
    let mut from = Vec::new();
    loop {
        let page = cluster.runtime.block_on(client.range(&from, b"", 10_000, WAIT_TIMEOUT));
        let RangeResult::Items { items, more } = page else { panic!("{page:?}") };
        for item in items {
            from = [&item.key[..], &[0]].concat();
            all.insert(String::from_utf8(item.key.to_vec()).unwrap(), item.value);
        }
        if !more {
            return all;
        }
    }
}

/// Returns the leader, once the nodes' statuses and logs agree on it.
fn wait_for_agreed_leader(cluster: &ProcessCluster) -> u64 {
    wait_for("a stable leader", || {
        let leader = cluster.wait_for_leader();
        cluster.is_leader_in_logs(leader).then_some(leader)
    })
}

#[test]
fn no_acknowledged_write_is_lost_when_leaders_are_killed() {
    let kills = std::env::var("WAVETANK_KILLS").ok().and_then(|n| n.parse().ok()).unwrap_or(3u64);
    let mut cluster =
        ProcessCluster::start("kills", 43, "snapshot_every = 1000\nwal_segment = \"1MiB\"\n");
    let stats = Arc::new(SharedWriterState::default());
    let clients: Vec<_> = (1..=4)
        .map(|id| cluster.runtime.spawn(write_until_stopped(cluster.new_client(id), stats.clone())))
        .collect();
    let mut leader_kills = 0;
    for _ in 0..kills {
        let before = stats.ack_count();
        wait_for("writes before a kill", || (stats.ack_count() >= before + 100).then_some(()));
        let leader = wait_for_agreed_leader(&cluster);
        cluster.kill_node(leader);
        // Check that the killed node was still the leader. It can log nothing more, and an election
        // takes longer than this check, so a higher term in the logs must be from before the kill.
        leader_kills += u64::from(cluster.is_leader_in_logs(leader));
        let after = stats.ack_count();
        // Writes that were in flight at the kill may still be acknowledged, so wait for many more.
        wait_for("writes after a kill", || (stats.ack_count() >= after + 100).then_some(()));
        cluster.boot_node(leader);
        wait_for("the killed node to rejoin", || {
            cluster.statuses()[leader as usize - 1].filter(|s| s.leader > 0)
        });
    }
    stats.should_stop.store(true, Ordering::Relaxed);
    let results: Vec<_> =
        clients.into_iter().map(|c| cluster.runtime.block_on(c).unwrap()).collect();
    let status = cluster.wait_for_convergence();
    let found = read_all_keys(&cluster);
    assert_eq!(status.keys, found.len() as u64);
    let mut unknown = 0;
    let mut unknown_done = 0;
    let mut failed = 0;
    let mut wrong = Vec::new();
    for (id, outcomes) in &results {
        for (op, outcome) in (0..).zip(outcomes) {
            let key = format!("{id}/{op:08}");
            let right = found.get(&key).map(|found| *found == test_value(*id, op));
            match (outcome, right) {
                (Outcome::Ok { .. }, Some(true)) => {}
                (Outcome::Unknown, None) => unknown += 1,
                (Outcome::Unknown, Some(true)) => {
                    (unknown, unknown_done) = (unknown + 1, unknown_done + 1)
                }
                (Outcome::Fail(_), None) => failed += 1,
                // An acknowledged write was lost, a failed write was applied, or the value is
                // wrong.
                _ => wrong.push(format!(
                    "{key}: outcome {outcome:?}, stored value is correct: {right:?}"
                )),
            }
        }
    }
    let longest = stats.last_ack_and_max_gap.lock().unwrap().map_or(Duration::ZERO, |o| o.1);
    println!(
        "kills {kills}, of which {leader_kills} of the leader, acknowledged {}, unknown {unknown} (of \
         which done {unknown_done}), failed {failed}, lost {}, longest outage {} ms",
        stats.ack_count(),
        wrong.len(),
        longest.as_millis()
    );
    assert_eq!(leader_kills, kills, "every killed node was the leader");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
