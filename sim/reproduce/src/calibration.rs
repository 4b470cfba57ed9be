//! Measures the CPU cost of node operations on this machine.
//!
//! A benchmark is one kind of work at one input size. It runs on a real host and is repeated until
//! a round lasts 2 ms. The rounds of all benchmarks are interleaved, so a temporary slowdown of the
//! machine affects them equally. The cost of a kind of work is a linear fit through the medians at
//! its sizes.
//!
//! Not modelled: cold caches and a busy machine.

mod cost;
mod environment;
mod measure;
mod profile;
mod text;

pub use cost::MeasuredCosts;
pub use measure::run_calibration;
pub use profile::{check_output_file_name, render_profile_toml};
pub use text::render_calibration;
