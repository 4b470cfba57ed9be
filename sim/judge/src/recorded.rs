//! Histories recorded by other tools as a sequence of invocations and completions, as written by
//! Jepsen, Maelstrom and porcupine's tests. `Sniffer` detects the format, and `Recording` parses
//! the lines and pairs the events. `Recording::judge` determines the model, the verdict and the
//! shortest failing prefix. Lines of Wavetank's own JSONL are handled here if `crate::parse` does
//! not support their model.
//!
//! The caller handles files, gzip and clocks.

mod counts;
mod cycle;
mod dialect;
mod edn;
mod entry;
mod infer;
mod json;
mod jsonl;
mod models;
mod options;
mod order;
mod picture;
mod precedence;
mod print;
mod recording;
mod report;
mod view;

pub use counts::Counts;
pub use dialect::{Dialect, Sniffer};
pub use edn::{brief, value};
pub use entry::{Entry, Kind};
pub use jsonl::{Line, line};
pub use options::{Consistency, Model, Options};
pub use picture::{Bar, picture, round, tame};
pub use recording::Recording;
pub use report::{Report, Violation};
