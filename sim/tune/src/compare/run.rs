//! Drives a comparison: writes the scenario, then runs it with real processes and in simulation for
//! each configuration.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::unit::Size;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::outcome::exit;
use kernel::parallel::Stop;
use kernel::session::Session;

use super::config::CompareConfig;
use super::network::Links;
use super::outcome::{Both, CompareResult, line};
use super::real::RealRun;
use super::script::{Change, FILE, Run, Script};
use crate::machine::constants::Constants;
use crate::machine::load::has_node;
use crate::machine::{Load, MachineSpec};
use crate::probe::disk::Scratch;
use crate::probe::link::{Echo, free_addresses};
use crate::probe::survey::{Plan, Survey};
use crate::systems::Timing;

/// The maximum number of bytes that each measurement may write.
const PROBED: Size = Size(320_000_000);

/// A comparison whose options have been validated.
///
/// Real runs re-execute this program, whose `main` must call
/// [`serve_if_child`](super::serve_if_child).
pub struct Comparison<'a> {
    session: &'a Session,
    config: CompareConfig,
    timing: Timing,
    machine: Constants,
    links: Links,
    dir: PathBuf,
}

impl<'a> Comparison<'a> {
    /// Validates `config`, and chooses how the members are connected.
    pub fn new(session: &'a Session, config: CompareConfig) -> Result<Comparison<'a>, Error> {
        has_node(session)?;
        let timing = (config.system.ours)(config.system.today(&config.now)?);
        let machine = MachineSpec { profile: config.profile.clone(), ..MachineSpec::default() }
            .constants(session)?;
        let links = Links::choose(session, config.links)?;
        let dir = config.dir.clone().unwrap_or_else(|| session.state("compare"));
        if config.dir.is_none() {
            std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
        }
        Ok(Comparison { session, config, timing, machine, links, dir })
    }

    /// The directory in which the members' logs are written.
    pub fn directory(&self) -> &Path {
        &self.dir
    }

    /// Runs all configurations. If `stop` interrupts it, the result contains the tables that were
    /// complete.
    pub fn run(self, stop: Stop<'_>) -> Result<CompareResult, Error> {
        let Comparison { session, config, timing, mut machine, links, dir } = self;
        let script =
            Script { steady: config.steady, election: timing.election.max, kills: config.kills };
        let load = config.load;
        let logs = load.members * load.rate * load.value.0 * (script.duration().as_secs() + 1);
        let scratch = Scratch::within(&dir, Size(PROBED.0 + logs), "--value, --rate or --steady")?;
        // Use the same clients in every configuration, sized for the slowest one.
        let slowest =
            Change { syncs: config.slower_syncs, links: config.slower_links }.of(&machine);
        let clients = load.clients(&slowest.hardware);
        write_atomically(
            &scratch.path.join(FILE),
            &script.scenario(&load, clients, config.system, timing),
        )?;
        let mut all = Vec::new();
        let ended = Runs { session, config: &config, scratch, script, links, stop }
            .all(&mut machine, &mut all);
        if !stop() {
            ended?;
        }
        let load = Load { rate: clients.rate, ..load };
        Ok(CompareResult { config, load, timing, links, machine, all })
    }
}

/// The shared state of a comparison in progress.
struct Runs<'a> {
    session: &'a Session,
    config: &'a CompareConfig,
    scratch: Scratch,
    script: Script,
    links: Links,
    stop: Stop<'a>,
}

impl Runs<'_> {
    /// Runs the baseline and then each change, and appends each completed table to `tables`.
    fn all(&self, machine: &mut Constants, all: &mut Vec<Both>) -> Result<(), Error> {
        let config = self.config;
        let none = Change::default();
        let mut changes = vec![
            Change { syncs: config.slower_syncs, ..none },
            Change { links: config.slower_links, ..none },
        ];
        changes.retain(|change| *change != none);
        let runs = (1 + changes.len() as u64) * config.runs;
        let each = (self.script.boot() + self.script.duration()).as_secs() + 1;
        self.session.note(&format!(
            "{runs} real runs of {each} s each, about {} min in total\n",
            (runs * each).div_ceil(60)
        ));
        self.put(machine)?;
        let real = match config.profile {
            Some(_) => self.real_runs(none)?,
            None => self.measuring(machine)?,
        };
        all.push(Both { change: none, real, simulated: self.simulated(machine)? });
        for change in changes {
            let simulated = self.simulated(&change.of(machine))?;
            self.session.note(&format!("{}: predicted {}\n", change.about(), line(&simulated)));
            all.push(Both { change, real: self.real_runs(change)?, simulated });
        }
        Ok(())
    }

    /// Performs the baseline's real runs. The host is measured before each one, because its
    /// performance varies from minute to minute.
    fn measuring(&self, machine: &mut Constants) -> Result<Vec<Run>, Error> {
        let peers = free_addresses(1).map_err(|why| Error::io(Path::new("loopback"), &why))?;
        let _echo = Echo::at(&peers[0])?;
        let Load { members, value, rate } = self.config.load;
        let plan = Plan {
            scratch: Some(&self.scratch),
            writers: members,
            peers: &peers,
            bytes: PROBED,
            value,
            rate,
        };
        let mut survey = Survey::default();
        let mut real = Vec::new();
        for run in 0..self.config.runs {
            survey.latencies(&plan, self.config.steady / 2, self.stop)?;
            real.push(self.real_run(Change::default(), run)?);
        }
        survey.bandwidths(&plan, Duration::from_secs(1), self.stop)?;
        survey.enter(&plan, machine)?;
        Ok(real)
    }

    fn real_runs(&self, change: Change) -> Result<Vec<Run>, Error> {
        (0..self.config.runs).map(|run| self.real_run(change, run)).collect()
    }

    fn real_run(&self, change: Change, run: u64) -> Result<Run, Error> {
        self.goes_on()?;
        let spec = RealRun { script: self.script, change, between: self.links };
        let figures = spec.in_a_process(&self.scratch.path, self.stop)?;
        self.session.note(&format!(
            "{}: real run {} of {}: {}\n",
            change.about(),
            run + 1,
            self.config.runs,
            line(&[figures])
        ));
        Ok(figures)
    }

    fn simulated(&self, machine: &Constants) -> Result<Vec<Run>, Error> {
        self.put(machine)?;
        let one = |seed| {
            self.goes_on()
                .and_then(|()| self.script.simulate(self.session, &self.scratch.path, seed))
        };
        (0..self.config.runs).map(one).collect()
    }

    /// Writes the profile that the scenario uses.
    fn put(&self, machine: &Constants) -> Result<(), Error> {
        write_atomically(&self.scratch.path.join("machine.toml"), &machine.text(""))
    }

    fn goes_on(&self) -> Result<(), Error> {
        if (self.stop)() { Err(Error::new(exit::INTERRUPTED, "interrupted")) } else { Ok(()) }
    }
}
