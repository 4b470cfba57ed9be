//! Measures what a seed of unmodified programs costs, as the CPU time of the simulator and all of its
//! child processes. Instructions cannot be counted here, because valgrind does not run ptrace.
//!
//! A row named "ten times ..." scales up the row above it, and should cost at most ten times as much.

use std::process::{Command, Stdio};
use std::time::Duration;

use crate::redis;
use crate::rows::BenchRow;

pub const TABLE_HEADER: &str = "\
| one seed of programs | CPU time | natively | ratio |
| --- | ---: | ---: | ---: |";

/// A row of the table.
pub struct ProgramRow {
    pub row: BenchRow<'static>,
    /// A shell command that succeeds if the programs are installed.
    probe: &'static str,
    /// Runs the same programs and load without the simulator.
    native: Option<fn() -> bool>,
    /// The figures are the medians of this many runs.
    rounds: usize,
}

impl ProgramRow {
    const fn new(name: &'static str, scenario: &'static str, probe: &'static str) -> ProgramRow {
        let row = BenchRow { name, ..BenchRow::new(scenario, 1) };
        ProgramRow { row, probe, native: None, rounds: 1 }
    }

    const fn compared_with(self, native: fn() -> bool) -> ProgramRow {
        ProgramRow { native: Some(native), rounds: 5, ..self }
    }

    const fn with(self, overrides: &'static [(&'static str, &'static str)]) -> ProgramRow {
        ProgramRow { row: BenchRow { overrides, ..self.row }, ..self }
    }
}

const REDIS: &str = "sim/benches/programs/redis.toml";
const PRINTING: &str = "sim/benches/programs/printing.toml";
const IDLE_ETCD: &str = "sim/benches/programs/etcd_idle.toml";

pub const PROGRAM_ROWS: &[ProgramRow] = &[
    ProgramRow::new("20,000 requests to redis", REDIS, "redis-server --version")
        .compared_with(redis::run_natively),
    ProgramRow::new("ten times the requests", REDIS, "redis-server --version")
        .with(&[("count", "200000")]),
    ProgramRow::new("etcd", "sim/benches/programs/etcd.toml", "etcd --version")
        .compared_with(|| succeeds("sim/benches/programs/etcd_native.sh")),
    ProgramRow::new("etcd, idle for a minute", IDLE_ETCD, "etcd --version")
        .with(&[("think", "1min")]),
    ProgramRow::new("ten times as long", IDLE_ETCD, "etcd --version"),
    ProgramRow::new("100 MB of output", PRINTING, "true"),
    ProgramRow::new("ten times the output", PRINTING, "true")
        .with(&[("cluster.program", "sim/benches/programs/printing.sh 1GB")]),
    ProgramRow::new(
        "NATS",
        "sim/benches/programs/nats.toml",
        "NAME=n1 nats-server -t --config sim/benches/programs/nats.conf",
    ),
    ProgramRow::new(
        "ZooKeeper",
        "sim/benches/programs/zookeeper.toml",
        "test -f /usr/share/java/zookeeper.jar && /usr/bin/python3 -c 'import kazoo'",
    ),
    ProgramRow::new(
        "MongoDB",
        "sim/benches/programs/mongodb.toml",
        "mongod --version && /usr/bin/python3 -c 'import pymongo'",
    ),
];

fn succeeds(command: &str) -> bool {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdout(Stdio::null()).stderr(Stdio::null());
    shell.status().is_ok_and(|status| status.success())
}

/// Returns the CPU time of this process and of the children that it has waited for, with a
/// resolution of 10 ms. See `/proc/PID/stat` in proc(5).
fn cpu_time_with_children() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields).split_whitespace();
    let ticks: u64 = fields.skip(11).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(10 * ticks)
}

/// Returns the CPU seconds that `run` takes.
fn measure(run: impl FnOnce() -> Result<(), String>) -> Result<f64, String> {
    let before = cpu_time_with_children();
    run()?;
    Ok((cpu_time_with_children() - before).as_secs_f64())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

impl ProgramRow {
    /// Fails with the command that shows what is missing.
    pub fn check_installed(&self) -> Result<(), String> {
        succeeds(self.probe).then_some(()).ok_or_else(|| format!("`{}` fails", self.probe))
    }

    /// Runs `simulate` and the native programs in turn, and returns the row of the table.
    pub fn measure(&self, simulate: &dyn Fn() -> Result<(), String>) -> Result<String, String> {
        let name = self.row.name;
        let mut simulated = Vec::new();
        let mut natively = Vec::new();
        for _ in 0..self.rounds {
            simulated.push(measure(simulate)?);
            if let Some(native) = self.native {
                let failure = || format!("{name}: the programs failed without the simulator");
                natively.push(measure(|| native().then_some(()).ok_or_else(failure))?);
            }
        }
        if natively.is_empty() {
            return Ok(format!("| {name} | {:.2} s | | |", median(simulated)));
        }
        let ratio = median(simulated.iter().zip(&natively).map(|(a, b)| a / b).collect());
        Ok(format!(
            "| {name} | {:.2} s | {:.2} s | {ratio:.2} |",
            median(simulated),
            median(natively)
        ))
    }
}
