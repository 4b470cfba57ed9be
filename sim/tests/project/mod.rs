//! Tests of the repository itself: its manual, profiles, results and rules.

mod bench_table;
mod claims;
mod lint;
mod long_results;
mod measured;
mod profiles;
pub mod tidy;
mod transcripts;
mod tutorial;
