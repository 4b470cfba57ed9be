//! A model of one Node.js worker's heap while kafkajs encodes records: the live size, and the
//! garbage collections that become due. Each worker is an isolate with its own heap, so a
//! collection pauses only that worker.
//!
//! The young generation is collected each time a semi-space is full. A full collection is due when
//! off-heap buffers have grown by V8's soft limit. kafkajs allocates one such buffer per record.
//! The profile sets the cost of a collection (`v8_scavenge`, `v8_mark_compact`).
//!
//! Not modelled here: concurrent marking, which runs on other cores (`v8_helpers`), and heap growth
//! when many objects survive. Source: `node --trace-gc` with kafkajs 2.2.4 on Node.js 20, for sends
//! of 1,000 to 100,000 records of 37 bytes.

/// The bytes freed by one young-generation collection.
const YOUNG_GEN_BYTES: u64 = 15_000_000;
/// The bytes of garbage that kafkajs leaves per record.
const GARBAGE_BYTES_PER_RECORD: u64 = 9_000;
/// The off-heap growth in bytes that triggers a full collection.
const FULL_GC_OFF_HEAP_BYTES: u64 = 64 << 20;
/// The off-heap bytes per record.
const OFF_HEAP_BYTES_PER_RECORD: u64 = 1_800;
/// The live heap bytes of an idle worker.
const IDLE_LIVE_BYTES: u64 = 6_000_000;
/// The additional live heap bytes per record of a worker's `send`.
const LIVE_BYTES_PER_RECORD: u64 = 240;
/// The base memory use of a Node.js process.
pub(crate) const RSS_BASE_BYTES: u64 = 55_000_000;
/// The additional memory use of a Node.js process per worker.
pub(crate) const RSS_BYTES_PER_WORKER: u64 = 10_000_000;
/// The additional memory use of a Node.js process per record being sent.
pub(crate) const RSS_BYTES_PER_RECORD: u64 = 1_000;

/// The garbage collections that are due after encoding records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DueGarbageCollections {
    /// The number of young-generation collections.
    pub(crate) young_count: u64,
    /// The number of full collections.
    pub(crate) full_count: u64,
    /// The bytes that survive each full collection.
    pub(crate) live_bytes: u64,
}

/// A worker's heap.
#[derive(Debug, Default)]
pub(crate) struct V8Heap {
    young_gen_bytes: u64,
    off_heap_bytes: u64,
}

impl V8Heap {
    /// Accounts for encoding the `records` records of one `send`, and returns the collections that
    /// are due.
    pub(crate) fn allocate_for_records(&mut self, records: u64) -> DueGarbageCollections {
        self.young_gen_bytes += records * GARBAGE_BYTES_PER_RECORD;
        self.off_heap_bytes += records * OFF_HEAP_BYTES_PER_RECORD;
        let due = DueGarbageCollections {
            young_count: self.young_gen_bytes / YOUNG_GEN_BYTES,
            full_count: self.off_heap_bytes / FULL_GC_OFF_HEAP_BYTES,
            live_bytes: IDLE_LIVE_BYTES + records * LIVE_BYTES_PER_RECORD,
        };
        self.young_gen_bytes %= YOUNG_GEN_BYTES;
        self.off_heap_bytes %= FULL_GC_OFF_HEAP_BYTES;
        due
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn larger_sends_have_more_live_bytes() {
        let mut heap = V8Heap::default();
        let few = heap.allocate_for_records(10_000);
        let many = heap.allocate_for_records(100_000);
        assert_eq!((few.young_count, many.young_count), (6, 60));
        assert!(many.live_bytes > 3 * few.live_bytes);
        assert!(many.full_count > few.full_count);
    }

    proptest! {
        /// The way records are split into sends affects only the live size.
        #[test]
        fn collection_counts_depend_only_on_the_record_count(sends in prop::collection::vec(1u64..50_000, 1..30)) {
            let mut heap = V8Heap::default();
            let all = sends.iter().map(|n| heap.allocate_for_records(*n)).fold((0, 0), |(young, full), due| {
                (young + due.young_count, full + due.full_count)
            });
            let whole = V8Heap::default().allocate_for_records(sends.iter().sum());
            prop_assert_eq!(all, (whole.young_count, whole.full_count));
        }
    }
}
