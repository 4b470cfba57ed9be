//! The metastorage: a Raft group that replicates a single value, the leases, to all nodes and
//! fsyncs every write. The value is updated by compare-and-swap, and each node reads it from its
//! local state machine. A command that is retried after a timeout gets its original result and is
//! not applied again.
//!
//! Not modelled: other keys, revisions, and the queue between the state machine and watchers.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use host::{Chunks, Mono, Mutex};
use raft_driver::rope::Numbers;
use raft_driver::{GENESIS, Image, StateMachine, chain};
use tokio::sync::Notify;

use crate::lease::Leases;

/// This node's copy of the leases.
#[derive(Default)]
pub(crate) struct Known {
    value: Mutex<(Bytes, Arc<Leases>)>,
    /// When the value last changed on this node, in nanoseconds.
    since: AtomicU64,
    pub(crate) changed: Notify,
}

impl Known {
    /// Returns the encoded value and the decoded leases.
    pub(crate) fn get(&self) -> (Bytes, Arc<Leases>) {
        self.value.lock().clone()
    }

    /// When the value last changed on this node.
    pub(crate) fn since(&self) -> Mono {
        Mono(self.since.load(Ordering::Relaxed))
    }
}

/// The number of results kept to deduplicate retried commands.
const REMEMBERED: usize = 1_000;

/// Encodes a compare-and-swap from `old` to `new`. `id` must be unique.
pub(crate) fn swap(number: u64, old: &[u8], new: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(12 + old.len() + new.len());
    out.put_u64_le(number);
    out.put_u32_le(old.len() as u32);
    out.put_slice(old);
    out.put_slice(new);
    out.freeze()
}

/// Returns whether `response` reports a successful swap.
pub(crate) fn swapped(answer: &[u8]) -> bool {
    answer == [1]
}

/// The metastorage's state machine.
pub(crate) struct Metastorage {
    now: Box<dyn Fn() -> Mono + Send>,
    known: Arc<Known>,
    /// The ids of recent commands, and whether each swap succeeded.
    done: VecDeque<(u64, bool)>,
}

impl Metastorage {
    /// Creates a state machine that updates `leases` and reads the time from `now`.
    pub(crate) fn new(known: &Arc<Known>, now: impl Fn() -> Mono + Send + 'static) -> Metastorage {
        Metastorage { now: Box::new(now), known: known.clone(), done: VecDeque::new() }
    }

    fn swap(&self, old: Option<&[u8]>, new: Bytes) -> bool {
        let mut known = self.known.value.lock();
        if old != Some(&known.0[..]) {
            return false;
        }
        *known = (new.clone(), Arc::new(Leases::decode(&new)));
        drop(known);
        self.known.since.store((self.now)().0, Ordering::Relaxed);
        self.known.changed.notify_waiters();
        true
    }
}

impl StateMachine for Metastorage {
    fn apply(&mut self, _: u64, _: u64, context: &Bytes, _: &Bytes) -> Bytes {
        let mut n = Numbers(context);
        let number = n.u64().unwrap_or(0);
        let before = self.done.iter().rfind(|(known, _)| *known == number).map(|(_, done)| *done);
        let done = before.unwrap_or_else(|| {
            let old = n.u32().and_then(|len| n.bytes(len as usize));
            let done = self.swap(old, context.slice(context.len() - n.0.len()..));
            self.done.push_back((number, done));
            done
        });
        if self.done.len() > REMEMBERED {
            self.done.pop_front();
        }
        Bytes::copy_from_slice(&[done.into()])
    }

    fn snapshot(&self) -> Image {
        Image::new()
    }

    fn restore(&mut self, _: Chunks) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn state_hash(&self) -> u64 {
        let known = self.known.value.lock();
        chain(GENESIS, 0, known.0.len() as u64, crc32fast::hash(&known.0), 0)
    }

    fn size(&self) -> u64 {
        self.known.value.lock().0.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_needs_the_current_value_and_is_deduplicated() {
        let known = Arc::new(Known::default());
        let mut machine = Metastorage::new(&known, || Mono(5));
        let mut does = |number, old: &[u8], new: &[u8]| {
            swapped(&machine.apply(1, 1, &swap(number, old, new), &Bytes::new()))
        };
        assert!(does(1, b"", b"one"));
        assert!(!does(2, b"", b"two"));
        assert!(does(1, b"", b"one"), "a retry gets the original result");
        assert!(does(3, b"one", b""));
        assert!(!does(2, b"", b"two"), "a retry gets the original result");
        assert!(does(4, b"", b"three"));
        assert_eq!((&known.get().0[..], known.since()), (&b"three"[..], Mono(5)));
    }
}
