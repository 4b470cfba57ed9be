//! Integration tests of the `wavetank` binary and of in-process clusters, grouped by subject. They
//! share one test binary, so that the dependencies are linked once and both cores stay busy until
//! the last test finishes.

mod debugging;
mod end_to_end;
mod input;
mod nodes;
mod performance;
mod plants;
mod programs;
mod project;
mod structure;
mod studies;
mod support;
mod sweeps;
#[allow(dead_code)]
#[path = "../main.rs"]
mod tank;
mod unexercised;
mod verdicts;

use support::{bystander, c_compiler, excerpt, pages, planted, program, seeds, test_dir, update};
