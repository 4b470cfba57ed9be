//! Finds a heartbeat interval and an election timeout for the user's hosts. Settings are *stable*
//! if no seed has an election, either from the hosts' own tail latencies or from any
//! [`TolerableFault`]. Among the stable settings, those with the shortest time without a leader
//! after a crash are recommended, in the syntax of one of the [`systems`](crate::systems).
//!
//! The inputs are turned into ordinary scenarios and studies in a directory (`case`, `trial`), and
//! `search` chooses their cells. The search runs in rounds with increasing numbers of seeds until
//! its time is up. The result is that of the last complete round, and depends only on that round's
//! seeds. Runs are cached, so a repeated search gets further.
//!
//! Not modelled: snapshots, and any other work of a node besides writes; see `study --vary`.

mod case;
mod disruption;
mod json;
mod layout;
mod outcome;
mod run;
mod search;
mod trial;

pub use disruption::TolerableFault;
pub use outcome::TimeoutTuningResult;
pub use run::{TimeoutTuner, TuneConfig};
