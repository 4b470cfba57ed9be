//! A process's memory use and the cost of garbage collection.
//!
//! An object is live while the node holds a claim on it, and is then garbage until a collection.
//! Objects of at least `large_object` bytes are tracked separately. A young collection runs after
//! `young` bytes of small allocations, and frees only objects that were allocated and dropped since
//! the previous collection. All other garbage waits for a full collection. That runs on request, or
//! when the heap reaches a fraction of its limit. The threshold rises when live data alone comes
//! close to it.
//!
//! A full collection stops the world for a base time plus costs for live bytes and for large
//! objects moved. A young collection takes constant time. If an allocation still does not fit the
//! heap, .NET throws an exception and V8 ends the process. A process that exceeds its container's
//! limit is killed, whatever its collector. Without a collector, dropped objects are freed
//! immediately.
//!
//! Not modelled: addresses and fragmentation, promotion (a small object is old once it survives one
//! young collection), the cost of copying survivors, concurrent marking, and memory that the node
//! does not declare.
//!
//! Sources: .NET's "Fundamentals of garbage collection" and its large object heap page; V8's
//! Orinoco posts.

use std::collections::BTreeMap;

use host::unit::Ratio;
use util::Time;

use super::PPM_SCALE;

host::settings! {
    /// The garbage collector that frees dropped objects.
    pub enum Collector {
        /// No collector: the program frees memory immediately.
        None = "none",
        /// .NET's server collector: an allocation that does not fit fails.
        DotnetServer = "dotnet_server",
        /// V8's collector: an allocation that does not fit ends the process.
        V8 = "v8",
    }
}

/// The memory parameters of one kind of host and runtime. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryParams {
    /// The runtime's garbage collector.
    pub collector: Collector,
    /// The memory use above which the system kills the process.
    pub limit: u64,
    /// The maximum size of a garbage-collected heap.
    pub heap_limit: u64,
    /// The maximum size of one object.
    pub object_max: u64,
    /// The runtime's own memory use, from the start.
    pub baseline: u64,
    /// The minimum size of a large object.
    pub large_object: u64,
    /// The bytes of small objects that are allocated between two young collections.
    pub young: u64,
    /// The pause time of a young collection.
    pub young_pause_ns: u64,
    /// The fraction of `heap_limit` at which a full collection is due.
    pub collect_at: Ratio,
    /// The fixed part of a full collection's pause.
    pub pause_base_ns: u64,
    /// A full collection's additional pause per million live bytes.
    pub pause_per_live_mb_ns: u64,
    /// A full collection's additional pause per million bytes of large objects, including dead
    /// ones.
    pub pause_per_large_mb_ns: u64,
}

impl MemoryParams {
    /// No memory limit and no collector. Used for clients.
    pub const UNLIMITED: MemoryParams = MemoryParams {
        collector: Collector::None,
        limit: u64::MAX,
        heap_limit: u64::MAX,
        object_max: 1 << 50,
        baseline: 0,
        large_object: 1,
        young: 1,
        young_pause_ns: 0,
        collect_at: Ratio(0),
        pause_base_ns: 0,
        pause_per_live_mb_ns: 0,
        pause_per_large_mb_ns: 0,
    };

    /// How long a full collection stops the world.
    pub(crate) fn full_pause(&self, live: u64, large: u64) -> Time {
        let cost = |bytes: u64, per_mb: u64| u128::from(bytes) * u128::from(per_mb);
        let moved = cost(live, self.pause_per_live_mb_ns);
        let moved = moved + cost(large, self.pause_per_large_mb_ns);
        let ns = u64::try_from(moved / u128::from(PPM_SCALE)).unwrap_or(u64::MAX);
        self.pause_base_ns.saturating_add(ns)
    }
}

/// A garbage collection, or several consecutive ones at the same instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Collection {
    /// Whether it was a full collection rather than a young one.
    pub full: bool,
    /// The live bytes after the collection, including the runtime's own.
    pub live: u64,
    /// The bytes that the collection freed.
    pub garbage: u64,
    /// The stop-the-world pause, in nanoseconds.
    pub ns: Time,
}

impl Collection {
    /// Merges this collection with one that follows immediately.
    pub fn merge_with_next(self, next: Collection) -> Collection {
        Collection {
            full: self.full || next.full,
            live: next.live,
            garbage: self.garbage.saturating_add(next.garbage),
            ns: self.ns.saturating_add(next.ns),
        }
    }
}

/// The reason why an allocation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllocError {
    /// The runtime rejected the allocation, and the program continues.
    Refused,
    /// The process was killed for running out of memory.
    Ended {
        /// The memory use in bytes that the allocation would have led to.
        held: u64,
    },
}

/// The bytes of one memory claim: in small objects, in large objects, and the young part of the
/// small ones.
#[derive(Clone, Copy, Debug)]
struct MemoryClaimUsage {
    name: &'static str,
    small_object_bytes: u64,
    large_object_bytes: u64,
    young_bytes: u64,
    /// The generation in which `young_bytes` was counted.
    young_bytes_epoch: u64,
}

