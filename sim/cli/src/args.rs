//! What may be typed.
//!
//! A seed is a decimal or `0x` number; seeds are a half-open range `A..B`. `--seed` defaults to the seed of
//! the plan that is replayed, else to `MADSIM_TEST_SEED`, as in every program on madsim, and else to 0.

mod changes;
mod findings;

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use host::unit::{Ratio, Size};

use crate::merge::Merge;
pub use kernel::changes::parse_setting as setting;
use kernel::origin::Origin;
use kernel::seeds::{Shard, shard};
pub use kernel::seeds::{seed, seeds};
use kernel::sweep::Tolerance;

use crate::shrink::Shrink;

pub use changes::{ChangeArgs, CheckFlags};
pub use findings::FindingsArgs;

/// Everything that was typed.
#[derive(Debug, Parser)]
#[command(name = "cargo wavetank", bin_name = "cargo wavetank", version)]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// What there is to see, each storm beside its cure; also without a command.
    Tour(Tour),
    /// Outages that others have published, by symptom: each told again, beside its cure.
    Incidents(crate::incidents::Args),
    /// Put a program as it is into the stock storm, and see what breaks.
    Storm(crate::storm::Args),
    /// Whether a program's system calls have answers, before anything starts.
    CheckProgram(crate::check_program::Args),
    /// The words there are: scenarios, studies, nodes, workloads, faults, checks, plants, measures.
    List(List),
    /// What a word means, and its parameters.
    Explain(crate::explain::Args),
    /// A scenario with every value in force and where it comes from.
    Show(Show),
    /// Run a scenario under one seed and tell its story.
    Run(Run),
    /// Run each seed three times, once in a perturbed process; the runs must be the same.
    Verify(Verify),
    /// Where two runs part: the first event that differs, host by host.
    Diff(crate::diff::Args),
    /// How things stand at an instant: tasks, files, links, and what each node said last.
    State(crate::state::Args),
    /// From which instant on a failing seed was bound to fail.
    Cause(crate::cause::Args),
    /// Search for a smaller plan that fails as a seed does.
    Shrink(Shrink),
    /// Run a scenario, or all of them, under many seeds.
    Sweep(Sweep),
    /// Put the shards of a sweep together and sum them up.
    Merge(Merge),
    /// Search for each planted defect, and count the seeds until it is caught.
    Plants(crate::plants::Args),
    /// Whether histories that were recorded elsewhere could have happened.
    Judge(crate::judge::Judge),
    /// Measure a disk, links to peers and timers, and write a profile of them.
    Probe(crate::probe::Args),
    /// Which heartbeat and election time-out hold on your machines, and at what price.
    Tune(crate::tune::Args),
    /// Run the same load and the same kill -9 for real and in simulation, side by side.
    Compare(crate::compare::Args),
    /// Ask a scenario one question under many settings: a table, a recommendation, a map.
    Study(crate::study::Args),
    /// What a report says beside what scenarios come to, row by row.
    Reproduce(crate::reproduce::Args),
    /// Generate results/, or compare it with what would be generated.
    #[command(alias = "bless")]
    UpdateResults(crate::update_results::Args),
    /// Measure what pieces of node code cost on this machine.
    Calibrate(crate::calibrate::Args),
    #[command(flatten)]
    Man(crate::man::Man),
    /// One run for `verify`, in a process of its own.
    #[command(hide = true)]
    Witness(Witness),
}

/// For whom the output is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people.
    Human,
    /// For machines: one JSON object per line.
    Json,
}

/// `--trace`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TraceLevel {
    /// No trace and no story.
    Off,
    /// What stories are made of.
    Short,
    /// Every event.
    Full,
}

