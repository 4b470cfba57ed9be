//! The metastorage: a Raft group that replicates a single value, the leases, to all nodes and
//! fsyncs every write. The value is updated by compare-and-swap, and each node reads it from its
//! local state machine. A command that is retried after a timeout gets its original result and is
//! not applied again.
//!
//! Not modelled: other keys, revisions, and the queue between the state machine and watchers.
//! Unlike in Apache Ignite 3, the leader applies a committed command only after its own fsync.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use host::{Chunks, Mono, Mutex};
use raft_driver::rope::LittleEndianReader;
use raft_driver::{EMPTY_LOG_HASH, SnapshotImage, StateMachine, extend_chain_hash};
use tokio::sync::Notify;

use crate::lease::Leases;

/// This node's copy of the leases.
#[derive(Default)]
pub(crate) struct LocalLeases {
    value: Mutex<(Bytes, Arc<Leases>)>,
    /// When the value last changed on this node, in nanoseconds.
    last_change_ns: AtomicU64,
    pub(crate) change_notify: Notify,
}

impl LocalLeases {
    /// Returns the encoded value and the decoded leases.
    pub(crate) fn get(&self) -> (Bytes, Arc<Leases>) {
        self.value.lock().clone()
    }

    /// When the value last changed on this node.
    pub(crate) fn last_change_time(&self) -> Mono {
        Mono(self.last_change_ns.load(Ordering::Relaxed))
    }
}

/// The number of results kept to deduplicate retried commands.
const DEDUP_WINDOW: usize = 1_000;

/// Encodes a compare-and-swap from `old` to `new`. `id` must be unique.
pub(crate) fn encode_swap(id: u64, old: &[u8], new: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(12 + old.len() + new.len());
    out.put_u64_le(id);
    out.put_u32_le(old.len() as u32);
    out.put_slice(old);
    out.put_slice(new);
    out.freeze()
}

/// Returns whether `response` reports a successful swap.
pub(crate) fn swap_succeeded(response: &[u8]) -> bool {
    response == [1]
}

/// The metastorage's state machine.
pub(crate) struct Metastorage {
    clock: Box<dyn Fn() -> Mono + Send>,
    leases: Arc<LocalLeases>,
    /// The ids of recent commands, and whether each swap succeeded.
    recent_results: VecDeque<(u64, bool)>,
}

impl Metastorage {
    /// Creates a state machine that updates `leases` and reads the time from `now`.
    pub(crate) fn new(
        leases: &Arc<LocalLeases>,
        now: impl Fn() -> Mono + Send + 'static,
    ) -> Metastorage {
        Metastorage {
            clock: Box::new(now),
            leases: leases.clone(),
            recent_results: VecDeque::new(),
        }
    }

    fn compare_and_swap(&self, old: Option<&[u8]>, new: Bytes) -> bool {
        let mut known = self.leases.value.lock();
        if old != Some(&known.0[..]) {
            return false;
        }
        *known = (new.clone(), Arc::new(Leases::decode(&new)));
        drop(known);
        self.leases.last_change_ns.store((self.clock)().0, Ordering::Relaxed);
        self.leases.change_notify.notify_waiters();
        true
    }
}

impl StateMachine for Metastorage {
    fn apply(&mut self, _: u64, _: u64, context: &Bytes, _: &Bytes) -> Bytes {
        let mut n = LittleEndianReader(context);
        let id = n.u64().unwrap_or(0);
        let before =
            self.recent_results.iter().rfind(|(known, _)| *known == id).map(|(_, done)| *done);
        let done = before.unwrap_or_else(|| {
            let old = n.u32().and_then(|len| n.bytes(len as usize));
            let done = self.compare_and_swap(old, context.slice(context.len() - n.0.len()..));
            self.recent_results.push_back((id, done));
            done
        });
        if self.recent_results.len() > DEDUP_WINDOW {
            self.recent_results.pop_front();
        }
        Bytes::copy_from_slice(&[done.into()])
    }

    fn snapshot(&self) -> SnapshotImage {
        SnapshotImage::new()
    }

    fn restore(&mut self, _: Chunks) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn state_hash(&self) -> u64 {
        let known = self.leases.value.lock();
        extend_chain_hash(EMPTY_LOG_HASH, 0, known.0.len() as u64, crc32fast::hash(&known.0), 0)
    }

    fn size(&self) -> u64 {
        self.leases.value.lock().0.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_needs_the_current_value_and_is_deduplicated() {
        let known = Arc::new(LocalLeases::default());
        let mut machine = Metastorage::new(&known, || Mono(5));
        let mut try_swap = |id, old: &[u8], new: &[u8]| {
            swap_succeeded(&machine.apply(1, 1, &encode_swap(id, old, new), &Bytes::new()))
        };
        assert!(try_swap(1, b"", b"one"));
        assert!(!try_swap(2, b"", b"two"));
        assert!(try_swap(1, b"", b"one"), "a retry gets the original result");
        assert!(try_swap(3, b"one", b""));
        assert!(!try_swap(2, b"", b"two"), "a retry gets the original result");
        assert!(try_swap(4, b"", b"three"));
        assert_eq!((&known.get().0[..], known.last_change_time()), (&b"three"[..], Mono(5)));
    }
}
