//! What a cut costs beyond its own length. The simulated links try again as Linux does, ever less
//! often, so nodes that leave it to them learn of a heal when half as much time again has passed.
//! The store's members do not, nor do brokers that follow, nor a grid's nodes; and members do not give
//! up connections on which only little happens, or slowly.

use std::fs;

use crate::program::{run, scratch, wavetank};

/// How long the cut of `long_cut.toml` lasts.
const CUT_MS: f64 = 60_000.0;
/// The upper election timeout there, and how long a dial may take.
const UPPER_MS: f64 = 300.0;
const DIAL_MS: f64 = 200.0;

/// How many milliseconds after the heal the write was acknowledged that had waited for it.
fn late(seed: u64, sets: &str) -> f64 {
    let told = run(&format!("sim/tests/long_cut.toml --seed {seed}{sets}"));
    assert_eq!(told["verdict"], "pass", "{told}");
    told["measures"]["write_max"].as_f64().expect("a write") - CUT_MS
}

#[test]
fn a_long_cut_is_over_when_it_heals() {
    for seed in 0..10 {
        let late = late(seed, "");
        assert!(late <= 2.0 * UPPER_MS + DIAL_MS, "seed {seed}: {late} ms");
    }
}

/// Attempts after 51 s and then after 102 s: Linux's 200 ms, doubled each time.
#[test]
fn left_to_the_kernel_it_lasts_much_longer() {
    let sets = " --set cluster.config.link_timeout=1h --set profile.link_give_up.value=16min";
    for seed in 0..3 {
        let late = late(seed, sets);
        assert!((35_000.0..45_000.0).contains(&late), "seed {seed}: {late} ms");
    }
}

/// A follower's request was confirmed before the cut, and the answer to it is lost. Left to its
/// leader's kernel, the write would wait for almost four seconds more.
#[test]
fn a_follower_notices_that_its_answer_was_swallowed() {
    const CUT_MS: f64 = 6_500.0;
    // The pause before a dial and the dial: each twice as long as a fetch waits for records.
    const DIALS_MS: f64 = 2.0 * 2.0 * 500.0;
    for seed in 0..4 {
        let told = run(&format!("sim/tests/cut_replica.toml --seed {seed}"));
        assert_eq!(told["verdict"], "pass", "{told}");
        let late = told["measures"]["write_max"].as_f64().expect("a write") - CUT_MS;
        assert!(late <= DIALS_MS, "seed {seed}: {late} ms");
    }
}

/// What was sent before the cut is given up after 15 s. Left to the kernel of who sent it, a load would
/// wait for some 40 s more.
#[test]
fn a_load_goes_on_when_a_node_of_a_grid_is_back() {
    let load = |sets: &str| {
        let told = run(&format!("sim/tests/cut_grid.toml --seed 1{sets}"));
        assert_eq!(told["verdict"], "pass", "{told}");
        told["measures"]["load_time"].as_f64().expect("a load")
    };
    let cut = load("");
    let calm = load(" --set fault.0.chance=0%");
    assert!(cut > CUT_MS && cut < CUT_MS + calm, "{cut} and {calm} ms");
}

/// Connections between members that were lost in a run of 40 s with this fault and these writes.
fn lost(name: &str, writes: &str, fault: &str) -> usize {
    let text = format!(
        "title = \"{name}\"\nprofile = \"ssd_lan\"\nduration = \"40s\"\nsettle = \"20s\"\n\
         [cluster]\nnode = \"store\"\nhosts = 4\n\
         [cluster.config]\nvoters = 3\nelection_timeout = \"150ms..300ms\"\nsnapshot_every = 50\n\
         keep_entries = 0\n\
         [[workload]]\nkind = \"kv_write\"\ncount = 1000000\nwithin = \"30s\"\n{writes}\n{fault}\n\
         [check]\nalways = [\"election_safety\", \"acked_durable\"]\neventually = [\"converged\"]\n"
    );
    let path = scratch(name).join(format!("{name}.toml"));
    fs::write(&path, text).expect("a scenario can be written");
    let path = path.display().to_string();
    let output = wavetank(&["run", &path, "--seed", "1", "--trace", "full"]);
    let page = String::from_utf8(output.stdout).expect("UTF-8");
    assert!(output.status.success(), "{}", &page[..page.len().min(4_000)]);
    page.lines().filter(|line| line.contains("lost its connection to")).count()
}

#[test]
fn quiet_slow_and_paused_members_keep_their_connections() {
    let few = "clients = 1\nvalue = \"100B\"\nthink = \"10s..15s\"";
    let many = "clients = 5\nvalue = \"50KB\"\nthink = \"20ms..50ms\"";
    let fault = |kind: &str| {
        format!("[[fault]]\non = \"follower\"\nwhen = \"2s\"\nlasts = \"30s\"\nkind = {kind}")
    };
    assert_eq!(lost("quiet", few, ""), 0);
    assert_eq!(
        lost("slow", many, &fault("\"link_slow\"\nadds = \"1s\"\nbandwidth = \"1MB/s\"")),
        0
    );
    // Its window fills, once; then its leader sends it little more than heartbeats.
    assert!(lost("paused", many, &fault("\"pause\"")) <= 1);
}
