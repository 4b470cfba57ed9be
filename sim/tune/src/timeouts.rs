//! Finds the heartbeat and election timeout that hold on the user's machines. Settings *hold* if neither the
//! machine's own tail latencies nor any [`Trouble`] costs the leader in any seed. Of those that hold, the ones
//! with the shortest time without a leader after a crash are recommended, in the terms of one of the
//! [`systems`](crate::systems).
//!
//! The question becomes ordinary scenarios and studies in a directory (`case`, `trial`), and `search` chooses
//! their cells. It is answered in rounds of more and more seeds until the time is up; the last complete round
//! is the result, which depends on its seeds alone. Runs are stored, so a second search gets further.
//!
//! Not modelled: snapshots, and anything else that a node does besides writing; see `study --vary`.

mod case;
mod json;
mod layout;
mod outcome;
mod run;
mod search;
mod trial;
mod trouble;

pub use outcome::TuneResult;
pub use run::{TuneConfig, Tuner};
pub use trouble::Trouble;
