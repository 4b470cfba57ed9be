//! A replicated configuration store on one Raft group, for values of a kilobyte to a few megabytes.
//! It supports put, delete, compare-and-set, get and range. A command is acknowledged after the
//! state machine has applied it, and a read is served after the leader has confirmed its leadership
//! with a majority or under a lease, so both are linearizable. Other nodes redirect clients to the
//! leader. A retried command is applied only once: see `session`.
//!
//! [`run`] runs a node and is called at each boot; [`client::Client`] is its client. Not supported:
//! watches, multi-key transactions.
//!
//! # Example
//!
//! A client writes a key and reads it back:
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use bytes::Bytes;
//! use host::{Host, Members};
//! use store::client::{Client, GetResult, Outcome};
//!
//! async fn put_and_get(host: Host, members: Members) {
//!     let client_id = 1;
//!     let op_id = 1;
//!     let timeout = Duration::from_secs(5);
//!     let mut client = Client::new(host, members, client_id);
//!     let outcome = client.put(b"mode", op_id, Bytes::from_static(b"fast"), timeout).await;
//!     assert!(matches!(outcome, Outcome::Ok { .. }));
//!     if let GetResult::Value { version, value, .. } = client.get(b"mode", timeout).await {
//!         println!("version {version}: {value:?}");
//!     }
//! }
//! ```

pub mod audit;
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
mod requester;
mod server;
mod session;
mod table;
mod wire;

pub use config::{Config, StoreSettings};

/// The names and descriptions of the bugs that can be injected into the store and its Raft driver
/// to test the checks.
pub const INJECTED_BUGS: &[(&str, &str)] = &host::concat_bug_lists::<
    { raft_driver::PLANTS.len() + plants::PLANTS.len() },
>(raft_driver::PLANTS, plants::PLANTS);

/// The names of all events that a store node emits.
pub const EVENT_NAMES: &[&[&str]] =
    &[raft_driver::event::RaftEvent::WORDS, event::StoreEvent::WORDS];

pub use server::run;
