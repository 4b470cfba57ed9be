//! The flags and value parsers that several commands share. A command's own flags are in its file.

mod aimed_seed;
mod changes;
mod debug;
mod findings;
pub mod machine;
mod runner;
mod search;
mod values;

use clap::ValueEnum;

pub(crate) use aimed_seed::expand_aimed_seed;
pub use changes::{CheckFlags, RunOverrideArgs};
pub use debug::{GdbProcessArg, ProgramDebugArgs, StopArg};
pub use findings::CiReportArgs;
pub use runner::{InconclusiveLimitArgs, SweepRunnerArgs};
pub use search::SearchArgs;
pub(crate) use search::{detached_file_error, word_after_search};
pub(crate) use values::{crash_model_parser, parse_env_var, parse_memory_limit};
pub use values::{parse_seed, parse_seed_range, setting};

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable text.
    Human,
    /// One JSON object per line.
    Json,
}
