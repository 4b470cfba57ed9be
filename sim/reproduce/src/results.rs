//! Generates the `results/` directory, or checks that it is up to date.
//!
//! It has a page (a text or Markdown file) for each scenario with `[shows]` or `[measure]`, for
//! each published report and for each study, plus an index. No file depends on the wall clock or on
//! the machine, so `--check` compares them byte by byte. They have no digests or counts of
//! events, because most code changes alter those.

mod diff;
mod directory;
mod index;
mod markdown;
mod report_page;
mod scenario_page;
mod stamp;
mod study_page;
mod update;

pub use directory::OutdatedResultFile;
pub use scenario_page::EXAMPLE_SEED;
pub use study_page::update_study;
pub use update::{UpdateResultsConfig, UpdateResultsTotals, update_results};
