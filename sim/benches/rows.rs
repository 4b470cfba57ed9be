//! The benchmarks: each is a scenario, its overrides and a number of seeds. A result is the mean
//! over seeds 1 to that number, so a row always measures the same runs.
//!
//! A row named "ten times ..." scales up a row above it, and should have the same cost per poll.

/// A small cluster without faults. Each row sets its workload.
const QUIET: &str = "sim/benches/quiet.toml";
/// The same cluster with mild faults, and with checks.
const WITH_FAULTS: &str = "sim/benches/troubled.toml";

/// A row of the table.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub name: &'a str,
    pub scenario: &'a str,
    pub overrides: &'a [(&'a str, &'a str)],
    pub seeds: u64,
    /// The target CPU time per seed.
    pub budget: &'a str,
    /// Whether CI also counts this row's instructions, which takes a few seconds.
    pub checked_in_ci: bool,
}

impl<'a> Row<'a> {
    /// Creates a row for a scenario without overrides.
    pub const fn new(scenario: &'a str, seeds: u64) -> Row<'a> {
        Row { name: scenario, scenario, overrides: &[], seeds, budget: "", checked_in_ci: false }
    }

    const fn with_overrides(self, name: &'a str, overrides: &'a [(&'a str, &'a str)]) -> Row<'a> {
        Row { name, overrides, ..self }
    }

    const fn with_budget(self, budget: &'a str) -> Row<'a> {
        Row { budget, ..self }
    }

    const fn check_in_ci(self) -> Row<'a> {
        Row { checked_in_ci: true, ..self }
    }
}

const STARTUP_ONLY: &[(&str, &str)] = &[("boot", "1ms"), ("duration", "1ms"), ("settle", "1ms")];
const IDLE: &[(&str, &str)] = &[("count", "1"), ("clients", "1"), ("think", "10s")];

/// The largest scenario comes first, because peak memory is read after the first row.
pub const ROWS: &[Row<'static>] = &[
    Row::new("snapshot_starves_heartbeat", 1),
    Row::new("fsync_stall_loses_lease", 1),
    Row::new("interval_bloats_wal", 1),
    Row::new("swarm", 10).with_budget("30 ms").check_in_ci(),
    Row::new("swarm_broker", 3).check_in_ci(),
    Row::new("swarm_busy", 3),
    Row::new("swarm_calm", 3),
    Row::new("swarm_members", 3),
    Row::new("swarm_service", 3),
    Row::new("swarm_three", 3),
    Row::new(QUIET, 50)
        .with_overrides("start-up of a seed", STARTUP_ONLY)
        .with_budget("0.2 ms")
        .check_in_ci(),
    Row::new(QUIET, 10)
        .with_overrides("five idle nodes, 10 s", IDLE)
        .with_budget("4 ms")
        .check_in_ci(),
    Row::new(QUIET, 2).with_overrides("10,000 proposals", &[]).with_budget("80 ms").check_in_ci(),
    Row::new(QUIET, 1).with_overrides(
        "ten times the log",
        &[("count", "100000"), ("cluster.config.snapshot_every", "1000000")],
    ),
    Row::new(WITH_FAULTS, 2).with_overrides("20 s with 20 faults, all checks", &[]),
    Row::new(WITH_FAULTS, 1).with_overrides(
        "ten times the history",
        &[("duration", "200s"), ("count", "20000"), ("fault.0.when", "0s..199s")],
    ),
    Row::new(WITH_FAULTS, 2).with_overrides("ten times the faults", &[("fault.0.times", "200")]),
    Row::new("sim/benches/brokers.toml", 1)
        .with_overrides("50,000 records/s into five brokers, 10 s", &[])
        .with_budget("2 s"),
];
