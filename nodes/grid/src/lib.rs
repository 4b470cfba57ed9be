//! A table of rows in partitions, each behind a Raft group, on nodes that keep pages in memory and write
//! them out by checkpoints: what the report `datastreamer` loaded twenty million rows into. [`run`] is the
//! node, called at each boot; [`client::Client`] talks to it. It runs in simulation only: there is no
//! program that serves it for real.
//!
//! What is real: every batch goes through a client's connection, the log and the state machine of its
//! partition's group; leases through a group of their own; every page that a row touches is found, dirtied,
//! replaced, checkpointed and brought to its place, by the bytes.
//! What is derived: a row's contents follow from its number, a page's from the rows on it. So bodies,
//! pages and files are as long as they would be and hold zeroes, and after a crash the table is made
//! again from the log, which is never cut. A load may write its rows out instead (`contents = "written"`):
//! then messages, logs, tables, pages, indices and files hold them byte for byte, whoever reads a partition
//! compares them, and every measure is the same. A page that is replaced while it awaits its checkpoint is
//! written then and by the checkpoint again, and one that is read again costs that and is not read for what
//! it says.
//!
//! What is promised: a batch that was acknowledged survives the crash of any node, and a loss of power only
//! where a majority of its replicas keeps power. Logs of partitions are synced when a checkpoint needs it,
//! as in the system that this is modelled on; with one replica a power loss takes what came since.

mod alive;
mod call;
mod checkpoint;
pub mod client;
pub mod config;
pub mod event;
mod flush;
mod lease;
mod link;
mod machine;
mod memory;
mod meta;
mod node;
mod patience;
mod place;
mod region;
pub mod rows;
mod serve;
mod shelf;
mod store;
pub mod stream;
mod throttle;
mod tree;
mod updater;
mod wire;

pub use config::Config;
pub use node::run;
pub use place::META;

/// Deliberate defects that checks must catch. Those of consensus are sought in other nodes.
pub const PLANTS: &[(&str, &str)] = &[
    ("batch_lost_at_checkpoint", "a batch that is applied while a checkpoint runs is left out"),
    ("entries_made_again", "rows that came again are entered into the indices again"),
    ("dirty_limit_passed", "writers stop when 97 % of the pages are dirty, not 90 %"),
    ("unavailable_said_again", "a node warns of every command that nobody of a group answers"),
    ("leases_asked_twice", "each look at the leases asks for an update twice"),
    ("lease_passed_early", "what a silent node is primary for passes on before its lease ends"),
    ("room_untold", "writers that wait for room in memory are not told that there is some"),
    ("demand_ignored", "a client makes rows whether or not anybody asked for them"),
];

/// Every event that a node records, by word.
pub const EVENTS: &[&[&str]] = &[raft_driver::event::RaftEvent::WORDS, event::GridEvent::WORDS];

/// Bytes of a page.
const PAGE: u64 = 16 * 1024;
