//! Checks whether the simulator's models predict this host's behaviour. One scenario is run by real
//! processes (`real`) and in simulation, with the same node and client code: steady writes, then
//! `kill -9` of one leader after another. The simulation uses what [`probe`](crate::probe)
//! measures between the real runs, and the CPU time of a Raft step in them (`cores`), but none of
//! the metrics that are compared. The comparison is then repeated with slower fsyncs, and with
//! slower links. Each of these changes is simulated before it is run on the real cluster.
//!
//! All members share this host's disk, so fsync latency is measured with one concurrent writer per
//! member.
//!
//! Not supported: members on several hosts, and power losses.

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
pub use network::NetworkMode;
pub use outcome::CompareResult;
pub use run::RealVsSimComparison;
pub use serve::run_if_child_process;
