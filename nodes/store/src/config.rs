//! The store's settings, which form one flat list of keys with the Raft settings. Most of them
//! choose between mechanisms found in real stores. The defaults uphold all guarantees. Not
//! supported: per-key settings.

use std::time::Duration;

use host::unit::Size;

host::settings! {
    /// How values are encoded in the log.
    pub enum ValueEncoding { Raw = "raw", Json = "json", Lz4 = "lz4" }

    /// How commands are proposed.
    pub enum ProposalMode { Direct = "direct", Batched = "batched" }

    /// Where values are stored.
    pub enum TableStorage { Memory = "memory", Pages = "pages" }

    /// How buffers for values in transit are allocated.
    pub enum BufferAllocation { Pooled = "pooled", Fresh = "fresh" }

    /// The in-memory encoding of strings.
    pub enum StringEncoding { Utf8 = "utf8", Utf16 = "utf16" }

    /// When a graceful shutdown closes the table.
    pub enum TableCloseTiming { Drains = "drains", AtOnce = "at_once" }

    /// The store's settings, other than those of Raft.
    pub struct StoreSettings {
        /// Maximum size of a value.
        max_value: Size = "2MB", "1B..16MiB";
        /// Maximum outstanding requests per connection; further requests get the reply `busy`.
        max_requests: u64 = "1024", "1..1000000";
        /// Maximum size of the reply to a range read; a single larger item is still returned.
        max_range: Size = "1MB", "1KB..16MiB";
        /// Maximum number of client connections; further connections are closed immediately.
        max_clients: u64 = "1024", "1..100000";
        /// A connection is closed if no request arrives for this long.
        idle_timeout: Duration = "60s", "1ms..24h";
        /// Maximum number of client sessions; the least recently used one is evicted. The setting
        /// of the node that opens a session applies on all nodes.
        max_sessions: u64 = "10000", "1..1000000";
        /// The number of keys (`!0`, `!1`, ...) that a new cluster is preloaded with. They count
        /// towards memory and snapshots like other keys. Must be the same on all hosts.
        starts_with: u64 = "0", "0..10000000";
        /// The value size of the keys preloaded by `starts_with`.
        starts_with_value: Size = "1KB", "0B..16MiB";
        /// How values are encoded in the log: unchanged (`raw`), as base64 that is decoded when
        /// applied (`json`), or compressed (`lz4`). Compressed values stay compressed in the table
        /// and in snapshots.
        encoding: ValueEncoding = "raw";
        /// Whether each command is proposed on arrival (`direct`), or a single loop proposes them
        /// in batches (`batched`).
        writes: ProposalMode = "direct";
        /// Maximum number of commands in a batch.
        batch_count: u64 = "50", "1..100000";
        /// Maximum total size of the values in a batch; a single larger value is still proposed.
        batch_bytes: Size = "4MiB", "1B..1GiB";
        /// How long a batch waits for more commands after its first one.
        batch_linger: Duration = "1ms", "0ns..10s";
        /// Maximum number of batches in flight.
        batches_in_flight: u64 = "1", "1..1000";
        /// How long a batch may take to be applied. After that, its clients get the reply that the
        /// outcome is unknown.
        replicate_timeout: Duration = "10s", "1ms..1h";
        /// Whether values are kept only in memory (`memory`), or also written to pages on disk when
        /// applied (`pages`).
        table: TableStorage = "memory";
        /// Whether values in transit reuse one buffer (`pooled`), or each step allocates a new one
        /// (`fresh`).
        buffers: BufferAllocation = "pooled";
        /// The in-memory encoding of a value while a node processes it. `utf16` doubles its size,
        /// as in runtimes with UTF-16 strings.
        strings: StringEncoding = "utf8";
        /// How often the node forces a garbage collection if it uses more than `collect_above`; 0
        /// means never.
        collect_every: Duration = "0ns", "0ns..24h";
        /// The memory use above which `collect_every` forces a garbage collection.
        collect_above: Size = "500MB", "0B..1TiB";
        /// Whether a graceful shutdown closes the table after the last command is applied
        /// (`drains`), or immediately (`at_once`).
        close: TableCloseTiming = "drains";
    }
}

impl raft_driver::AppSettings for StoreSettings {}

/// All settings of a store node.
pub type Config = raft_driver::NodeConfig<StoreSettings>;

#[cfg(test)]
mod tests {
    use super::*;
    use host::settings::Settings;

    #[test]
    fn store_and_raft_settings_form_one_list_without_duplicates() {
        let mut config = Config::default();
        config.set("heartbeat", "50ms").unwrap();
        config.set("max_value", "1MB").unwrap();
        assert_eq!(config.get("heartbeat").unwrap(), "50ms");
        assert_eq!(config.get("max_value").unwrap(), "1MB");
        let mut names: Vec<_> = Config::fields().iter().map(|f| f.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
