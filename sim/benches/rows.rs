//! The benchmarks: each is a scenario, its overrides and a number of seeds. A result is the mean
//! over seeds 1 to that number, so a row always measures the same runs.
//!
//! A row named "ten times ..." scales up a row above it, and should have the same cost per poll.

/// A small cluster without faults. Each row sets its workload.
const QUIET: &str = "sim/benches/quiet.toml";
/// The same cluster with mild faults, and with checks.
const TROUBLED: &str = "sim/benches/troubled.toml";

/// A row of the table.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub what: &'a str,
    pub scenario: &'a str,
    pub sets: &'a [(&'a str, &'a str)],
    pub seeds: u64,
    /// The target CPU time per seed.
    pub budget: &'a str,
    /// Whether CI also counts this row's instructions, which takes a few seconds.
    pub watched: bool,
}

impl<'a> Row<'a> {
    /// Creates a row for a scenario without overrides.
    pub const fn of(scenario: &'a str, seeds: u64) -> Row<'a> {
        Row { what: scenario, scenario, sets: &[], seeds, budget: "", watched: false }
    }

    const fn changed(self, what: &'a str, sets: &'a [(&'a str, &'a str)]) -> Row<'a> {
        Row { what, sets, ..self }
    }

    const fn within(self, budget: &'a str) -> Row<'a> {
        Row { budget, ..self }
    }

    const fn watched(self) -> Row<'a> {
        Row { watched: true, ..self }
    }
}

const AT_ONCE: &[(&str, &str)] = &[("boot", "1ms"), ("duration", "1ms"), ("settle", "1ms")];
const IDLE: &[(&str, &str)] = &[("count", "1"), ("clients", "1"), ("think", "10s")];

/// The largest scenario comes first, because peak memory is read after the first row.
pub const ROWS: &[Row<'static>] = &[
    Row::of("snapshot_starves_heartbeat", 1),
    Row::of("fsync_stall_loses_lease", 1),
    Row::of("interval_bloats_wal", 1),
    Row::of("swarm", 10).within("30 ms").watched(),
    Row::of("swarm_broker", 3).watched(),
    Row::of("swarm_busy", 3),
    Row::of("swarm_calm", 3),
    Row::of("swarm_members", 3),
    Row::of("swarm_service", 3),
    Row::of("swarm_three", 3),
    Row::of(QUIET, 50).changed("start-up of a seed", AT_ONCE).within("0.2 ms").watched(),
    Row::of(QUIET, 10).changed("five idle nodes, 10 s", IDLE).within("4 ms").watched(),
    Row::of(QUIET, 2).changed("10,000 proposals", &[]).within("80 ms").watched(),
    Row::of(QUIET, 1).changed(
        "ten times the log",
        &[("count", "100000"), ("cluster.config.snapshot_every", "1000000")],
    ),
    Row::of(TROUBLED, 2).changed("20 s with 20 faults, all checks", &[]),
    Row::of(TROUBLED, 1).changed(
        "ten times the history",
        &[("duration", "200s"), ("count", "20000"), ("fault.0.when", "0s..199s")],
    ),
    Row::of(TROUBLED, 2).changed("ten times the faults", &[("fault.0.times", "200")]),
    Row::of("sim/benches/brokers.toml", 1)
        .changed("50,000 records/s into five brokers, 10 s", &[])
        .within("2 s"),
];
