//! Drives a comparison: writes the scenario, then runs it with real processes and in simulation for
//! each configuration.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::unit::Size;
use runner::error::Error;
use runner::files::write_atomically;
use runner::parallel::ShouldStopFn;
use runner::session::Session;
use seed::outcome::exit;

use super::config::CompareConfig;
use super::network::NetworkMode;
use super::outcome::{CompareResult, RealAndSimulatedRuns, format_medians};
use super::real::RealRunArgs;
use super::script::{AddedDelays, LeaderKillSchedule, RunMetrics, SCENARIO_FILE};
use crate::machine::constants::ProfileConstants;
use crate::machine::load::require_store_node;
use crate::machine::shape::P50_PPM;
use crate::machine::{ClusterAndWriteLoad, MachineProfileSpec};
use crate::probe::disk::ScratchDir;
use crate::probe::link::{EchoServer, free_loopback_addresses};
use crate::probe::samples::{LatencySamples, round_to_three_digits};
use crate::probe::survey::{HostMeasurements, MeasurementConfig};
use crate::systems::RaftTiming;

/// The maximum number of bytes that each measurement may write.
const MAX_PROBE_WRITE_BYTES: Size = Size(320_000_000);
/// Seeds are cheap. With several per real run, their median adds little sampling error to that of
/// the real runs.
pub(super) const SEEDS_PER_REAL_RUN: u64 = 5;

/// A comparison whose options have been validated.
///
/// Real runs re-execute this program, whose `main` must call
/// [`run_if_child_process`](super::run_if_child_process).
pub struct RealVsSimComparison<'a> {
    session: &'a Session,
    config: CompareConfig,
    raft_timing: RaftTiming,
    profile: ProfileConstants,
    network_mode: NetworkMode,
    log_dir: PathBuf,
}

impl<'a> RealVsSimComparison<'a> {
    /// Validates `config`, and chooses how the members are connected.
    pub fn new(
        session: &'a Session,
        config: CompareConfig,
    ) -> Result<RealVsSimComparison<'a>, Error> {
        require_store_node(session)?;
        let raft_timing = (config.imitated_system.to_store_timing)(
            config.imitated_system.parse_current_timing(&config.current_member_settings)?,
        );
        let machine =
            MachineProfileSpec { profile: config.profile.clone(), ..MachineProfileSpec::default() }
                .load_constants(session)?;
        let network_mode = NetworkMode::choose(session, config.network_mode)?;
        let log_dir = config.log_dir.clone().unwrap_or_else(|| session.state_dir("compare"));
        if config.log_dir.is_none() {
            std::fs::create_dir_all(&log_dir).map_err(|why| Error::io(&log_dir, &why))?;
        }
        Ok(RealVsSimComparison {
            session,
            config,
            raft_timing,
            profile: machine,
            network_mode,
            log_dir,
        })
    }

    /// The directory in which the members' logs are written.
    pub fn log_dir(&self) -> &Path {
        &self.log_dir
    }

    /// Runs all configurations. If `stop` interrupts it, the result contains the tables that were
    /// complete.
    pub fn run(self, stop: ShouldStopFn<'_>) -> Result<CompareResult, Error> {
        let RealVsSimComparison {
            session,
            config,
            raft_timing,
            profile: mut machine,
            network_mode,
            log_dir,
        } = self;
        let schedule = LeaderKillSchedule {
            steady: config.steady_duration,
            election: raft_timing.election_timeout.max,
            kills: config.leader_kills_per_run,
        };
        let load = config.load;
        let logs = load.member_count
            * load.writes_per_sec
            * load.value_size.0
            * (schedule.load_duration().as_secs() + 1);
        let scratch = ScratchDir::create_in(
            &log_dir,
            Size(MAX_PROBE_WRITE_BYTES.0 + logs),
            "--value, --rate or --steady",
        )?;
        // Use the same clients in every configuration, sized for the slowest one.
        let slowest =
            AddedDelays { syncs: config.added_fsync_delay, links: config.added_link_delay }
                .apply_to(&machine);
        let clients = load.client_pacing(&slowest.hardware);
        write_atomically(
            &scratch.path.join(SCENARIO_FILE),
            &schedule.scenario_toml(&load, clients, config.imitated_system, raft_timing),
        )?;
        let mut runs_by_configuration = Vec::new();
        let result = ComparisonRunner {
            session,
            config: &config,
            scratch,
            schedule,
            network_mode,
            should_stop: stop,
        }
        .run_all_configurations(&mut machine, &mut runs_by_configuration);
        if !stop() {
            result?;
        }
        let load = ClusterAndWriteLoad { writes_per_sec: clients.total_writes_per_sec, ..load };
        Ok(CompareResult {
            config,
            load,
            raft_timing_settings: raft_timing,
            network_mode,
            profile: machine,
            runs_by_configuration,
        })
    }
}

/// The shared state of a comparison in progress.
struct ComparisonRunner<'a> {
    session: &'a Session,
    config: &'a CompareConfig,
    scratch: ScratchDir,
    schedule: LeaderKillSchedule,
    network_mode: NetworkMode,
    should_stop: ShouldStopFn<'a>,
}

