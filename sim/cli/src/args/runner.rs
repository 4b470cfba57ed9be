//! The flags with which `sweep` and `storm` run their seeds.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use host::unit::{Ratio, Size};
use kernel::parallel::jobs;
use kernel::seeds::{Shard, shard};
use kernel::sweep::{Directory, Isolation, Resume, SweepConfig, Tolerance};

use super::values::{share, size};

/// How `sweep` and `storm` run their seeds.
#[derive(Clone, Debug, Args)]
pub struct Runner {
    /// Only every N-th of them, from the I-th on: one of N machines. `merge` puts them together.
    #[arg(long, value_name = "I/N", value_parser = shard)]
    pub shard: Option<Shard>,
    /// Worker processes [default: one for each core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Where results are kept, and resumed from [default: below target/, or ~/.local/state/wavetank].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Only go on: refuse if there is no sweep to go on with, and begin none anew that is complete.
    #[arg(long)]
    pub resume: bool,
    /// Memory that a worker process may hold; a seed that needs more fails.
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "4GiB")]
    pub memory: Size,
    #[command(flatten)]
    pub tolerance: ToleranceArgs,
    /// Wall time after which a seed without a result is ended [default: 60s; with programs, 1h].
    #[arg(long, hide = true, value_parser = host::unit::parse_duration)]
    pub patience: Option<Duration>,
    /// Write what failed as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
}

impl Runner {
    /// A sweep of `scenario` in worker processes, as these flags configure it.
    pub fn config(&self, scenario: &str) -> SweepConfig {
        let mut config = SweepConfig::new(scenario);
        config.shard = self.shard.unwrap_or_default();
        config.workers.jobs = jobs(self.jobs);
        config.workers.isolation = Isolation::Processes;
        config.workers.memory = self.memory;
        config.workers.seed_timeout = self.patience;
        config.directory = self.out.clone().map_or(Directory::Default, Directory::At);
        config.resume = if self.resume { Resume::Required } else { Resume::Auto };
        config
    }
}

/// How many seeds may end without a verdict.
#[derive(Clone, Copy, Debug, Args)]
pub struct ToleranceArgs {
    /// Share of seeds whose verdict may be `unknown` without failing the sweep.
    #[arg(long, value_name = "SHARE", value_parser = share, default_value = "1%")]
    pub unknown_max: Ratio,
    /// Share of seeds that may be `vacuous` without failing the sweep, rounded up to a whole seed.
    #[arg(long, value_name = "SHARE", value_parser = share, default_value = "10%")]
    pub vacuous_max: Ratio,
}

impl From<ToleranceArgs> for Tolerance {
    fn from(args: ToleranceArgs) -> Tolerance {
        let mut tolerance = Tolerance::default();
        tolerance.unknown_max = args.unknown_max;
        tolerance.vacuous_max = args.vacuous_max;
        tolerance
    }
}
