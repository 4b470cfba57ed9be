//! The faults that a test gets unless it chooses its own. New faults go last, because `--set` and the
//! random streams refer to a fault by its position.

use std::ops::Range;
use std::time::Duration;

use host::unit::DurationRange;

use crate::builder::{Table, Value};

/// The time from boot to the first request.
pub const CLIENT_START_DELAY: Duration = Duration::from_secs(1);

/// The failover time for which the durations of the default faults were chosen.
pub const USUAL_FAILOVER: Duration = Duration::from_millis(250);

/// When a storm's faults fire, and how long they last.
pub struct FaultTimes {
    /// From the first request to the end of the load.
    pub load: Range<Duration>,
    pub failover: Duration,
}

impl FaultTimes {
    /// The length of the load, in failovers.
    pub fn failovers(&self) -> f64 {
        (self.load.end - self.load.start).div_duration_f64(self.failover)
    }
}

/// A `lasts` of `ms` for a usual cluster, whose upper end grows with a slower `failover`. The lower
/// end stays, because a quick restart is a case of its own.
fn stretched(ms: Range<u64>, failover: Duration) -> DurationRange {
    let factor = failover.div_duration_f64(USUAL_FAILOVER).max(1.0);
    let max = Duration::from_millis(ms.end).mul_f64(factor);
    DurationRange { min: Duration::from_millis(ms.start), max }
}

/// A fault that hits one host in `chance` of the seeds, between the first request and `load_end`.
pub fn fault_during_load(
    kind: &str,
    load_end: Duration,
    lasts: impl Into<Value>,
    chance: &str,
) -> Table {
    let fault = Table::of_kind(kind).set("on", "one").set("when", CLIENT_START_DELAY..load_end);
    fault.set("lasts", lasts).set("chance", chance)
}

fn power_loss_after(event: &str, nth: &str, lasts: DurationRange, chance: &str) -> Table {
    let fault = Table::of_kind("power_loss").set("on", "there");
    let fault = fault.set_all([("when.event", event), ("when.nth", nth)]);
    fault.set("lasts", lasts).set("chance", chance)
}

/// The default faults for `host_count` hosts. `load_end` is the scenario's `duration`.
pub fn default_faults(host_count: u64, load_end: Duration, failover: Duration) -> Vec<Table> {
    let ms = |range| stretched(range, failover);
    let once = |kind, lasts, chance| fault_during_load(kind, load_end, lasts, chance);
    let repeated = |kind, lasts| once(kind, lasts, "40%").set("times", "1..2");
    let mut faults = vec![
        repeated("crash", ms(20..500)),
        repeated("power_loss", ms(50..500)),
        repeated("stop", ms(50..500)),
        repeated("pause", ms(20..900)),
        repeated("disk_stall", ms(50..900)),
        repeated("disk_slow", ms(100..2000)).set("factor", "2..50"),
        repeated("clock_step", ms(100..2000))
            .set_all([("by", "10ms..10s"), ("direction", "forwards|backwards")]),
        repeated("link_half_open", ms(100..2000)).set("others", "nodes|clients|all"),
        once("crash", ms(20..200), "15%").set("when", "0ms..50ms").heading(
            "During the first startup: while a server creates its files, and between its first fsyncs.",
        ),
        power_loss_after("syncing", "1..8", ms(50..200), "25%"),
        power_loss_after("synced", "9..200", ms(50..500), "30%").heading(
            "Right after an fsync or a rename, where what the program has not synced shows \
             (Pillai et al., OSDI 2014).",
        ),
        power_loss_after("renamed", "1..4", ms(50..200), "25%"),
        power_loss_after("renamed", "5..100", ms(50..500), "20%"),
        power_loss_after("dir_synced", "1..8", ms(50..200), "15%"),
        once("thread_holds", ms(500..3000), "40%")
            .set_all([("on", "each"), ("share", "5%|15%|30%"), ("longest", "32ms|256ms")])
            .heading("Races between threads or processes."),
    ];
    if host_count > 1 {
        faults.push(repeated("link_slow", ms(100..2000)).set("adds", "1ms..100ms"));
        faults.push(repeated("network_partition", ms(100..2000)));
    }
    faults.extend([
        once("link_lossy", ms(100..2000), "25%").set_all([("others", "all"), ("loss", "1%..30%")]),
        power_loss_after("syncing", "9..400", ms(20..100), "60%")
            .set_all([("when.after", "0us..200us"), ("times", "1..4")])
            .heading("At the start of an fsync and inside it, where the most data can be lost or torn."),
        once("connection_reset", ms(100..1500), "30%")
            .set_all([("others", "all"), ("writes", "0%|5%|30%")])
            .heading("Connections break, also between a program's `poll` and its write."),
        Table::of_kind("compute_slow")
            .set("on", "each")
            .set("when", CLIENT_START_DELAY)
            .set("lasts", load_end)
            .set_all([("chance", "25%"), ("longest", "128us|1ms")])
            .heading("Computation takes time, so that the other faults can fall between any two syscalls."),
    ]);
    faults
}

/// The partitions that leave some links working. They follow a test's own faults, which `fault.N`
/// names by position.
pub fn partial_partitions(host_count: u64, load_end: Duration, failover: Duration) -> Vec<Table> {
    let ms = |range| stretched(range, failover);
    let once = |kind| fault_during_load(kind, load_end, ms(100..2000), "20%");
    let faults = [
        (2, once("network_partition").set("direction", "in|out").heading("Partial partitions.")),
        (2, once("link_holds").set("direction", "both|in|out")),
        (3, once("network_bridge")),
        (
            5,
            once("network_partition")
                .set("on", "minority")
                .set("chance", "40%")
                .set("times", "1..2"),
        ),
    ];
    faults.into_iter().filter(|(hosts_min, _)| host_count >= *hosts_min).map(|it| it.1).collect()
}

/// A server may refuse writes or exit while its disk is full, and may need a restart afterwards.
pub fn full_disk(load_end: Duration) -> Table {
    fault_during_load("disk_full", load_end, "100ms..1500ms", "30%")
        .set("leaves", "0B|0B|0B..64KiB")
        .set_all([("may_exit", true), ("then_restart", true)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_faults_fit_the_cluster_and_the_duration() {
        let faults =
            |host_count| default_faults(host_count, Duration::from_secs(7), 2 * USUAL_FAILOVER);
        let is_partition = |fault: &Table| fault.get("kind").unwrap() == "network_partition";
        assert!(faults(2).iter().any(is_partition));
        assert!(!faults(1).iter().any(is_partition));
        assert_eq!(faults(1)[0].get("when").unwrap(), "1s..7s");
        assert_eq!(faults(1)[0].get("lasts").unwrap(), "20ms..1s");
    }
}
