//! Finds published outages by symptom, and runs the scenarios that reproduce them.
//!
//! Listing incidents runs nothing unless [`IncidentQuery::run_matches`] is set: the listed symptoms
//! are those that the scenario must show in a sweep. An incident that is selected by name is always
//! run, with and without its fix.
//!
//! Not modelled: scale. A threshold that suits a run of seconds may not suit an outage of hours.

mod json;
mod keywords;
mod observed;
mod pair;
mod query;
mod text;

pub use json::render_json;
pub use query::{IncidentMatches, IncidentQuery, find_incidents};
pub use text::render_incidents;
