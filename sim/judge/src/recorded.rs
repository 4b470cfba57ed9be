//! Histories as other programs record them: one event after another, a call or its return, as Jepsen,
//! Maelstrom and porcupine's tests write them. `Sniffer` tells the dialect, `Recording` takes the lines and
//! pairs the events, and `Recording::judge` finds the model, the verdict and the shortest prefix that shows
//! it. Lines of this program's own JSONL come here if their model is one that `crate::parse` does not know.
//!
//! Left out: files, gzip and clocks, which are the caller's.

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
