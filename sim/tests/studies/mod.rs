//! Tests of the tools that choose settings: `study`, `tune`, `probe` and `compare`.

mod compare;
mod cut_off;
mod intervals;
pub mod probe;
mod study;
mod tune;
