//! Checks whether the models predict this machine. One scenario is run by real processes (`real`) and in
//! simulation, with the same node and client code: steady writes, then `kill -9` of one leader after another.
//! The simulation knows nothing of the real runs, only what [`probe`](crate::probe) measures between them.
//! Then fsyncs are slowed down, and then links; each effect is simulated before it is run.
//!
//! Members share this machine's disk, so fsyncs are measured from all of them concurrently.
//!
//! Not supported: members on several machines, and power losses.

mod config;
mod cores;
mod json;
mod layout;
mod member;
mod network;
mod outcome;
mod real;
mod relay;
mod run;
mod script;
mod serve;

pub use config::CompareConfig;
pub use network::Links;
pub use outcome::CompareResult;
pub use run::Comparison;
pub use serve::serve_if_child;
