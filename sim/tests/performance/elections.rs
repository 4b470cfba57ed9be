//! An election that no crash caused is explained by what delayed the heartbeat.

use serde_json::Value;

use crate::program::run_scenario;
use crate::test_dir::TestDir;

/// The elections of a lightly loaded store, after one fault of 600 ms.
fn elections_after(name: &str, fault: &str) -> Vec<Value> {
    let scenario = format!(
        "title = 't'\nlike = 'leader_crash'\nduration = '2s'\nwithout = ['fault', 'check']\n\
         [[workload]]\nkind = 'kv_write'\nclients = 2\ncount = 150\nthink = '10ms..30ms'\n\
         [[fault]]\nwhen = '300ms'\nlasts = '600ms'\n{fault}\n"
    );
    let dir = TestDir::new(&format!("election_after_{name}"));
    let run = dir.write_file("s.toml", &scenario).run_json("run s.toml --why --format json");
    run[0]["why"]["lapses"].as_array().unwrap().clone()
}

/// Returns the largest share of the delay, which must be most of it.
fn main_cause<'a>(lapse: &'a Value, wait: &str) -> &'a Value {
    let share = &lapse["delay"]["shares"][0];
    assert_eq!(lapse["kind"], "leader_silent", "{lapse:#}");
    assert!(share["wait"] == wait && share["fraction"].as_f64().unwrap() > 0.5, "{lapse:#}");
    assert_eq!(share["places"][0]["host"], lapse["leader"], "{lapse:#}");
    share
}

#[test]
fn each_kind_of_fault_on_the_leader_is_told_apart() {
    for (wait, fault) in [
        ("paused", "kind = 'pause'"),
        ("thread_fault", "kind = 'thread_stall'\nthread = 'raft'"),
        ("network", "kind = 'link_slow'\nadds = '500ms'"),
        ("retransmission", "kind = 'network_partition'"),
    ] {
        main_cause(&elections_after(wait, &format!("on = 'leader'\n{fault}"))[0], wait);
    }
}

#[test]
fn crash_needs_no_explanation() {
    assert_eq!(elections_after("crash", "kind = 'crash'\non = 'leader'"), [] as [Value; 0]);
}

#[test]
fn snapshot_on_the_raft_thread_is_named() {
    let run = run_scenario("snapshot_starves_heartbeat --why");
    let lapses = run["why"]["lapses"].as_array().unwrap();
    assert_eq!(run["measures"]["needless_elections"], lapses.len() as f64);
    for lapse in lapses {
        let share = main_cause(lapse, "computing");
        assert_eq!(share["subject"], "snapshot_serialize");
        assert_eq!(share["queue"]["thread"], "raft");
    }
}

#[test]
fn stalled_fsync_is_named_for_a_lost_lease() {
    let run = run_scenario("fsync_stall_loses_lease --why");
    let lapse = &run["why"]["lapses"][0];
    assert_eq!(lapse["has_lost_lease"], true);
    assert_eq!(main_cause(lapse, "disk_fault")["subject"], "wal/*");
}

/// The election starts late in a long snapshot, and the leader's next message is its vote.
#[test]
fn snapshot_is_named_if_the_leader_never_sends_its_heartbeat() {
    let sets = "payload=2MB election_timeout=1200ms..2400ms request_timeout=8s";
    let run = run_scenario(&format!("store_timeouts --seed 1 --why --set {sets}"));
    let share = main_cause(&run["why"]["lapses"][0], "computing");
    assert_eq!(share["subject"], "snapshot_serialize");
}
