//! A replicated configuration store: keys with values of a kilobyte to some megabytes, behind one
//! Raft group: put, delete, compare-and-set, get and range. Commands answer when the state machine
//! has done them, reads when the leader has asked a majority or holds a lease, so both are
//! linearizable; a node that does not lead says who does. A command is done once however often its
//! client sends it: see `session`.
//!
//! [`run`] is the node, called at each boot; [`client::Client`] talks to it. Left out: watches,
//! transactions over several keys.

mod ask;
mod batch;
mod buffers;
pub mod client;
mod command;
pub mod config;
mod connection;
mod encoding;
pub mod event;
mod machine;
mod pages;
mod plants;
mod proposal;
mod server;
mod session;
mod table;
mod wire;

pub use config::{Config, Own};

/// Deliberate defects that checks must catch, each with what it does: consensus' and the store's.
pub const PLANTS: &[(&str, &str)] = &host::joined::<
    { raft_driver::PLANTS.len() + plants::PLANTS.len() },
>(raft_driver::PLANTS, plants::PLANTS);

/// Every event that a store node records, by word.
pub const EVENTS: &[&[&str]] = &[raft_driver::event::RaftEvent::WORDS, event::StoreEvent::WORDS];

pub use server::run;
