//! A data grid: a partitioned table with one Raft group per partition. Nodes keep pages in memory
//! and write them to disk in checkpoints. It models the system that the `datastreamer` report
//! loaded with twenty million rows. [`run`] is the node's entry point, called at each boot, and
//! [`client::Client`] is its client. It runs only in simulation; there is no standalone server.
//!
//! **Executed in full:** every batch passes through a client connection and through the log and
//! state machine of its partition's Raft group. Leases go through a separate group. Every page that
//! a row touches is looked up, dirtied, evicted, checkpointed and compacted, with exact byte
//! counts.
//!
//! **Derived:** a row's contents are a function of its number, and a page's contents a function of
//! its rows. Bodies, pages and files therefore have their real length but hold zeroes. After a
//! crash the table is rebuilt from the log, which is never truncated. With `contents = "written"`,
//! the workload materialises its rows instead. Messages, logs, tables, pages, indices and files
//! then hold the real bytes, a partition scan verifies them, and all metrics stay the same. A page
//! that is evicted while it awaits its checkpoint is written twice, on eviction and by the
//! checkpoint. Reloading a page costs a disk read, but the bytes read are not used.
//!
//! **Durability:** an acknowledged batch survives the crash of any node. It survives a power loss
//! only if a majority of its replicas keeps power. As in the modelled system, partition logs are
//! fsynced when a checkpoint requires it. With one replica, a power loss discards everything
//! written since then.
//!
//! # Example
//!
//! A built-in scenario streams rows into the grid:
//!
//! ```sh
//! # Load a million rows, at a scale of 1:20.
//! cargo wavetank run stream_5000x4_index_before
//!
//! # Load all twenty million.
//! cargo wavetank run stream_5000x4_index_before --set scale=1
//! ```

mod call;
mod checkpoint;
pub mod client;
pub mod config;
pub mod event;
mod flush;
mod lease;
mod link;
mod liveness;
mod memory;
mod meta;
mod node;
mod page_contents;
mod placement;
mod region;
pub mod rows;
mod serve;
mod state_machine;
mod store;
pub mod stream;
mod throttle;
mod timeout;
mod tree;
mod updater;
mod wire;

pub use config::Config;
pub use node::run;
pub use placement::META_GROUP_ID;

/// Injectable bugs that the checks must catch. Raft bugs are tested with other nodes.
pub const INJECTED_BUGS: &[(&str, &str)] = &[
    ("batch_lost_at_checkpoint", "a batch applied during a checkpoint is dropped"),
    ("entries_made_again", "resent rows are inserted into the indices twice"),
    ("dirty_limit_passed", "writers block when 97% of the pages are dirty instead of 90%"),
    (
        "unavailable_said_again",
        "a node repeats its warning for every command that no replica responds to",
    ),
    ("leases_asked_twice", "each lease check sends its update twice"),
    (
        "lease_passed_early",
        "the partitions of an unresponsive primary are reassigned before its leases expire",
    ),
    ("room_untold", "writers waiting for page memory are not woken when it becomes available"),
    ("demand_ignored", "a client produces rows regardless of demand (no backpressure)"),
];

/// The names of all events that a grid node emits.
pub const EVENT_NAMES: &[&[&str]] =
    &[raft_driver::event::RaftEvent::WORDS, event::GridEvent::WORDS];

/// The page size in bytes.
const PAGE_BYTES: u64 = 16 * 1024;