impl ComparisonRunner<'_> {
    /// Runs the baseline and then each change, and appends each completed table to `tables`.
    fn run_all_configurations(
        &self,
        machine: &mut ProfileConstants,
        tables: &mut Vec<RealAndSimulatedRuns>,
    ) -> Result<(), Error> {
        let config = self.config;
        let baseline = AddedDelays::default();
        let mut changes = vec![
            AddedDelays { syncs: config.added_fsync_delay, ..baseline },
            AddedDelays { links: config.added_link_delay, ..baseline },
        ];
        changes.retain(|change| *change != baseline);
        let runs = (1 + changes.len() as u64) * config.runs_per_configuration;
        let secs_per_run =
            (self.schedule.startup_duration() + self.schedule.load_duration()).as_secs() + 1;
        self.session.emit_diagnostic(&format!(
            "{runs} real runs of {secs_per_run} s each, about {} min in total\n",
            (runs * secs_per_run).div_ceil(60)
        ));
        self.write_profile(machine)?;
        let (real, run_profiles) = match config.profile {
            Some(_) => (self.run_all_real(baseline)?, vec![machine.clone()]),
            None => self.probe_and_run_baseline(machine)?,
        };
        tables.push(RealAndSimulatedRuns {
            added_delays: baseline,
            real,
            simulated: self.run_all_simulated(&run_profiles, baseline)?,
        });
        for added_delays in changes {
            let simulated = self.run_all_simulated(&run_profiles, added_delays)?;
            self.session.emit_diagnostic(&format!(
                "{}: predicted {}\n",
                added_delays.describe(),
                format_medians(&simulated)
            ));
            tables.push(RealAndSimulatedRuns {
                added_delays,
                real: self.run_all_real(added_delays)?,
                simulated,
            });
        }
        Ok(())
    }

    /// Performs the baseline's real runs. The host is measured before each one, because its
    /// performance varies from minute to minute. Writes the pooled measurements to `machine`, and
    /// returns the runs and a profile of the measurement before each.
    ///
    /// The real median discards a run in a bad minute. A pooled profile would spread that minute
    /// over every seed, so the seeds are divided among the separate profiles instead.
    fn probe_and_run_baseline(
        &self,
        machine: &mut ProfileConstants,
    ) -> Result<(Vec<RunMetrics>, Vec<ProfileConstants>), Error> {
        let peers =
            free_loopback_addresses(1).map_err(|why| Error::io(Path::new("loopback"), &why))?;
        let _echo = EchoServer::listen(&peers[0])?;
        let ClusterAndWriteLoad { member_count, value_size: value, writes_per_sec: rate } =
            self.config.load;
        let plan = MeasurementConfig {
            scratch_dir: Some(&self.scratch),
            writer_count: member_count,
            peers: &peers,
            max_bytes: MAX_PROBE_WRITE_BYTES,
            record_size: value,
            writer_fsyncs_per_sec: rate,
        };
        let mut measurements = HostMeasurements::default();
        let mut before_each_run = Vec::new();
        let mut real = Vec::new();
        for run in 0..self.config.runs_per_configuration {
            let mut latest = HostMeasurements::default();
            latest.measure_latencies(&plan, self.config.steady_duration / 2, self.should_stop)?;
            measurements.add_samples_of(&latest);
            before_each_run.push(latest);
            real.push(self.run_one_real(AddedDelays::default(), run)?);
        }
        measurements.measure_bandwidths(&plan, Duration::from_secs(1), self.should_stop)?;
        measurements.update_profile(&plan, machine)?;
        machine.set("processors", "shared", "The members and their clients run on one host.");
        let step_times: Vec<u64> = real.iter().filter_map(|run| run.raft_step_ns).collect();
        if let Some(step_times) = LatencySamples::new(&step_times) {
            machine.set_base_cost(
                "raft_step",
                Duration::from_nanos(round_to_three_digits(step_times.quantile(P50_PPM))),
                "CPU time of one iteration of the consensus loop, with its WAL writes and applying.",
                "The scheduler's statistics of the Raft threads in the baseline's real runs.",
            );
        }
        let profile_of = |measurements: &HostMeasurements| {
            let mut profile = machine.clone();
            measurements.update_profile(&plan, &mut profile).map(|()| profile)
        };
        Ok((real, before_each_run.iter().map(profile_of).collect::<Result<_, _>>()?))
    }

    fn run_all_real(&self, change: AddedDelays) -> Result<Vec<RunMetrics>, Error> {
        (0..self.config.runs_per_configuration).map(|run| self.run_one_real(change, run)).collect()
    }

    fn run_one_real(&self, change: AddedDelays, run: u64) -> Result<RunMetrics, Error> {
        self.check_interrupt()?;
        let spec = RealRunArgs { script: self.schedule, change, between: self.network_mode };
        let metrics = spec.run_in_child(&self.scratch.path, self.should_stop)?;
        self.session.emit_diagnostic(&format!(
            "{}: real run {} of {}: {}\n",
            change.describe(),
            run + 1,
            self.config.runs_per_configuration,
            format_medians(&[metrics])
        ));
        Ok(metrics)
    }

    /// Simulates a configuration. The seeds take turns among `profiles`.
    fn run_all_simulated(
        &self,
        profiles: &[ProfileConstants],
        change: AddedDelays,
    ) -> Result<Vec<RunMetrics>, Error> {
        let run_seed = |(seed, profile)| {
            self.check_interrupt()?;
            self.write_profile(&change.apply_to(profile))?;
            self.schedule.simulate_seed(self.session, &self.scratch.path, seed)
        };
        let seeds = 0..self.config.runs_per_configuration * SEEDS_PER_REAL_RUN;
        seeds.zip(profiles.iter().cycle()).map(run_seed).collect()
    }

    /// Writes the profile that the scenario uses.
    fn write_profile(&self, machine: &ProfileConstants) -> Result<(), Error> {
        write_atomically(&self.scratch.path.join("machine.toml"), &machine.to_toml(""))
    }

    fn check_interrupt(&self) -> Result<(), Error> {
        if (self.should_stop)() {
            Err(Error::new(exit::INTERRUPTED, "interrupted"))
        } else {
            Ok(())
        }
    }
}