/// The memory of one host's process, across all its boots.
#[derive(Debug, Default)]
pub struct Heap {
    params: MemoryParams,
    claims: Vec<Option<MemoryClaimUsage>>,
    free_claim_ids: Vec<u64>,
    live_small_bytes: u64,
    live_large_bytes: u64,
    /// Garbage in small objects of the current generation. The next two fields are garbage in older
    /// small objects and in large objects.
    young_garbage_bytes: u64,
    old_garbage_bytes: u64,
    large_garbage_bytes: u64,
    /// The bytes of small objects allocated since the last collection. Each collection starts a new
    /// `gc_epoch`.
    small_bytes_since_gc: u64,
    gc_epoch: u64,
    /// The memory use above which a full collection is due.
    full_gc_threshold_bytes: u64,
    pending_collection: Option<Collection>,
    peak_bytes: u64,
    total_allocated_bytes: u64,
}

impl Heap {
    /// Creates an empty heap.
    pub fn new(params: MemoryParams) -> Heap {
        let mut heap = Heap { params, ..Heap::default() };
        heap.update_full_gc_threshold();
        heap
    }

    /// Frees everything when the process ends. The peak and the allocation total are kept.
    pub fn clear(&mut self) {
        let peak_bytes = self.peak_bytes;
        let total_allocated_bytes = self.total_allocated_bytes;
        *self = Heap { peak_bytes, total_allocated_bytes, ..Heap::new(self.params) };
    }

    /// Allocates an object under a new claim, and returns the claim's id.
    ///
    /// # Errors
    /// If the object does not fit.
    pub fn claim(&mut self, name: &'static str, bytes: u64) -> Result<u64, AllocError> {
        self.admit_object(bytes)?;
        let usage = MemoryClaimUsage {
            name,
            small_object_bytes: 0,
            large_object_bytes: 0,
            young_bytes: 0,
            young_bytes_epoch: self.gc_epoch,
        };
        let id = match self.free_claim_ids.pop() {
            Some(id) => id,
            None => {
                self.claims.push(None);
                self.claims.len() as u64 - 1
            }
        };
        self.claims[id as usize] = Some(usage);
        self.add_object_to_claim(id, bytes);
        Ok(id)
    }

    /// Resizes a claim to `bytes`. Growing allocates one more object. Shrinking drops the oldest
    /// small objects first.
    ///
    /// # Errors
    /// If the new object does not fit. The claim is then unchanged.
    pub fn resize_claim(&mut self, id: u64, bytes: u64) -> Result<(), AllocError> {
        let Some(Some(usage)) = self.claims.get(id as usize) else { return Ok(()) };
        let current = usage.small_object_bytes + usage.large_object_bytes;
        if bytes > current {
            self.admit_object(bytes - current)?;
            self.add_object_to_claim(id, bytes - current);
        } else {
            self.shrink_claim(id, current - bytes);
        }
        Ok(())
    }

    /// Releases a claim and drops all of its objects.
    pub fn release(&mut self, id: u64) {
        let Some(Some(usage)) = self.claims.get(id as usize) else { return };
        self.shrink_claim(id, usage.small_object_bytes + usage.large_object_bytes);
        self.claims[id as usize] = None;
        self.free_claim_ids.push(id);
    }

    /// Allocates an object that becomes garbage immediately.
    ///
    /// # Errors
    /// If the object does not fit.
    pub fn allocate_garbage(&mut self, bytes: u64) -> Result<(), AllocError> {
        self.admit_object(bytes)?;
        match self.params.collector {
            Collector::None => {}
            _ if bytes >= self.params.large_object => self.large_garbage_bytes += bytes,
            _ => self.young_garbage_bytes += bytes,
        }
        Ok(())
    }

    /// Runs a full collection, if there is a collector.
    pub fn collect(&mut self) {
        if self.params.collector == Collector::None {
            return;
        }
        let garbage = self.garbage();
        let large = self.live_large_bytes + self.large_garbage_bytes;
        let ns = self.params.full_pause(self.live_small_bytes + self.live_large_bytes, large);
        (self.young_garbage_bytes, self.old_garbage_bytes, self.large_garbage_bytes) = (0, 0, 0);
        (self.small_bytes_since_gc, self.gc_epoch) = (0, self.gc_epoch + 1);
        self.update_full_gc_threshold();
        self.add_pending_collection(Collection { full: true, live: self.live(), garbage, ns });
    }

    /// Takes the collection that recent requests triggered, if any. The caller must pause the
    /// process for it.
    pub fn take_collection(&mut self) -> Option<Collection> {
        self.pending_collection.take()
    }

    /// The live bytes, including the runtime's own.
    pub fn live(&self) -> u64 {
        self.params.baseline + self.live_small_bytes + self.live_large_bytes
    }

    /// The bytes that are dropped but not yet collected.
    pub fn garbage(&self) -> u64 {
        self.young_garbage_bytes + self.old_garbage_bytes + self.large_garbage_bytes
    }

    /// The process's memory use: live bytes plus garbage.
    pub fn held(&self) -> u64 {
        self.live() + self.garbage()
    }

