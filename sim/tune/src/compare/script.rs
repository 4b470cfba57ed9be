//! What happens in a run that is compared, whichever way it is run, and what is measured of it. Latencies are
//! those of writes that were answered before the first kill: the few that wait for an election would lie
//! sometimes within the 99th percentile and sometimes beyond it.
//!
//! Left out: snapshots, which would make the log's size depend on when it is looked at.

use std::path::Path;
use std::time::Duration;

use host::unit::{nanos, show, show_span};
use kernel::outcome::Outcome;
use kernel::run::Options;
use serde::{Deserialize, Serialize};

use crate::machine::constants::Constants;
use crate::machine::load::{Clients, Load};
use crate::systems::{System, Timing};
use kernel::error::Error;
use kernel::session::Session;

/// The scenario's file.
pub const FILE: &str = "compared.toml";
/// What is measured: its name, and its unit. Time without a leader is that for each kill.
pub const FIGURES: [(&str, &str); 5] = [
    ("write_p50", "ms"),
    ("write_p99", "ms"),
    ("no_leader", "ms"),
    ("elections", ""),
    ("log_bytes", "kB"),
];

/// What a run came to.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Run {
    /// Those of [`FIGURES`].
    pub figures: [f64; 5],
    /// Writes a second that were acknowledged before the first kill.
    pub rate: f64,
    /// For each of those, ms that real threads ran, and that they waited for a core.
    pub cores_ms: Option<[f64; 2]>,
}

/// When what happens.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Script {
    /// From the beginning of the load to the first kill.
    pub steady: Duration,
    /// The upper election time-out, by which all else goes.
    pub election: Duration,
    /// Leaders that are killed.
    pub kills: u32,
}

/// What is made slower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Each sync.
    pub syncs: Duration,
    /// Each way over a link.
    pub links: Duration,
}

impl Change {
    /// What a machine is predicted to be then.
    pub fn of(&self, machine: &Constants) -> Constants {
        let origin = "As it was, and the change.";
        machine
            .with_syncs(origin, |ns| ns + nanos(self.syncs))
            .with_links(origin, |ns| ns + nanos(self.links))
    }

    /// In a few words.
    pub fn about(&self) -> String {
        match (self.syncs, self.links) {
            (Duration::ZERO, Duration::ZERO) => "as it is".to_string(),
            (syncs, Duration::ZERO) => format!("syncs {} slower", show(syncs)),
            (_, links) => format!("links {} slower each way", show(links)),
        }
    }
}

impl Script {
    /// From the members' start to the load.
    pub fn boot(&self) -> Duration {
        Duration::from_millis(300) + 3 * self.election
    }

    /// How long who was killed stays away.
    pub fn down(&self) -> Duration {
        3 * self.election
    }

    /// From the beginning of the load to the kill of that number, counted from 0.
    pub fn kill(&self, number: u32) -> Duration {
        self.steady + number * (self.down() + self.election + Duration::from_millis(500))
    }

    /// How long the load lasts.
    pub fn duration(&self) -> Duration {
        self.kill(self.kills)
    }

    /// As a scenario's file.
    pub fn scenario(
        &self,
        load: &Load,
        clients: Clients,
        system: &System,
        timing: Timing,
    ) -> String {
        let [boot, duration, down, heartbeat, tick] =
            [self.boot(), self.duration(), self.down(), timing.heartbeat, timing.tick].map(show);
        let tables = load.tables(clients, 100_000_000);
        let election = show_span(timing.election);
        let kill = |number| {
            let when = show(self.kill(number));
            format!(
                "\n[[fault]]\nkind = \"crash\"\non = \"leader\"\nwhen = \"{when}\"\nlasts = \"{down}\"\n"
            )
        };
        let own = system.config_lines();
        let kills: String = (0..self.kills).map(kill).collect();
        format!(
            r#"title = "Steady writes, then leaders are killed"
profile = "machine.toml"
boot = "{boot}"
duration = "{duration}"

{tables}heartbeat = "{heartbeat}"
election_timeout = "{election}"
tick = "{tick}"
snapshot_every = 1000000000
{own}{kills}"#
        )
    }

    /// What a seed of the scenario in this folder comes to.
    pub fn simulate(&self, session: &Session, dir: &Path, seed: u64) -> Result<Run, Error> {
        let run = |duration: Duration| {
            let sets = [("duration".to_string(), show(duration))];
            let scenario = session.scenario(&dir.join(FILE).to_string_lossy(), &sets)?;
            let outcome = kernel::run::run(&scenario, session.registry, &Options::seed(seed));
            let outcome = outcome.map_err(|why| Error::unrun("compare", why))?;
            let text =
                format!("seed {seed} of the simulation ends as `{}`", outcome.verdict.word());
            if outcome.exit_code() == 0 {
                Ok(outcome)
            } else {
                Err(Error::new(outcome.exit_code(), text))
            }
        };
        let steady = run(self.steady)?;
        let whole = run(self.duration())?;
        let of = |outcome: &Outcome, word: &str| {
            let number = outcome.measure(word).map(|measure| measure.number());
            number.ok_or_else(|| Error::data(format!("seed {seed} has not measured {word}")))
        };
        let figures = [
            of(&steady, "write_p50")?,
            of(&steady, "write_p99")?,
            of(&whole, "no_leader_total")?
                / whole.faults.iter().map(|fault| fault.fired).sum::<u64>().max(1) as f64,
            of(&whole, "elections")?,
            of(&whole, "wal_bytes_max")? / 1e3,
        ];
        Ok(Run { figures, rate: of(&steady, "acks")? / self.steady.as_secs_f64(), cores_ms: None })
    }
}
