//! The flags and value parsers that several commands share. A command's own flags are in its file.

mod changes;
mod findings;
pub mod machine;
mod runner;
mod values;

use clap::ValueEnum;

pub use changes::{ChangeArgs, CheckFlags};
pub use findings::FindingsArgs;
pub use runner::{Runner, ToleranceArgs};
pub use values::{seed, seeds, setting, size};

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    Human,
    /// One JSON object per line.
    Json,
}
