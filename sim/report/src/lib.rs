//! Renders typed results for users and CI jobs: terminal text, HTML, SVG, Perfetto traces and
//! Markdown. This crate runs no simulations.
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
//! # Ok::<(), runner::error::Error>(())
//! ```

pub mod chart;
pub mod diff;
pub mod glossary;
pub mod html;
pub mod layout;
pub mod markdown;
pub mod progress;
pub mod run;
pub mod shrink;
pub mod sweep;
pub mod table;
pub mod terminal;
pub mod text;
pub mod verify;
