//! Tests the way from a failing seed to its cause: shrinking, branches, reports, notes, sanitizer
//! findings, logs, gdb, and saved scenarios that replay elsewhere.

mod branches;
mod break_on;
mod cancellation;
mod confirmed_advice;
mod failure_reports;
mod first_cause;
mod gdb;
mod kept_plans;
mod logs;
mod notes;
mod project;
pub mod recorded;
mod saved_storms;
mod shrink;
mod shrink_programs;
