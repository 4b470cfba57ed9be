//! Flags that control how `sweep` and `storm` run their seeds.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use host::unit::{Ratio, Size, parse_duration, parse_ratio};
use runner::parallel::jobs_or_cpu_count;
use runner::seeds::{Shard, parse_shard};
use sweep::{InconclusiveTolerance, ResultsDirectory, ResumeMode, SeedIsolation, SweepConfig};

use super::values::parse_memory_limit;

/// Flags for sharding, worker processes, resource limits and result storage.
#[derive(Clone, Debug, Args)]
pub struct SweepRunnerArgs {
    /// Run shard I of N: every Nth seed, starting with the Ith. Combine the shards with `merge`.
    #[arg(long, value_name = "I/N", value_parser = parse_shard)]
    pub shard: Option<Shard>,
    /// The number of worker processes [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The directory for storing and resuming results [default: under target/ or
    /// ~/.local/state/wavetank].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Only resume an existing sweep: fail if there is none, and do not rerun a complete one.
    #[arg(long)]
    pub resume: bool,
    /// The memory limit per worker process, and for its programs; a seed that exceeds it fails.
    #[arg(long, value_name = "SIZE", value_parser = parse_memory_limit, default_value = "4GiB")]
    pub memory: Size,
    #[command(flatten)]
    pub tolerance: InconclusiveLimitArgs,
    /// The wall-clock timeout per seed [default: 60s; 1h for external programs].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub seed_timeout: Option<Duration>,
    /// Write a self-contained HTML report of the failures.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
}

impl SweepRunnerArgs {
    /// Returns the config for a sweep of `scenario` in worker processes.
    pub fn sweep_config(&self, scenario: &str) -> SweepConfig {
        let mut config = SweepConfig::new(scenario);
        config.shard = self.shard.unwrap_or_default();
        config.worker_config.jobs = jobs_or_cpu_count(self.jobs);
        config.worker_config.isolation = SeedIsolation::Processes;
        config.worker_config.memory_limit = self.memory;
        config.worker_config.seed_timeout = self.seed_timeout;
        config.results_dir =
            self.out.clone().map_or(ResultsDirectory::Default, ResultsDirectory::At);
        config.resume_mode = if self.resume { ResumeMode::Required } else { ResumeMode::Auto };
        config
    }
}

/// Flags that limit how many seeds may be inconclusive.
#[derive(Clone, Copy, Debug, Args)]
pub struct InconclusiveLimitArgs {
    /// The fraction of seeds (`1%` or `0.01`) that may have the verdict `unknown` without failing
    /// the sweep.
    #[arg(long, value_name = "FRACTION", value_parser = parse_ratio, default_value = "1%")]
    pub unknown_max: Ratio,
    /// The fraction of seeds that may be `vacuous` (test nothing) without failing the sweep,
    /// rounded up to a whole seed.
    #[arg(long, value_name = "FRACTION", value_parser = parse_ratio, default_value = "10%")]
    pub vacuous_max: Ratio,
}

impl From<InconclusiveLimitArgs> for InconclusiveTolerance {
    fn from(args: InconclusiveLimitArgs) -> InconclusiveTolerance {
        InconclusiveTolerance {
            unknown_ratio_max: args.unknown_max,
            vacuous_ratio_max: args.vacuous_max,
        }
    }
}
