//! Notices when a process changes memory that all hosts would share if they were in one process: the
//! statics and thread-locals of the test, and the `Arc`s that its closure has captured. The simulator
//! decides which changes matter.
//!
//! It reads that memory without synchronisation. That cannot race, because the simulator runs one
//! thread at a time and this module makes no syscall meanwhile.

#![allow(unsafe_code)]

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, Once, PoisonError};

use testkit::protocol::{Change, TestStatic};

use crate::sim::executable;

const WORD: usize = size_of::<usize>();
/// The bytes after the reference counts that every allocator has in the block of an `Arc`.
const VALUE_BYTES_MIN: usize = 2 * WORD;
const VALUE_BYTES_MAX: usize = 1_024;
/// No test has more references to an `Arc` before its `Sim` runs.
const REFERENCES_MAX: usize = 4_096;
/// The most blocks that are watched behind one static or closure, because each poll compares them.
const BLOCKS_MAX: usize = 32;

thread_local! {
    /// The address of this thread's copy of the executable's thread-local storage.
    static TLS_ADDRESS: OnceCell<usize> = const { OnceCell::new() };
}

pub(super) struct Watch {
    /// With offsets into a thread's storage.
    thread_locals: Vec<(Range<usize>, Change)>,
    /// The memory of each static and of the closure, and then the blocks that it leads to.
    trees: Vec<(Vec<Range<usize>>, Change)>,
    /// It keeps the blocks of the closure alive.
    _closure: Option<Arc<dyn Send + Sync>>,
    /// What each region has had at first, by its address. `None` once its tree has been reported.
    contents: Mutex<BTreeMap<usize, Option<Vec<u8>>>>,
}

impl Watch {
    pub fn new(statics: Vec<TestStatic>, closure: Option<Arc<dyn Send + Sync>>) -> Watch {
        let load_address = executable::addresses().load;
        let (mut thread_locals, mut roots) = (Vec::new(), Vec::new());
        for (index, TestStatic { offset, len, is_thread_local }) in statics.into_iter().enumerate()
        {
            let (list, start) = if is_thread_local {
                (&mut thread_locals, offset)
            } else {
                (&mut roots, load_address + offset)
            };
            list.push((start..start + len, Change::Static(index)));
        }
        if let Some(closure) = closure.as_deref().filter(|it| size_of_val(*it) > 0) {
            let start = std::ptr::from_ref(closure).cast::<u8>().expose_provenance();
            roots.push((start..start + size_of_val(closure), Change::Captured));
        }
        let heap = Heap(if roots.is_empty() { Vec::new() } else { writable_mappings() });
        let tree = |(root, change)| (heap.tree_of(root, change == Change::Captured), change);
        let trees = roots.into_iter().map(tree).collect();
        Watch { thread_locals, trees, _closure: closure, contents: Mutex::default() }
    }

    /// The changes since the last call. A thread's first call only records its thread-locals.
    pub fn take_changes(&self) -> Vec<Change> {
        if self.thread_locals.is_empty() && self.trees.is_empty() {
            return Vec::new();
        }
        let tls_address = TLS_ADDRESS
            .with(|address| *address.get_or_init(|| executable::addresses().thread_locals));
        let mut contents = self.contents.lock().unwrap_or_else(PoisonError::into_inner);
        let mut has_changed = |tree: &[Range<usize>]| {
            if contents.get(&tree[0].start).is_some_and(Option::is_none) {
                return false;
            }
            let is_changed = tree.iter().any(|region| {
                // SAFETY: it is a symbol of the executable, the closure, or a block that an earlier
                // region of the tree, which has not changed, still owns.
                let now = unsafe { read(region.clone()) };
                let known = contents.entry(region.start).or_insert_with(|| Some(now.clone()));
                known.as_ref().is_some_and(|before| *before != now && !is_bare_once(before))
            });
            if is_changed {
                contents.insert(tree[0].start, None);
            }
            is_changed
        };
        let mut changes = Vec::new();
        for (Range { start, end }, change) in &self.thread_locals {
            let region = tls_address + start..tls_address + end;
            changes.extend(has_changed(&[region]).then_some(*change));
        }
        changes.extend(self.trees.iter().filter(|(tree, _)| has_changed(tree)).map(|it| it.1));
        changes
    }
}

/// A `Once`, as for a logger, has no value that hosts could share.
fn is_bare_once(initial_bytes: &[u8]) -> bool {
    let once = Once::new();
    let address = std::ptr::from_ref(&once).expose_provenance();
    // SAFETY: that is the memory of `once`.
    initial_bytes == unsafe { read(address..address + size_of::<Once>()) }
}

