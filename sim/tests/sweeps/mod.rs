//! Tests of many runs: sweeps, their workers and reports, and determinism.

mod anchors;
mod baseline;
mod budget;
mod causes;
mod early_failures;
mod findings;
mod fleet;
mod interrupt;
mod library;
mod origins;
mod replay;
mod runner;
mod store;
mod stored_formats;
mod unwritable;
mod verify;
