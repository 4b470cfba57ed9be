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
pub(crate) mod error;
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
pub(crate) mod report;
mod view;

pub use counts::CheckedOpCounts;
pub use dialect::{Dialect, Sniffer};
pub use edn::{abbreviated_edn, parse_value};
pub use entry::{JepsenEvent, JepsenEventType};
pub use jsonl::{Line, parse_line};
pub use options::{Consistency, Model, Options};
pub use picture::{Bar, anomaly_bars, escape_and_truncate, render_diagram};
pub use recording::Recording;
pub use report::{Report, Violation};
