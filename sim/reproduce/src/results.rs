//! Generates the `results/` directory, or checks that it is up to date.
//!
//! It has a page for each scenario with `[shows]` or `[measure]`, for each published report and for each study,
//! and an index. No file depends on the wall clock or on the machine, so a check compares them byte by byte.
//! Digests are masked, because they change with every change of code.

mod diff;
mod directory;
mod index;
mod markdown;
mod report_page;
mod scenario_page;
mod stamp;
mod study_page;
mod update;

pub use directory::Change;
pub use scenario_page::SEED;
pub use study_page::update_study;
pub use update::{Config, Totals, update};
