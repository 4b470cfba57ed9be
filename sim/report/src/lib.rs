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
//! # #[cfg(feature = "full")] {
//! use report::layout::{ReportDocument, SectionPart};
//! use report::terminal::ColourMode;
//!
//! let mut document = ReportDocument::new("Election timeouts");
//! let text = SectionPart::Text("A timeout of 1 s is stable.".to_string());
//! document.add_section("Result", [text]);
//! print!("{}", document.render_text(ColourMode::for_stdout()));
//! document.write_html(std::path::Path::new("timeouts.html"))?;
//! # }
//! # Ok::<(), runner::error::Error>(())
//! ```

#![cfg_attr(not(feature = "full"), allow(dead_code, reason = "helpers of the omitted modules"))]

// The same items as in `kernel`, which would always build the tracer.
extern crate runner as kernel;

#[cfg(feature = "full")]
pub mod cause;
#[cfg(feature = "full")]
pub mod chart;
#[cfg(feature = "full")]
pub mod check_program;
#[cfg(feature = "full")]
pub mod crash;
#[cfg(feature = "full")]
pub mod csv;
pub mod diff;
#[cfg(feature = "full")]
pub mod explain;
pub mod glossary;
#[cfg(feature = "full")]
pub mod histories;
pub mod html;
#[cfg(feature = "full")]
pub mod interrupt;
#[cfg(feature = "full")]
pub mod layout;
#[cfg(feature = "full")]
pub mod list;
#[cfg(feature = "full")]
pub mod log;
pub mod markdown;
pub mod progress;
#[cfg(feature = "full")]
pub mod reference;
pub mod run;
#[cfg(feature = "full")]
pub mod run_json;
#[cfg(feature = "full")]
pub mod show;
pub mod shrink;
#[cfg(feature = "full")]
pub mod state;
#[cfg(feature = "full")]
pub mod study;
pub mod sweep;
pub mod table;
pub mod terminal;
pub mod text;
#[cfg(feature = "full")]
pub mod tour;
pub mod verify;