/// `tour`.
#[derive(Debug, Args)]
pub struct Tour {
    /// The seed of all runs.
    #[arg(long, value_parser = seed, default_value_t = reproduce::results::SEED)]
    pub seed: u64,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

impl Default for Tour {
    /// The tour of those who ask for nothing.
    fn default() -> Tour {
        Tour { seed: reproduce::results::SEED, format: Format::Human }
    }
}

/// `list`.
#[derive(Debug, Args)]
pub struct List {
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// `show`.
#[derive(Debug, Args)]
pub struct Show {
    /// A scenario's name, or a path that ends in .toml; of a study its cells are shown.
    pub scenario: String,
    /// Also what this seed draws: the plan and the configuration.
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// Another value for a key; several may follow.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
}

/// `run`.
#[derive(Debug, Args)]
pub struct Run {
    /// A scenario's name, or a path that ends in .toml.
    pub scenario: String,
    /// The seed [default: that of --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// The build that recorded this seed as failing, as CI reports give it; warns if it does not fail here.
    #[arg(long, value_name = "VERSION:BUILD:SCENARIO", value_parser = Origin::parse)]
    pub recorded_by: Option<Origin>,
    /// Write the faults that fired to a plan file, which replays them exactly.
    #[arg(long, value_name = "FILE")]
    pub keep_plan: Option<PathBuf>,
    /// Print the trace; `off` also leaves out the story.
    #[arg(long, value_enum)]
    pub trace: Option<TraceLevel>,
    /// Log to stderr as tracing-subscriber filters it, for example `debug` or `wavetank=debug`.
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    /// Write every entry of the digest as a line to a file, for `diff`.
    #[arg(long, value_name = "FILE")]
    pub keep_trace: Option<PathBuf>,
    /// Write the clients' history as EDN in Jepsen's format, for `judge`.
    #[arg(long, value_name = "FILE.edn")]
    pub keep_history: Option<PathBuf>,
    /// Write the run as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// Write the run as a trace for Perfetto: hosts, threads, and a flow for each message.
    #[arg(long, value_name = "FILE")]
    pub perfetto: Option<PathBuf>,
    /// If it fails: from which instant on it was bound to, as `cause` finds it.
    #[arg(long, conflicts_with = "format")]
    pub why: bool,
    /// Do not run the scenario's cure beside it.
    #[arg(long)]
    pub no_cure: bool,
}

/// `verify`.
#[derive(Debug, Args)]
pub struct Verify {
    /// A scenario's name, or a path that ends in .toml.
    pub scenario: String,
    /// The seed [default: that of --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// Several seeds instead: from A up to but not including B.
    #[arg(long, value_name = "A..B", value_parser = seeds, conflicts_with = "seed")]
    pub seeds: Option<Range<u64>>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// `sweep`.
#[derive(Clone, Debug, Args)]
pub struct Sweep {
    /// A scenario's name, a path that ends in .toml, or `all`.
    pub scenario: String,
    /// From A up to but not including B [default: 0 to the scenario's ci.seeds].
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// The seeds of a file instead, one a line, as --failed-seeds writes them.
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub seeds_from: Option<PathBuf>,
    /// Where a seed reaches this `sometimes`, run it again up to there and with other draws after it.
    #[arg(long, value_name = "WORD")]
    pub branch_at: Option<String>,
    /// Branches from each seed that gets there.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = branches)]
    pub branches: u64,
    /// Begin no seed after the scenario's ci.seconds, and fail with fewer than ci.seeds; `all` without
    /// --seeds does so anyway.
    #[arg(long)]
    pub ci: bool,
    /// Renew kept plans that still fail as they did: write into faults/plans what surrounds them now.
    #[arg(long)]
    pub keep: bool,
    /// Count in which states faults met nodes.
    #[arg(long)]
    pub coverage: bool,
    #[command(flatten)]
    pub runner: Runner,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    #[command(flatten)]
    pub findings: FindingsArgs,
    /// Whether `storm` runs this sweep. It ends with the report of its first failing seed, and its JSON has a
    /// line for each seed and no summary.
    #[arg(skip)]
    pub is_storm: bool,
}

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

/// `witness`.
#[derive(Debug, Args)]
pub struct Witness {
    /// A scenario's name, or a path that ends in .toml.
    pub scenario: String,
    /// The seed.
    #[arg(long, value_parser = seed)]
    pub seed: u64,
    /// Also the text of these entries of the digest.
    #[arg(long, value_parser = seeds)]
    pub window: Option<Range<u64>>,
    #[command(flatten)]
    pub changes: ChangeArgs,
}

/// Parses a size from 64 MiB up: less is not enough to begin with.
pub fn size(text: &str) -> Result<Size, String> {
    match host::unit::parse_size(text)? {
        Size(bytes) if bytes < 64 << 20 => Err(format!("`{text}` is too little; from 64MiB up")),
        size => Ok(size),
    }
}

/// Parses a share of the seeds.
pub fn share(text: &str) -> Result<Ratio, String> {
    host::unit::parse_ratio(text)
}

fn branches(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|n| (1..=10_000).contains(n));
    number.ok_or_else(|| format!("`{text}` is not a number of branches: 1 to 10000"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn seeds_are_half_open_and_never_empty() {
        assert_eq!(seeds("0..200"), Ok(0..200));
        assert_eq!(seeds("0x10..0x20"), Ok(16..32));
        assert_eq!(seeds("1_000..2_000"), Ok(1000..2000));
        assert!(seeds("5..5").unwrap_err().contains("no seed"));
        assert!(seeds("9..5").unwrap_err().contains("no seed"));
        assert!(seeds("0..=5").unwrap_err().contains("half-open"));
        assert!(seeds("7").unwrap_err().contains("0..200"));
        assert!(seeds("0..-1").is_err());
        assert!(seed("18446744073709551616").is_err());
    }

    proptest! {
        #[test]
        fn no_range_panics(text in ".{0,30}") {
            let _ = seeds(&text);
            let _ = setting(&text);
        }

        #[test]
        fn every_range_survives_printing(a in 0..u64::MAX, n in 1u64..1_000_000) {
            let range = a..a.saturating_add(n);
            prop_assert_eq!(seeds(&format!("{}..{}", range.start, range.end)), Ok(range));
        }
    }
}
