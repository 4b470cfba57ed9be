//! Compares the figures in published reports with simulated ones.
//!
//! A row is one figure in a report. A scenario *claims* a row with a `[[claim]]` table. Each
//! scenario that claims a row, or that a row refers to, runs with its `claim_seeds`, and the rows
//! are scored as [`runner::claims::accept`] defines. All claims are validated before the first run:
//! for example, a constant that was fitted on a nonexistent row is a data error.
//!
//! A row outside its interval, or an order that does not hold, is a result and not a failure. Only
//! failed runs affect the exit code, as they would in a sweep. A scaled-down scenario runs at full
//! scale unless [`ReproductionConfig::uses_reduced_scale`] is set. Fitting and sensitivity analysis
//! always use the scaled-down size.

mod fit;
mod json;
mod run;
pub(crate) mod score;
pub(crate) mod selection;
mod sensitivity;
pub(crate) mod summary;
mod text;

pub use json::render_json;
pub use run::{ClaimReproductionResult, ReproductionConfig, run_reproduction};
pub use text::{render_diagnostics, render_text};
