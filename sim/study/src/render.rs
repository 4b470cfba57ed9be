//! Reports of a study: `text` for the terminal, `html`, `json`, `csv`, and `charts` for the Pareto
//! front and the heat maps. None depends on wall-clock time or on the order in which runs finished,
//! so the same build and seeds give identical output.

mod charts;
mod conclusions;
mod csv;
mod html;
mod json;
mod progress;
mod text;

pub use charts::heat_map_file_name;
pub use conclusions::StudyReport;
pub use progress::progress_callback;
pub use text::format_mean_with_interval;
