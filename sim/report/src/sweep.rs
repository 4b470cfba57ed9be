//! Reports of a sweep, each rendered from a [`SweepResult`](sweep::SweepResult): `summary`
//! for the terminal, `json`, `html`, and `findings` for CI jobs, which has one module per format.

mod baseline;
mod coverage;
mod failures;
mod findings;
mod github;
mod html;
mod json;
mod markdown;
mod reason;
mod saved_plans;
mod search;
pub mod suite;
mod summary;
mod swarm_table;

pub use baseline::BaselineReporter;
pub use findings::{CiFiles, CiReporter};
pub use html::SweepHtmlReport;
pub use json::render_summary_json_line;
pub use summary::SweepSummary;
pub use swarm_table::SwarmTable;
