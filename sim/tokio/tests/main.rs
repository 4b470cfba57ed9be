//! Tests of the simulated tokio, through its public API.

mod escapes;
mod files;
mod harness;
mod madsim_code;
mod network;
mod register;
mod runtime;
mod scripts;
mod support;
mod verdicts;
