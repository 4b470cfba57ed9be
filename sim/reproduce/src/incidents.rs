//! Published outages that scenarios reenact, found by symptom.
//!
//! Listing them runs nothing unless [`Query::run`] is set: the symptoms in the list are those that the scenario
//! must show in a sweep. A single incident is always run, beside its cure.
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
