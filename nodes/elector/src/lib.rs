//! An election-only node: the Raft driver around an empty state machine, with no client port.
//! Published election results (the Raft paper, section 9.3; Ongaro's dissertation, chapter 9) were
//! measured on such clusters. One seed takes a millisecond or two.
//!
//! Each host gets an initial log at its first boot. The logs are all equally long, shorter on the
//! largest minority, or of a different length on each host. The assignment is fixed: hosts are
//! otherwise identical, so randomising it would gain nothing. Some hosts can be absent for the
//! whole run, as if they had failed long ago.
//!
//! Not supported: commands, clients and snapshots. The log holds only the entries that leaders
//! append themselves.
//!
//! # Example
//!
//! In this scenario, five servers start together and elect a leader:
//!
//! ```toml
//! title = "Five servers elect a leader"
//! profile = "ssd_lan"
//! boot = "0ns"
//! duration = "10s"
//!
//! [cluster]
//! node = "elector"
//! hosts = 5
//!
//! [[workload]]
//! kind = "await_leader"
//! lasts = "2s"
//!
//! [check]
//! always = ["election_safety"]
//! ```

pub mod config;
pub mod event;
mod node;

pub use config::{Config, ElectorSettings};
pub use node::run;

/// The bugs that can be injected into this node: those of the Raft driver.
pub const INJECTED_BUGS: &[(&str, &str)] = raft_driver::PLANTS;

/// The names of all events that this node emits.
pub const EVENT_NAMES: &[&[&str]] =
    &[raft_driver::event::RaftEvent::WORDS, event::ElectorEvent::WORDS];
