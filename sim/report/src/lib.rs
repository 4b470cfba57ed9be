//! Renders typed results for users and CI jobs: terminal text, HTML, SVG, Perfetto traces, JUnit
//! and Markdown. This crate runs no simulations.
//!
//! Results go to stdout; progress and diagnostics go to stderr. The crate is internal to the
//! command-line tools, and its API may change in any version.
//!
//! # Example
//!
//! A [`layout::ReportDocument`] is built once, and rendered both as terminal text and as HTML:
//!
//! ```no_run
//! use report::layout::{ReportDocument, SectionPart};
//! use report::terminal::ColourMode;
//!
//! let mut document = ReportDocument::new("Election timeouts");
//! let text = SectionPart::Text("A timeout of 1 s is stable.".to_string());
//! document.add_section("Result", [text]);
//! print!("{}", document.render_text(ColourMode::for_stdout()));
//! document.write_html(std::path::Path::new("timeouts.html"))?;
//! # Ok::<(), kernel::error::Error>(())
//! ```

pub mod cause;
pub mod chart;
pub mod check_program;
pub mod crash;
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
