//! Tests how long recovery takes after a partition heals. Simulated links retransmit with
//! exponential backoff, as Linux does, so a node that relies on TCP notices the heal only after
//! about half the partition's length again. Store members, follower brokers and grid nodes must
//! notice sooner. Store members must also keep connections that are merely idle or slow.

use std::fs;

use crate::program::{run_scenario, run_wavetank, scratch_dir};

/// The duration of the partition in `long_cut.toml`.
const PARTITION_MS: f64 = 60_000.0;
/// The maximum election timeout in `long_cut.toml`, and (below) the connect timeout.
const MAX_ELECTION_TIMEOUT_MS: f64 = 300.0;
const CONNECT_TIMEOUT_MS: f64 = 200.0;

/// Returns the milliseconds from the heal until the blocked write is acknowledged.
fn recovery_delay_ms(seed: u64, sets: &str) -> f64 {
    let outcome = run_scenario(&format!("sim/tests/scenarios/long_cut.toml --seed {seed}{sets}"));
    assert_eq!(outcome["verdict"], "pass", "{outcome}");
    outcome["measures"]["write_max"].as_f64().expect("a write") - PARTITION_MS
}

#[test]
fn store_recovers_promptly_after_a_long_partition() {
    for seed in 0..10 {
        let delay_ms = recovery_delay_ms(seed, "");
        assert!(
            delay_ms <= 2.0 * MAX_ELECTION_TIMEOUT_MS + CONNECT_TIMEOUT_MS,
            "seed {seed}: {delay_ms} ms"
        );
    }
}

/// Linux starts at 200 ms and doubles the interval, so it retransmits after 51 s and then after 102
/// s.
#[test]
fn recovery_by_tcp_retransmission_takes_much_longer() {
    let sets = " --set cluster.config.link_timeout=1h --set profile.link_give_up.value=16min";
    for seed in 0..3 {
        let delay_ms = recovery_delay_ms(seed, sets);
        assert!((35_000.0..45_000.0).contains(&delay_ms), "seed {seed}: {delay_ms} ms");
    }
}

/// TCP acknowledged a follower's request before the partition, but the response is lost. If the
/// follower waited for the leader's kernel to retransmit, the write would take almost four seconds
/// longer.
#[test]
fn follower_detects_a_lost_fetch_response() {
    const PARTITION_MS: f64 = 6_500.0;
    // The reconnect backoff plus the connect timeout, each twice the maximum wait of a fetch.
    const MAX_RECOVERY_DELAY_MS: f64 = 2.0 * 2.0 * 500.0;
    for seed in 0..4 {
        let outcome = run_scenario(&format!("sim/tests/scenarios/cut_replica.toml --seed {seed}"));
        assert_eq!(outcome["verdict"], "pass", "{outcome}");
        let delay_ms = outcome["measures"]["write_max"].as_f64().expect("a write") - PARTITION_MS;
        assert!(delay_ms <= MAX_RECOVERY_DELAY_MS, "seed {seed}: {delay_ms} ms");
    }
}

/// A node gives up after 15 s on data that it sent before the partition. If it waited for its
/// kernel to retransmit, loading would take about 40 s longer.
#[test]
fn grid_workload_resumes_when_a_node_is_reachable_again() {
    let load_time = |sets: &str| {
        let outcome = run_scenario(&format!("sim/tests/scenarios/cut_grid.toml --seed 1{sets}"));
        assert_eq!(outcome["verdict"], "pass", "{outcome}");
        outcome["measures"]["load_time"].as_f64().expect("the `load_time` metric")
    };
    let partitioned = load_time("");
    let fault_free = load_time(" --set fault.0.chance=0%");
    assert!(
        partitioned > PARTITION_MS && partitioned < PARTITION_MS + fault_free,
        "{partitioned} and {fault_free} ms"
    );
}

/// Returns the number of connections between members that are lost in a 40 s run with `writes` and
/// `fault`.
fn count_lost_connections(name: &str, writes: &str, fault: &str) -> usize {
    let text = format!(
        "title = \"{name}\"\nprofile = \"ssd_lan\"\nduration = \"40s\"\nsettle = \"20s\"\n\
         [cluster]\nnode = \"store\"\nhosts = 4\n\
         [cluster.config]\nvoters = 3\nelection_timeout = \"150ms..300ms\"\nsnapshot_every = 50\n\
         keep_entries = 0\n\
         [[workload]]\nkind = \"kv_write\"\ncount = 1000000\nwithin = \"30s\"\n{writes}\n{fault}\n\
         [check]\nalways = [\"election_safety\", \"acked_durable\"]\neventually = [\"converged\"]\n"
    );
    let path = scratch_dir(name).join(format!("{name}.toml"));
    fs::write(&path, text).expect("a scenario can be written");
    let path = path.display().to_string();
    let output = run_wavetank(&["run", &path, "--seed", "1", "--trace", "full"]);
    let stdout = String::from_utf8(output.stdout).expect("UTF-8");
    assert!(output.status.success(), "{}", &stdout[..stdout.len().min(4_000)]);
    stdout.lines().filter(|line| line.contains("lost its connection to")).count()
}

#[test]
#[ignore = "slow tier"]
fn quiet_slow_and_paused_members_keep_their_connections() {
    let few = "clients = 1\nvalue = \"100B\"\nthink = \"10s..15s\"";
    let many = "clients = 5\nvalue = \"50KB\"\nthink = \"20ms..50ms\"";
    let fault = |kind: &str| {
        format!("[[fault]]\non = \"follower\"\nwhen = \"2s\"\nlasts = \"30s\"\nkind = {kind}")
    };
    assert_eq!(count_lost_connections("quiet", few, ""), 0);
    assert_eq!(
        count_lost_connections(
            "slow",
            many,
            &fault("\"link_slow\"\nadds = \"1s\"\nbandwidth = \"1MB/s\"")
        ),
        0
    );
    // The paused member's window fills once. After that, the leader sends it little more than
    // heartbeats.
    assert!(count_lost_connections("paused", many, &fault("\"pause\"")) <= 1);
}
