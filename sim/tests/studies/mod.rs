//! Tests of the tools that choose settings: `study`, `tune`, `probe` and `compare`.

mod compare;
mod cut_off;
mod intervals;
mod overrides;
pub mod probe;
mod study;
mod tune;
mod tune_scenario;
