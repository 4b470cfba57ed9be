//! The list of the built-in workloads. Each is one file, in the crate of its subject:
//!
//! | directory | clients of | Cargo feature |
//! | --- | --- | --- |
//! | `workloads/generic/` | any node | always built |
//! | `sim/systems/programs/` | programs | always built |
//! | `sim/systems/store/` | the key-value store | `store` |
//! | `sim/systems/broker/` | the Kafka-compatible broker | `broker` |
//! | `sim/systems/grid/` | the data grid | `grid` |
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

use std::sync::Arc;

use seed::registry::Definition;
use seed::workload::Workload;

/// Returns the registry entries of all workloads of the enabled features, in alphabetical order.
pub fn definitions() -> Vec<Definition<Arc<dyn Workload>>> {
    let subjects = [
        generic_workloads::definitions(),
        program_system::workloads(),
        #[cfg(feature = "store")]
        store_system::workloads::definitions(),
        #[cfg(feature = "broker")]
        broker_system::workloads::definitions(),
        #[cfg(feature = "grid")]
        grid_system::workloads::definitions(),
    ];
    let mut words: Vec<_> = subjects.into_iter().flatten().collect();
    words.sort_by_key(|workload| workload.word);
    words
}
