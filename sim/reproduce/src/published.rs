//! The figures of published reports beside simulated ones.
//!
//! A scenario claims rows of a report. Each scenario that claims a row, or that a row names, runs under its
//! `claim_seeds`, and the rows are scored as [`kernel::claims::accept`] defines. All claims are audited before the
//! first run: a constant that was fitted on a row that does not exist is a data error.
//!
//! A row outside its interval, or a broken order, is a finding and not a failure. Only runs fail, with the exit
//! code that a sweep of their scenario would give. A scaled-down scenario runs at full scale unless
//! [`Config::scaled`] is set; fits and sensitivities always use the scaled-down model.

mod fit;
mod json;
mod run;
pub(crate) mod score;
pub(crate) mod selection;
mod sensitivity;
pub(crate) mod summary;
mod text;

pub use json::json;
pub use run::{Config, Reproduction, run};
pub use text::{diagnostics, text};