    /// The peak memory use, over all boots.
    pub fn peak(&self) -> u64 {
        self.peak_bytes.max(self.params.baseline)
    }

    /// All bytes that were ever allocated, over all boots.
    pub fn allocated(&self) -> u64 {
        self.total_allocated_bytes
    }

    /// Returns the total bytes and the number of claims for each claim name.
    pub fn claim_totals_by_name(&self) -> BTreeMap<&'static str, (u64, u64)> {
        let mut by_name: BTreeMap<&'static str, (u64, u64)> = BTreeMap::new();
        for usage in self.claims.iter().flatten() {
            let (bytes, count) = by_name.entry(usage.name).or_default();
            *bytes += usage.small_object_bytes + usage.large_object_bytes;
            *count += 1;
        }
        by_name
    }

    /// Accounts for one more object, collecting first if necessary. Fails if it does not fit.
    fn admit_object(&mut self, bytes: u64) -> Result<(), AllocError> {
        if bytes > self.params.object_max {
            return Err(AllocError::Refused);
        }
        if self.params.collector != Collector::None {
            self.collect_to_make_room(bytes)?;
        }
        let held = self.held().saturating_add(bytes);
        if held > self.params.limit {
            return Err(AllocError::Ended { held });
        }
        self.total_allocated_bytes = self.total_allocated_bytes.saturating_add(bytes);
        self.peak_bytes = self.peak_bytes.max(held);
        Ok(())
    }

    /// Runs any collections that are due. Fails if the heap still has no room for `bytes`.
    fn collect_to_make_room(&mut self, bytes: u64) -> Result<(), AllocError> {
        if bytes < self.params.large_object {
            self.small_bytes_since_gc += bytes;
            if self.small_bytes_since_gc > self.params.young {
                self.collect_young();
                self.small_bytes_since_gc = bytes;
            }
        }
        if self.held().saturating_add(bytes) > self.full_gc_threshold_bytes {
            self.collect();
        }
        let held = self.held().saturating_add(bytes);
        match self.params.collector {
            _ if held <= self.params.heap_limit => Ok(()),
            Collector::V8 => Err(AllocError::Ended { held }),
            _ => Err(AllocError::Refused),
        }
    }

    fn collect_young(&mut self) {
        let garbage = std::mem::take(&mut self.young_garbage_bytes);
        self.gc_epoch += 1;
        let live = self.live();
        let ns = self.params.young_pause_ns;
        self.add_pending_collection(Collection { full: false, live, garbage, ns });
    }

    fn add_pending_collection(&mut self, next: Collection) {
        self.pending_collection =
            Some(self.pending_collection.map_or(next, |before| before.merge_with_next(next)));
    }

    /// Sets the threshold for the next full collection. It is normally the fraction `collect_at` of
    /// the heap limit. It is raised, if necessary, to leave headroom above the live data: half of
    /// the normal threshold or half of the remaining space, whichever is less.
    fn update_full_gc_threshold(&mut self) {
        let limit = self.params.heap_limit;
        let live = self.live();
        let normal =
            u128::from(limit) * u128::from(self.params.collect_at.0) / u128::from(PPM_SCALE);
        let normal = normal as u64;
        let with_headroom = live + limit.saturating_sub(live).min(normal) / 2;
        self.full_gc_threshold_bytes = normal.max(with_headroom).min(limit);
    }

    /// Adds an admitted object to a claim.
    fn add_object_to_claim(&mut self, id: u64, bytes: u64) {
        let usage = self.claims[id as usize].as_mut().expect("the claim exists");
        if bytes >= self.params.large_object {
            usage.large_object_bytes += bytes;
            self.live_large_bytes += bytes;
        } else {
            if usage.young_bytes_epoch != self.gc_epoch {
                (usage.young_bytes_epoch, usage.young_bytes) = (self.gc_epoch, 0);
            }
            usage.small_object_bytes += bytes;
            usage.young_bytes += bytes;
            self.live_small_bytes += bytes;
        }
    }

    /// Drops `bytes` from a claim.
    fn shrink_claim(&mut self, id: u64, bytes: u64) {
        let usage = self.claims[id as usize].as_mut().expect("the claim exists");
        if usage.young_bytes_epoch != self.gc_epoch {
            (usage.young_bytes_epoch, usage.young_bytes) = (self.gc_epoch, 0);
        }
        let large = if bytes >= self.params.large_object {
            bytes.min(usage.large_object_bytes)
        } else {
            bytes.saturating_sub(usage.small_object_bytes)
        };
        let small = bytes - large;
        let old = small.min(usage.small_object_bytes - usage.young_bytes);
        usage.large_object_bytes -= large;
        usage.small_object_bytes -= small;
        usage.young_bytes -= small - old;
        self.live_large_bytes -= large;
        self.live_small_bytes -= small;
        if self.params.collector != Collector::None {
            self.large_garbage_bytes += large;
            self.old_garbage_bytes += old;
            self.young_garbage_bytes += small - old;
        }
    }
}
