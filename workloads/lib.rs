//! Workloads, in directories by subject. Each is one file, which a scenario's `[[workload]]` may
//! name. A directory's `mod.rs` lists its workloads.
//!
//! | directory | clients of | Cargo feature |
//! | --- | --- | --- |
//! | `generic/` | any node or program | always built |
//! | `store/` | the key-value store | `store` |
//! | `broker/` | the Kafka-compatible broker | `broker` |
//! | `grid/` | the data grid | `grid` |
//!
//! All features are on by default.
//!
//! A workload issues requests through the node's client library and records each request and
//! response on the client's host. It does not depend on faults or checks.
//!
//! # Supported API
//!
//! The list of definitions for a registry, and the workloads' names and settings. Their types are
//! private.
//!
//! # Example
//!
//! This scenario entry has ten clients write 1 KB values to the store, with a pause between writes:
//!
//! ```toml
//! [[workload]]
//! kind = "kv_write"
//! clients = 10
//! value = "1KB"
//! count = 2000
//! think = "10ms..30ms"
//! ```

#[macro_use]
mod macros;

mod common;

#[cfg(feature = "broker")]
mod broker;
mod generic;
#[cfg(feature = "grid")]
mod grid;
#[cfg(feature = "store")]
mod store;

use std::sync::Arc;

use seed::registry::Definition;
use seed::workload::Workload;

/// Returns the registry entries of all workloads of the enabled features, in alphabetical order.
pub fn definitions() -> Vec<Definition<Arc<dyn Workload>>> {
    let subjects = [
        generic::definitions(),
        #[cfg(feature = "store")]
        store::definitions(),
        #[cfg(feature = "broker")]
        broker::definitions(),
        #[cfg(feature = "grid")]
        grid::definitions(),
    ];
    let mut words: Vec<_> = subjects.into_iter().flatten().collect();
    words.sort_by_key(|workload| workload.word);
    words
}