/// # Safety
/// The addresses are readable.
unsafe fn read(region: Range<usize>) -> Vec<u8> {
    let mut bytes = vec![0; region.len()];
    // SAFETY: the caller guarantees it. `memcpy` is opaque, so padding arrives as plain bytes.
    unsafe {
        let memcpy = std::hint::black_box(libc::memcpy as unsafe extern "C" fn(_, _, _) -> _);
        memcpy(
            bytes.as_mut_ptr().cast(),
            std::ptr::with_exposed_provenance(region.start),
            bytes.len(),
        );
    }
    bytes
}

/// The writable mappings, in which it finds `Arc`s and `Vec`s as a conservative garbage collector would.
struct Heap(Vec<Range<usize>>);

impl Heap {
    /// `root`, which must be readable, and the blocks that it leads to. Each follows its owner. In a
    /// closure, any pointer counts, as that of a `Box`, a reference or a channel.
    fn tree_of(&self, root: Range<usize>, is_closure: bool) -> Vec<Range<usize>> {
        let mut tree = vec![root];
        let mut next = 0;
        while let Some(region) = tree.get(next).filter(|it| it.start.is_multiple_of(WORD)) {
            // SAFETY: it is the root, or it is in a mapping.
            let words = unsafe { read_words(region.clone()) };
            let follows_any = is_closure && next == 0;
            let arcs = words.iter().filter_map(|&pointer| {
                let whole_block = || Some(pointer..pointer + self.block_at(pointer)?.0?);
                self.value_of_arc(pointer).or_else(|| whole_block().filter(|_| follows_any))
            });
            let vecs = words.windows(3).filter_map(|it| self.items_of_vec(it[0], it[1], it[2]));
            for block in arcs.chain(vecs) {
                if tree.len() <= BLOCKS_MAX && tree.iter().all(|it| it.start != block.start) {
                    tree.push(block);
                }
            }
            next += 1;
        }
        tree
    }

    /// The length of the block at `pointer` if it is glibc's and small, and its first two words.
    fn block_at(&self, pointer: usize) -> Option<(Option<usize>, [usize; 2])> {
        let mapping = self.0.iter().find(|it| it.contains(&pointer))?;
        let header = pointer.checked_sub(WORD).filter(|it| mapping.contains(it))?;
        let room = mapping.end - pointer;
        if !pointer.is_multiple_of(WORD) || room < 2 * WORD + VALUE_BYTES_MIN {
            return None;
        }
        // SAFETY: the words are in a mapping.
        let words = unsafe { read_words(header..pointer + 2 * WORD) };
        // glibc stores the size of a block before it, with flags in the low bits and one word of overhead.
        let len = (words[0] & !0b111).saturating_sub(WORD);
        let is_glibc_block = words[0] & 0b1010 == 0
            && (3 * WORD..=VALUE_BYTES_MAX.min(room - WORD)).contains(&len)
            // SAFETY: it is in the mapping. The next block's lowest flag says that this one is in use.
            && unsafe { read_words(pointer + len..pointer + len + WORD) }[0] & 0b1011 == 1;
        Some((is_glibc_block.then_some(len), [words[1], words[2]]))
    }

    /// An `Arc` points to two small reference counts.
    fn value_of_arc(&self, pointer: usize) -> Option<Range<usize>> {
        let (len, counts) = self.block_at(pointer)?;
        let end = pointer + len.unwrap_or(2 * WORD + VALUE_BYTES_MIN);
        let is_arc = counts.iter().all(|count| (1..REFERENCES_MAX).contains(count));
        is_arc.then_some(pointer + 2 * WORD..end)
    }

    /// A `Vec` has these three words, in this order.
    fn items_of_vec(&self, capacity: usize, pointer: usize, len: usize) -> Option<Range<usize>> {
        let bytes = self.block_at(pointer)?.0?;
        (1 <= len && len <= capacity && capacity <= bytes).then_some(pointer..pointer + bytes)
    }
}

/// # Safety
/// The addresses are readable.
unsafe fn read_words(region: Range<usize>) -> Vec<usize> {
    // SAFETY: the caller guarantees it.
    let bytes = unsafe { read(region) };
    bytes.as_chunks().0.iter().map(|word| usize::from_ne_bytes(*word)).collect()
}

fn writable_mappings() -> Vec<Range<usize>> {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let parse = |line: &str| {
        let (range, permissions) = line.split_once(' ')?;
        let (start, end) = range.split_once('-').filter(|_| permissions.starts_with("rw"))?;
        Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
    };
    maps.lines().filter_map(parse).collect()
}
