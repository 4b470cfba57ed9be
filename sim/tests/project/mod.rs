//! Tests of the repository itself: its manual, profiles, results and rules.

mod bench_table;
mod chapter;
mod claims;
mod fits;
mod guide;
mod installed;
mod lint;
mod long_results;
mod measured;
mod profiles;
mod reference;
pub mod tidy;
mod transcripts;
