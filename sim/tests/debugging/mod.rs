//! Tests the way from a failing seed of a program to its faulty line: notes, sanitizer findings,
//! logs, gdb, and saved scenarios that replay elsewhere.

mod gdb;
mod logs;
mod notes;
mod project;
mod saved_storms;
