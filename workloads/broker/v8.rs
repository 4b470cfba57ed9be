//! The heap of one Node.js worker while kafkajs encodes records: how much lives, and which collections become
//! due. Each worker is an isolate with a heap of its own, so a collection stops that worker alone.
//!
//! The young generation is collected each time a semi-space is full. A full collection is due when buffers
//! outside of the heap have grown by V8's soft limit; kafkajs allocates one for each record. What a
//! collection costs is the profile's (`v8_scavenge`, `v8_mark_compact`).
//!
//! Left out: marking beside the program, which others' cores do (`v8_helpers`); heaps that grow because much
//! survives. Source: `node --trace-gc` under kafkajs 2.2.4, Node.js 20, sends of 1,000 to 100,000 records of
//! 37 bytes.

/// What is freed when the young generation is full, and what kafkajs leaves there for each record.
const YOUNG: u64 = 15_000_000;
const GARBAGE: u64 = 9_000;
/// By so much may buffers outside of the heap grow, and what they take for each record.
const OUTSIDE: u64 = 64 << 20;
const BUFFERS: u64 = 1_800;
/// What lives in the heap of a worker that does nothing, and with each record of its `send`.
const IDLE: u64 = 6_000_000;
const ALIVE: u64 = 240;
/// What a process of Node.js holds, what each worker adds, and each record that one is sending.
pub(crate) const PROCESS: u64 = 55_000_000;
pub(crate) const WORKER: u64 = 10_000_000;
pub(crate) const RECORD: u64 = 1_000;

/// What became due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    /// Collections of the young generation.
    pub(crate) young: u64,
    /// Full ones.
    pub(crate) full: u64,
    /// Bytes that live through each of those.
    pub(crate) live: u64,
}

/// A worker's heap.
#[derive(Debug, Default)]
pub(crate) struct Heap {
    young: u64,
    outside: u64,
}

impl Heap {
    /// So many records are encoded, all of one `send`.
    pub(crate) fn encode(&mut self, records: u64) -> Due {
        self.young += records * GARBAGE;
        self.outside += records * BUFFERS;
        let due = Due {
            young: self.young / YOUNG,
            full: self.outside / OUTSIDE,
            live: IDLE + records * ALIVE,
        };
        self.young %= YOUNG;
        self.outside %= OUTSIDE;
        due
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn larger_sends_leave_more_alive() {
        let mut heap = Heap::default();
        let few = heap.encode(10_000);
        let many = heap.encode(100_000);
        assert_eq!((few.young, many.young), (6, 60));
        assert!(many.live > 3 * few.live);
        assert!(many.full > few.full);
    }

    proptest! {
        /// How records are cut into sends changes nothing but what lives.
        #[test]
        fn collections_follow_the_records(sends in prop::collection::vec(1u64..50_000, 1..30)) {
            let mut heap = Heap::default();
            let all = sends.iter().map(|n| heap.encode(*n)).fold((0, 0), |(young, full), due| {
                (young + due.young, full + due.full)
            });
            let whole = Heap::default().encode(sends.iter().sum());
            prop_assert_eq!(all, (whole.young, whole.full));
        }
    }
}
