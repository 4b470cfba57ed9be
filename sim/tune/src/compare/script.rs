//! The schedule and the metrics that real and simulated runs share. Latencies cover only the writes
//! acknowledged before the first kill. Otherwise the few writes that wait for an election would
//! fall sometimes below the 99th percentile and sometimes above it.
//!
//! Snapshots are disabled, because they would make the log's size depend on when it is measured.

use std::path::Path;
use std::time::Duration;

use host::unit::{nanos, show_duration};
use runner::builder::Table;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::Outcome;
use seed::run::{Hooks, Options, run_seed};
use serde::{Deserialize, Serialize};

use crate::machine::constants::ProfileConstants;
use crate::machine::load::{ClientPacing, ClusterAndWriteLoad};
use crate::systems::{RaftTiming, TunableSystem};

/// The file name of the generated scenario.
pub(crate) const SCENARIO_FILE: &str = "compared.toml";
/// The name and unit of each metric. `no_leader` is the time without a leader per kill.
pub(crate) const METRIC_NAMES_AND_UNITS: [(&str, &str); 5] = [
    ("write_p50", "ms"),
    ("write_p99", "ms"),
    ("no_leader", "ms"),
    ("elections", ""),
    ("log_bytes", "kB"),
];

/// The measurements of one run.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct RunMetrics {
    /// The values of [`METRIC_NAMES_AND_UNITS`], in the same order.
    pub figures: [f64; 5],
    /// The acknowledged writes per second before the first kill.
    pub rate: f64,
    /// The milliseconds per write that threads ran, and that they waited for a core. Only real runs
    /// have it.
    pub cores_ms: Option<[f64; 2]>,
    /// The CPU time of one step of a member's consensus loop. Only real runs have it.
    pub raft_step_ns: Option<u64>,
}

/// The schedule of a run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LeaderKillSchedule {
    /// The time from the start of the load phase to the first kill.
    pub steady: Duration,
    /// The maximum election timeout, from which the other times are derived.
    pub election: Duration,
    /// The number of times that the leader is killed.
    pub kills: u32,
}

/// The delays that a configuration adds. The default, with no delays, is the baseline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddedDelays {
    /// The delay added to each fsync.
    pub syncs: Duration,
    /// The delay added to each direction of a link.
    pub links: Duration,
}

impl AddedDelays {
    /// Returns the profile `machine` with these delays added.
    pub(crate) fn apply_to(&self, machine: &ProfileConstants) -> ProfileConstants {
        let origin = "The baseline value plus the added delay.";
        machine
            .map_fsync_latency(origin, |ns| ns + nanos(self.syncs))
            .map_link_latency(origin, |ns| ns + nanos(self.links))
    }

    /// A short description for the output.
    pub fn describe(&self) -> String {
        match (self.syncs, self.links) {
            (Duration::ZERO, Duration::ZERO) => "baseline".to_string(),
            (syncs, Duration::ZERO) => format!("fsyncs {} slower", show_duration(syncs)),
            (_, links) => format!("links {} slower in each direction", show_duration(links)),
        }
    }
}

impl LeaderKillSchedule {
    /// The time from starting the members to starting the workload.
    pub(crate) fn startup_duration(&self) -> Duration {
        Duration::from_millis(300) + 3 * self.election
    }

    /// How long a killed member stays down.
    pub(crate) fn downtime(&self) -> Duration {
        3 * self.election
    }

    /// The time from the start of the load phase to kill `number`, which is zero-based.
    pub(crate) fn kill_time(&self, number: u32) -> Duration {
        self.steady + number * (self.downtime() + self.election + Duration::from_millis(500))
    }

    /// The duration of the load phase.
    pub fn load_duration(&self) -> Duration {
        self.kill_time(self.kills)
    }

    /// Returns the text of the scenario file.
    pub fn scenario_toml(
        &self,
        load: &ClusterAndWriteLoad,
        clients: ClientPacing,
        system: &TunableSystem,
        timing: RaftTiming,
    ) -> String {
        let kill = |number| {
            let crash = Table::of_kind("crash").set("on", "leader");
            crash.set("when", self.kill_time(number)).set("lasts", self.downtime())
        };
        let config = system.store_config.iter();
        load.scenario("Steady writes, then leaders are killed", clients, 100_000_000)
            .set("boot", self.startup_duration())
            .set("duration", self.load_duration())
            .set("cluster.config.heartbeat", timing.heartbeat)
            .set("cluster.config.election_timeout", timing.election_timeout)
            .set("cluster.config.tick", timing.tick)
            .set("cluster.config.snapshot_every", 1_000_000_000)
            .set_all(config.map(|(key, value)| (format!("cluster.config.{key}"), *value)))
            .append("fault", (0..self.kills).map(kill))
            .to_toml()
    }

    /// Simulates one seed of the scenario in `dir`, and returns its metrics.
    pub(crate) fn simulate_seed(
        &self,
        session: &Session,
        dir: &Path,
        seed: u64,
    ) -> Result<RunMetrics, Error> {
        let run = |duration: Duration| {
            let sets = [("duration".to_string(), show_duration(duration))];
            let scenario =
                session.load_scenario(&dir.join(SCENARIO_FILE).to_string_lossy(), &sets)?;
            let outcome =
                run_seed(&scenario, session.registry, &Options::seed(seed), Hooks::default())
                    .map_err(|error| Error::of_run("compare", &error))?;
            let text = format!(
                "the simulation of seed {seed} ended with verdict `{}`",
                outcome.verdict.word()
            );
            if outcome.exit_code() == 0 {
                Ok(outcome)
            } else {
                Err(Error::new(outcome.exit_code(), text))
            }
        };
        let steady = run(self.steady)?;
        let full = run(self.load_duration())?;
        let metric = |outcome: &Outcome, name: &str| {
            let number = outcome.measure(name).map(|measure| measure.number());
            number.ok_or_else(|| {
                Error::invalid_data(format!("seed {seed} has no value for the metric `{name}`"))
            })
        };
        let figures = [
            metric(&steady, "write_p50")?,
            metric(&steady, "write_p99")?,
            metric(&full, "no_leader_total")?
                / full.faults.iter().map(|fault| fault.fired).sum::<u64>().max(1) as f64,
            metric(&full, "elections")?,
            metric(&full, "wal_bytes_max")? / 1e3,
        ];
        Ok(RunMetrics {
            figures,
            rate: metric(&steady, "acks")? / self.steady.as_secs_f64(),
            cores_ms: None,
            raft_step_ns: None,
        })
    }
}
