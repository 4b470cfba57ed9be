//! Turns typed results into what people and CI jobs read: terminal text, HTML, SVG, Perfetto traces, JUnit
//! and Markdown. It runs nothing.
//!
//! Results go to stdout and everything about them to stderr. This crate serves the command line and the tools
//! behind it; its interface may change with any version.

pub mod chart;
pub mod glossary;
pub mod html;
pub mod interrupt;
pub mod layout;
pub mod progress;
pub mod run;
pub mod shrink;
pub mod study;
pub mod sweep;
pub mod table;
pub mod terminal;
pub mod text;
