//! Tests `compare` with real processes. How closely the real and simulated sides agree depends on
//! the machine, so only machine-independent properties are asserted: each change affects both
//! sides, leaders are killed on both, and nothing is left behind.

use rustix::process::Signal;

use crate::program::{run_json, scratch_dir};
use crate::studies::probe::{is_empty_dir, signal_and_wait, spawn_until_created};

#[test]
#[ignore = "slow tier: needs network namespaces"]
fn both_sides_get_the_same_kills_and_changes() {
    let dir = scratch_dir("compare");
    let line = format!("compare {} --runs 2 --kills 3 --steady 3s --rate 40/s", dir.display());
    let report = run_json(&format!("{line} --links namespaces")).remove(0);
    assert!(is_empty_dir(&dir));
    assert!(report["profile"].as_str().unwrap().contains("Measured on "));
    assert!(report["profile"].as_str().unwrap().contains("[disk_burst_length]"));
    for side in ["real", "simulated"] {
        let run = |at: usize, name: &str, run: usize| {
            report["compared"][at]["figures"][name][side][run].as_f64().unwrap()
        };
        // The lower bounds are one fsync, and a round trip to the leader plus one to a follower.
        assert!(run(1, "write_p50", 0) > 8.0 && run(2, "write_p50", 0) > 80.0, "{side}: {report}");
        // After at least one of the three kills, no election starts before the election timeout
        // minus one heartbeat.
        assert!(run(0, "elections", 1) >= 2.0 && run(0, "no_leader", 1) > 25.0, "{side}: {report}");
        assert!((10.0..500.0).contains(&run(0, "log_bytes", 1)), "{side}: {report}");
        // Clients keep to their request rate and never exceed it.
        let rate = report["compared"][0]["rate"][side].as_f64().unwrap();
        assert!((4.0..50.0).contains(&rate), "{side}: {report}");
    }
}

#[test]
fn sigterm_leaves_no_processes_or_files() {
    let dir = scratch_dir("compare-signal");
    let compare = spawn_until_created(
        &["compare", "--profile", "ssd_lan", "--links", "loopback", "--for", "etcd"],
        &dir,
        "n3/wal",
    );
    let running = || {
        let lines = std::fs::read_dir("/proc").unwrap().flatten();
        let lines = lines
            .filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
        lines.filter(|line| line.contains(&format!("real-member\0{}", dir.display()))).count()
    };
    assert_eq!(running(), 3);
    assert_eq!(signal_and_wait(compare, Signal::TERM), Some(130));
    assert_eq!(running(), 0);
    assert!(is_empty_dir(&dir));
}
