//! Tests of many runs: sweeps, their workers and reports, and determinism.

mod baseline;
mod budget;
mod early_failures;
mod findings;
mod interrupt;
mod library;
mod origins;
mod replay;
mod runner;
mod verify;
