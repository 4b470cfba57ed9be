//! Turns typed results into what people and CI jobs read: terminal text, HTML, SVG, Perfetto traces, JUnit
//! and Markdown. It runs nothing.
//!
//! Results go to stdout and everything about them to stderr. This crate serves the command line and the tools
//! behind it; its interface may change with any version.

pub mod cause;
pub mod chart;
pub mod check_program;
pub mod diff;
pub mod explain;
pub mod glossary;
pub mod histories;
pub mod html;
pub mod interrupt;
pub mod layout;
pub mod list;
pub mod log;
pub mod progress;
pub mod run;
pub mod show;
pub mod shrink;
pub mod state;
pub mod study;
pub mod sweep;
pub mod table;
pub mod terminal;
pub mod text;
pub mod tour;
pub mod verify;
