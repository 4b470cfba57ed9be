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
use super::outcome::{CompareResult, PairedRuns, summary_line};
use super::real::RealRun;
use super::script::{Change, RunMetrics, SCENARIO_FILE, Script};
use crate::machine::constants::Constants;
use crate::machine::load::require_store_node;
use crate::machine::{Load, MachineSpec};
use crate::probe::disk::Scratch;
use crate::probe::link::{Echo, free_addresses};
use crate::probe::survey::{Survey, SurveyConfig};
use crate::systems::Timing;

/// The maximum number of bytes that each measurement may write.
const PROBE_BYTES: Size = Size(320_000_000);

/// A comparison whose options have been validated.
///
/// Real runs re-execute this program, whose `main` must call
/// [`serve_if_child`](super::serve_if_child).
pub struct Comparison<'a> {
    session: &'a Session,
    config: CompareConfig,
    timing: Timing,
    profile: Constants,
    links: Links,
    dir: PathBuf,
}

impl<'a> Comparison<'a> {
    /// Validates `config`, and chooses how the members are connected.
    pub fn new(session: &'a Session, config: CompareConfig) -> Result<Comparison<'a>, Error> {
        require_store_node(session)?;
        let timing = (config.system.store_timing)(config.system.current_timing(&config.now)?);
        let machine = MachineSpec { profile: config.profile.clone(), ..MachineSpec::default() }
            .constants(session)?;
        let links = Links::choose(session, config.links)?;
        let dir = config.dir.clone().unwrap_or_else(|| session.state_dir("compare"));
        if config.dir.is_none() {
            std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
        }
        Ok(Comparison { session, config, timing, profile: machine, links, dir })
    }

    /// The directory in which the members' logs are written.
    pub fn directory(&self) -> &Path {
        &self.dir
    }

    /// Runs all configurations. If `stop` interrupts it, the result contains the tables that were
    /// complete.
    pub fn run(self, stop: Stop<'_>) -> Result<CompareResult, Error> {
        let Comparison { session, config, timing, profile: mut machine, links, dir } = self;
        let script =
            Script { steady: config.steady, election: timing.election.max, kills: config.kills };
        let load = config.load;
        let logs = load.members * load.rate * load.value.0 * (script.duration().as_secs() + 1);
        let scratch =
            Scratch::create_in(&dir, Size(PROBE_BYTES.0 + logs), "--value, --rate or --steady")?;
        // Use the same clients in every configuration, sized for the slowest one.
        let slowest =
            Change { syncs: config.slower_syncs, links: config.slower_links }.apply_to(&machine);
        let clients = load.clients(&slowest.hardware);
        write_atomically(
            &scratch.path.join(SCENARIO_FILE),
            &script.scenario(&load, clients, config.system, timing),
        )?;
        let mut tables = Vec::new();
        let result = Runner { session, config: &config, scratch, script, links, stop }
            .run_all(&mut machine, &mut tables);
        if !stop() {
            result?;
        }
        let load = Load { rate: clients.rate, ..load };
        Ok(CompareResult { config, load, timing, links, profile: machine, tables })
    }
}

/// The shared state of a comparison in progress.
struct Runner<'a> {
    session: &'a Session,
    config: &'a CompareConfig,
    scratch: Scratch,
    script: Script,
    links: Links,
    stop: Stop<'a>,
}

impl Runner<'_> {
    /// Runs the baseline and then each change, and appends each completed table to `tables`.
    fn run_all(&self, machine: &mut Constants, tables: &mut Vec<PairedRuns>) -> Result<(), Error> {
        let config = self.config;
        let baseline = Change::default();
        let mut changes = vec![
            Change { syncs: config.slower_syncs, ..baseline },
            Change { links: config.slower_links, ..baseline },
        ];
        changes.retain(|change| *change != baseline);
        let runs = (1 + changes.len() as u64) * config.runs;
        let secs_per_run = (self.script.boot() + self.script.duration()).as_secs() + 1;
        self.session.note(&format!(
            "{runs} real runs of {secs_per_run} s each, about {} min in total\n",
            (runs * secs_per_run).div_ceil(60)
        ));
        self.write_profile(machine)?;
        let real = match config.profile {
            Some(_) => self.real_runs(baseline)?,
            None => self.probe_and_run_baseline(machine)?,
        };
        tables.push(PairedRuns { change: baseline, real, simulated: self.simulate(machine)? });
        for change in changes {
            let simulated = self.simulate(&change.apply_to(machine))?;
            self.session.note(&format!(
                "{}: predicted {}\n",
                change.describe(),
                summary_line(&simulated)
            ));
            tables.push(PairedRuns { change, real: self.real_runs(change)?, simulated });
        }
        Ok(())
    }

    /// Performs the baseline's real runs. The host is measured before each one, because its
    /// performance varies from minute to minute.
    fn probe_and_run_baseline(&self, machine: &mut Constants) -> Result<Vec<RunMetrics>, Error> {
        let peers = free_addresses(1).map_err(|why| Error::io(Path::new("loopback"), &why))?;
        let _echo = Echo::listen(&peers[0])?;
        let Load { members, value, rate } = self.config.load;
        let plan = SurveyConfig {
            scratch: Some(&self.scratch),
            writers: members,
            peers: &peers,
            bytes: PROBE_BYTES,
            value,
            rate,
        };
        let mut survey = Survey::default();
        let mut real = Vec::new();
        for run in 0..self.config.runs {
            survey.measure_latencies(&plan, self.config.steady / 2, self.stop)?;
            real.push(self.real_run(Change::default(), run)?);
        }
        survey.measure_bandwidths(&plan, Duration::from_secs(1), self.stop)?;
        survey.update_profile(&plan, machine)?;
        Ok(real)
    }

    fn real_runs(&self, change: Change) -> Result<Vec<RunMetrics>, Error> {
        (0..self.config.runs).map(|run| self.real_run(change, run)).collect()
    }

    fn real_run(&self, change: Change, run: u64) -> Result<RunMetrics, Error> {
        self.check_interrupt()?;
        let spec = RealRun { script: self.script, change, between: self.links };
        let metrics = spec.run_in_child(&self.scratch.path, self.stop)?;
        self.session.note(&format!(
            "{}: real run {} of {}: {}\n",
            change.describe(),
            run + 1,
            self.config.runs,
            summary_line(&[metrics])
        ));
        Ok(metrics)
    }

    fn simulate(&self, machine: &Constants) -> Result<Vec<RunMetrics>, Error> {
        self.write_profile(machine)?;
        let run_seed = |seed| {
            self.check_interrupt()
                .and_then(|()| self.script.simulate(self.session, &self.scratch.path, seed))
        };
        (0..self.config.runs).map(run_seed).collect()
    }

    /// Writes the profile that the scenario uses.
    fn write_profile(&self, machine: &Constants) -> Result<(), Error> {
        write_atomically(&self.scratch.path.join("machine.toml"), &machine.to_toml(""))
    }

    fn check_interrupt(&self) -> Result<(), Error> {
        if (self.stop)() { Err(Error::new(exit::INTERRUPTED, "interrupted")) } else { Ok(()) }
    }
}
