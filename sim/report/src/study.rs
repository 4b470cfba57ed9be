//! Reports of a study: `text` for the terminal, `html`, `json`, `csv`, and `charts` for the Pareto front and
//! the heat maps. None depends on wall clocks or on how the runs were scheduled, so the same program and seeds
//! give the same bytes.

mod charts;
mod conclusions;
mod csv;
mod html;
mod json;
mod progress;
mod text;

pub use charts::map_file;
pub use conclusions::StudyReport;
pub use progress::progress;
pub use text::interval;
