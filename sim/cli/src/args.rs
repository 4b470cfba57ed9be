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

/// For whom the output is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people.
    Human,
    /// For machines: one JSON object per line.
    Json,
}
