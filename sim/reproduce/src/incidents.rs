//! Finds published outages by symptom, and runs the scenarios that reproduce them.
//!
//! Listing incidents runs nothing unless [`Query::run`] is set: the listed symptoms are those that
//! the scenario must show in a sweep. An incident that is selected by name is always run, with and
//! without its fix.
//!
//! Not modelled: scale. A threshold that suits a run of seconds may not suit an outage of hours.

mod json;
mod keywords;
mod observed;
mod pair;
mod query;
mod text;

pub use json::json;
pub use query::{Matches, Query, find};
pub use text::text;
