//! The benchmarks: each is a scenario, its overrides and a number of seeds. A result is the mean
//! over seeds 1 to that number, so a row always measures the same runs.
//!
//! A row named "ten times ..." scales up a row above it, and should have the same cost per poll.

/// A small cluster without faults. Each row sets its workload.
const FAULT_FREE_SCENARIO: &str = "sim/benches/quiet.toml";
/// The same cluster with mild faults, and with checks.
const FAULTS_SCENARIO: &str = "sim/benches/troubled.toml";

/// A row of the table.
#[derive(Clone, Copy)]
pub struct BenchRow<'a> {
    pub name: &'a str,
    pub scenario: &'a str,
    pub overrides: &'a [(&'a str, &'a str)],
    pub seed_count: u64,
    /// Whether CI also counts this row's instructions, which takes a few seconds.
    pub checked_in_ci: bool,
}

impl<'a> BenchRow<'a> {
    /// Creates a row for a scenario without overrides.
    pub const fn new(scenario: &'a str, seed_count: u64) -> BenchRow<'a> {
        BenchRow { name: scenario, scenario, overrides: &[], seed_count, checked_in_ci: false }
    }

    const fn with_overrides(
        self,
        name: &'a str,
        overrides: &'a [(&'a str, &'a str)],
    ) -> BenchRow<'a> {
        BenchRow { name, overrides, ..self }
    }

    const fn also_run_in_ci(self) -> BenchRow<'a> {
        BenchRow { checked_in_ci: true, ..self }
    }
}

const MINIMAL_RUN_OVERRIDES: &[(&str, &str)] =
    &[("boot", "1ms"), ("duration", "1ms"), ("settle", "1ms")];
const IDLE_OVERRIDES: &[(&str, &str)] = &[("count", "1"), ("clients", "1"), ("think", "10s")];

/// The largest scenario comes first, because peak memory is read after the first row.
pub const BENCH_ROWS: &[BenchRow<'static>] = &[
    BenchRow::new("snapshot_starves_heartbeat", 1),
    BenchRow::new("fsync_stall_loses_lease", 1),
    BenchRow::new("interval_bloats_wal", 1),
    BenchRow::new("swarm", 10).also_run_in_ci(),
    BenchRow::new("swarm_broker", 3).also_run_in_ci(),
    BenchRow::new("swarm_busy", 3),
    BenchRow::new("swarm_calm", 3),
    BenchRow::new("swarm_members", 3),
    BenchRow::new("swarm_service", 3),
    BenchRow::new("swarm_three", 3),
    BenchRow::new(FAULT_FREE_SCENARIO, 50)
        .with_overrides("start-up of a seed", MINIMAL_RUN_OVERRIDES)
        .also_run_in_ci(),
    BenchRow::new(FAULT_FREE_SCENARIO, 10)
        .with_overrides("five idle nodes, 10 s", IDLE_OVERRIDES)
        .also_run_in_ci(),
    BenchRow::new(FAULT_FREE_SCENARIO, 2).with_overrides("10,000 proposals", &[]).also_run_in_ci(),
    BenchRow::new(FAULT_FREE_SCENARIO, 1).with_overrides(
        "ten times the log",
        &[("count", "100000"), ("cluster.config.snapshot_every", "1000000")],
    ),
    BenchRow::new(FAULTS_SCENARIO, 2).with_overrides("20 s with 20 faults, all checks", &[]),
    BenchRow::new(FAULTS_SCENARIO, 1).with_overrides(
        "ten times the history",
        &[("duration", "200s"), ("count", "20000"), ("fault.0.when", "0s..199s")],
    ),
    BenchRow::new(FAULTS_SCENARIO, 2)
        .with_overrides("ten times the faults", &[("fault.0.times", "200")]),
    BenchRow::new("sim/benches/brokers.toml", 1)
        .with_overrides("50,000 records/s into five brokers, 10 s", &[]),
];
