//! The output of `judge`: a line of JSON per history, or a table followed by the operations around
//! each violation.

mod details;
mod json;
mod table;

pub use json::render_verdict_json;
pub use table::HistoryVerdictTable;
