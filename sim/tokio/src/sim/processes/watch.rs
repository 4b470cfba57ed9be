//! Notices when a process changes memory that all hosts would share if they were in one process: the
//! statics and thread-locals of the test, and the `Arc`s that its closure has captured. The simulator
//! decides which changes matter.
//!
//! It reads that memory without synchronisation. That cannot race, because the simulator runs one
//! thread at a time and this module makes no syscall meanwhile.

#![allow(unsafe_code)]

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ffi::{c_int, c_void};
use std::ops::Range;
use std::sync::{Arc, Mutex, Once, PoisonError};

use testkit::protocol::{Change, TestStatic};

const WORD: usize = size_of::<usize>();
/// The bytes after the reference counts that every allocator has in the block of an `Arc`.
const VALUE_BYTES_MIN: usize = 2 * WORD;
const VALUE_BYTES_MAX: usize = 1_024;
/// No test has more references to an `Arc` before its `Sim` runs.
const REFERENCES_MAX: usize = 4_096;

thread_local! {
    /// The address of this thread's copy of the executable's thread-local storage.
    static TLS_ADDRESS: OnceCell<usize> = const { OnceCell::new() };
}

pub(super) struct Watch {
    statics: Vec<TestStatic>,
    load_address: usize,
    /// The values of the captured `Arc`s, which `_closure` keeps alive.
    captured: Vec<Range<usize>>,
    _closure: Option<Arc<dyn Send + Sync>>,
    /// What each region has had when it was last compared, by its address. `None` once it has been
    /// reported for good.
    contents: Mutex<BTreeMap<usize, Option<Vec<u8>>>>,
}

impl Watch {
    pub fn new(statics: Vec<TestStatic>, closure: Option<Arc<dyn Send + Sync>>) -> Watch {
        Watch {
            statics,
            load_address: executable().0,
            captured: closure.as_deref().map_or(Vec::new(), captured_values),
            _closure: closure,
            contents: Mutex::default(),
        }
    }

    /// The changes since the last call. A thread's first call only records its thread-locals.
    pub fn take_changes(&self) -> Vec<Change> {
        if self.statics.is_empty() && self.captured.is_empty() {
            return Vec::new();
        }
        let tls_address = TLS_ADDRESS.with(|address| *address.get_or_init(|| executable().1));
        let statics = self.statics.iter().enumerate().map(|(index, it)| {
            let start =
                it.offset + if it.is_thread_local { tls_address } else { self.load_address };
            (start..start + it.len, Change::Static(index))
        });
        let captured = self.captured.iter().map(|value| (value.clone(), Change::Captured));
        let mut contents = self.contents.lock().unwrap_or_else(PoisonError::into_inner);
        let compare = |(region, change): (Range<usize>, Change)| {
            // SAFETY: it is a symbol of the executable, or it is in the block of a live `Arc`.
            let now = unsafe { read(region.clone()) };
            let known = contents.entry(region.start).or_insert_with(|| Some(now.clone()));
            let before = known.take_if(|before| *before != now)?;
            match (change, once_state(&before, &now)) {
                (Change::Static(_), Some(OnceState::Running)) => *known = Some(before),
                (Change::Static(index), Some(OnceState::Complete)) => {
                    *known = Some(now);
                    // A bare `Once` has no value that hosts could share.
                    return (region.len() > size_of::<Once>())
                        .then_some(Change::Initialised(index));
                }
                _ => return Some(change),
            }
            None
        };
        statics.chain(captured).filter_map(compare).collect()
    }
}

enum OnceState {
    Running,
    Complete,
}

/// How far the `Once` in a `OnceLock` or a `LazyLock` has got, if `before` has a new one and `now`
/// has not.
fn once_state(before: &[u8], now: &[u8]) -> Option<OnceState> {
    let bytes_of = |once: &Once| {
        let address = std::ptr::from_ref(once).expose_provenance();
        // SAFETY: that is the memory of `once`.
        unsafe { read(address..address + size_of::<Once>()) }
    };
    let once = Once::new();
    let new = bytes_of(&once);
    let mut running = Vec::new();
    once.call_once(|| running = bytes_of(&once));
    let complete = bytes_of(&once);
    let mut words = before.chunks(new.len()).zip(now.chunks(new.len()));
    words.find_map(|(before, now)| {
        let state = if now == complete { OnceState::Complete } else { OnceState::Running };
        (before == new && (now == complete || now == running)).then_some(state)
    })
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

/// The executable's load address, and that of its thread-local storage for this thread.
fn executable() -> (usize, usize) {
    unsafe extern "C" fn first(info: *mut libc::dl_phdr_info, _: usize, out: *mut c_void) -> c_int {
        // SAFETY: glibc passes a valid `info`, and `out` is the pair below.
        unsafe {
            let addresses = ((*info).dlpi_addr as usize, (*info).dlpi_tls_data.expose_provenance());
            out.cast::<(usize, usize)>().write(addresses);
        }
        1
    }

    let mut addresses = (0, 0);
    // SAFETY: the callback writes only to `addresses`. The first object is the executable.
    unsafe { libc::dl_iterate_phdr(Some(first), (&raw mut addresses).cast()) };
    addresses
}

/// Finds the `Arc`s in a closure as a conservative garbage collector would: a word that points to two
/// small reference counts in writable memory. Their values can change only through a lock or an atomic.
fn captured_values(closure: &(dyn Send + Sync)) -> Vec<Range<usize>> {
    let words = |bytes: Vec<u8>| -> Vec<usize> {
        bytes.as_chunks().0.iter().map(|word| usize::from_ne_bytes(*word)).collect()
    };
    let start = std::ptr::from_ref(closure).cast::<u8>().expose_provenance();
    // SAFETY: that is the memory of `closure`.
    let pointers = words(unsafe { read(start..start + size_of_val(closure)) });
    let mappings = if pointers.is_empty() { Vec::new() } else { writable_mappings() };
    let value_of = |pointer: usize| {
        let mapping =
            mappings.iter().find(|it| it.contains(&pointer) && pointer.is_multiple_of(WORD))?;
        let header = pointer.checked_sub(WORD).filter(|it| mapping.contains(it))?;
        let value = pointer + 2 * WORD;
        let room = mapping.end.checked_sub(value).filter(|room| *room >= VALUE_BYTES_MIN)?;
        // SAFETY: the words are in a mapping.
        let [chunk_size, strong, weak] = words(unsafe { read(header..value) })[..] else {
            return None;
        };
        // glibc stores the size of a block before it, with flags in the low bits and one word of overhead.
        let len = (chunk_size & !0b111).saturating_sub(3 * WORD);
        let is_glibc_block = chunk_size & 0b1010 == 0 && len <= VALUE_BYTES_MAX.min(room);
        let len = if is_glibc_block && len > 0 { len } else { VALUE_BYTES_MIN };
        [strong, weak]
            .iter()
            .all(|count| (1..REFERENCES_MAX).contains(count))
            .then(|| value..value + len)
    };
    pointers.into_iter().filter_map(value_of).collect()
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
