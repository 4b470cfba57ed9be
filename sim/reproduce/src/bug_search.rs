//! Counts the seeds that the default sweep needs to catch each injected bug.
//!
//! The default sweep of a node cycles through its scenarios named `swarm*`. No scenario or check is
//! tailored to a bug: the first failure of any kind counts as catching it (a *catch*). The seeds
//! are split into 20 disjoint ranges, and the search of a range ends at its first catch, which
//! gives 20 independent waiting times for each bug.
//!
//! Ranges are interleaved across bugs, so a search that runs out of time still has results for all
//! of them. A seed that cannot be run is not a miss: it ends the search with an error.

mod json;
mod range;
mod result;
mod search;
mod target;
mod text;

pub use json::render_json;
pub use result::BugSearchResult;
pub use search::{BugSearch, BugSearchConfig, BugSearchHandle};
pub use text::render_text;
