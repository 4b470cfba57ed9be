//! Renders typed results for users and CI jobs: terminal text, HTML, SVG, Perfetto traces, JUnit
//! and Markdown. This crate runs no simulations.
//!
//! Results go to stdout; progress and diagnostics go to stderr. The crate is internal to the
//! command-line tools, and its API may change in any version.
//!
//! # Example
//!
//! A [`layout::Layout`] is built once, and rendered both as terminal text and as HTML:
//!
//! ```no_run
//! use report::layout::{Layout, Part};
//! use report::terminal::Paint;
//!
//! let mut layout = Layout::new("Election timeouts");
//! layout.section("Result", [Part::Text("A timeout of 1 s is stable.".to_string())]);
//! print!("{}", layout.text(Paint::stdout()));
//! layout.write(std::path::Path::new("timeouts.html"))?;
//! # Ok::<(), kernel::error::Error>(())
//! ```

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
