//! `compare` with real processes. How close the two sides come depends on the machine and is not asserted:
//! only what no machine can change. A change that is made is felt on both sides, leaders are killed on both,
//! and nothing stays behind.

use rustix::process::Signal;

use crate::probe::{at_work, ended_by, is_empty};
use crate::program::{json, scratch};

#[test]
fn both_sides_meet_the_same_kills_and_changes() {
    let dir = scratch("compare");
    // Without this, `compare` falls back to loopback where it cannot create network namespaces.
    let links = std::env::var_os("CI_REQUIRE_TOOLS").map_or("", |_| "--links namespaces");
    let line = format!("compare {} --runs 2 --kills 3 --steady 3s --rate 40/s", dir.display());
    let all = json(&format!("{line} {links}")).remove(0);
    assert!(is_empty(&dir));
    assert!(all["profile"].as_str().unwrap().contains("Measured on "));
    for side in ["real", "simulated"] {
        let run = |at: usize, name: &str, run: usize| {
            all["compared"][at]["figures"][name][side][run].as_f64().unwrap()
        };
        // One sync; there and back to the leader, and to a follower.
        assert!(run(1, "write_p50", 0) > 8.0 && run(2, "write_p50", 0) > 80.0, "{side}: {all}");
        // Nobody stands before a time-out less a heartbeat, after one of three kills at least.
        assert!(run(0, "elections", 1) >= 2.0 && run(0, "no_leader", 1) > 25.0, "{side}: {all}");
        assert!((10.0..500.0).contains(&run(0, "log_bytes", 1)), "{side}: {all}");
        // Clients keep their pace, and are never ahead of it.
        let rate = all["compared"][0]["rate"][side].as_f64().unwrap();
        assert!((4.0..50.0).contains(&rate), "{side}: {all}");
    }
}

#[test]
fn a_signal_leaves_no_member_and_no_file() {
    let dir = scratch("compare-signal");
    let compare = at_work(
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
    assert_eq!(ended_by(compare, Signal::TERM), Some(130));
    assert_eq!(running(), 0);
    assert!(is_empty(&dir));
}
