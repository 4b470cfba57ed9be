//! Property tests of the memory model. After any sequence of operations the heap matches a naive
//! map of live allocations, a collection never frees live bytes, pauses grow with live and
//! large-object bytes, and exceeding a limit is always reported.

use std::collections::BTreeMap;

use host::unit::Ratio;
use proptest::prelude::*;

use super::memory::{AllocError, Collector, Heap, MemoryParams};

const RUNTIME_BASELINE_BYTES: u64 = 1_000;

fn memory_params(collector: Collector) -> MemoryParams {
    MemoryParams {
        collector,
        limit: 200_000,
        heap_limit: 100_000,
        object_max: 40_000,
        baseline: RUNTIME_BASELINE_BYTES,
        large_object: 1_000,
        young: 5_000,
        young_pause_ns: 70,
        collect_at: Ratio(800_000),
        pause_base_ns: 500,
        pause_per_live_mb_ns: 3_000_000,
        pause_per_large_mb_ns: 9_000_000,
    }
}

#[derive(Clone, Debug)]
enum HeapOp {
    Claim(u64),
    Resize(usize, u64),
    Release(usize),
    Allocate(u64),
    Collect,
}

/// Generates sizes near the thresholds between small, large and oversized objects.
fn object_size_strategy() -> impl Strategy<Value = u64> {
    prop_oneof![4 => 0u64..1_200, 2 => 900u64..9_000, 1 => 30_000u64..41_000]
}

fn heap_op_strategy() -> impl Strategy<Value = HeapOp> {
    prop_oneof![
        4 => object_size_strategy().prop_map(HeapOp::Claim),
        3 => (any::<usize>(), object_size_strategy()).prop_map(|(i, b)| HeapOp::Resize(i, b)),
        2 => any::<usize>().prop_map(HeapOp::Release),
        3 => object_size_strategy().prop_map(HeapOp::Allocate),
        1 => Just(HeapOp::Collect),
    ]
}

fn collector_strategy() -> impl Strategy<Value = Collector> {
    prop_oneof![Just(Collector::None), Just(Collector::DotnetServer), Just(Collector::V8)]
}

/// Applies an operation to the heap and to the map of live allocations. Returns the number of bytes
/// allocated.
fn apply_heap_op(
    heap: &mut Heap,
    allocations: &mut BTreeMap<u64, u64>,
    op: &HeapOp,
) -> Result<u64, (AllocError, u64)> {
    let pick = |allocations: &BTreeMap<u64, u64>, i: usize| {
        allocations.iter().nth(i % allocations.len().max(1)).map(|(id, bytes)| (*id, *bytes))
    };
    match *op {
        HeapOp::Claim(bytes) => {
            let id = heap.claim("claim", bytes).map_err(|error| (error, bytes))?;
            assert!(allocations.insert(id, bytes).is_none(), "an allocation id was reused");
            Ok(bytes)
        }
        HeapOp::Resize(i, bytes) => {
            let Some((id, before)) = pick(allocations, i) else { return Ok(0) };
            let growth = bytes.saturating_sub(before);
            heap.resize_claim(id, bytes).map_err(|error| (error, growth))?;
            allocations.insert(id, bytes);
            Ok(growth)
        }
        HeapOp::Release(i) => {
            if let Some((id, _)) = pick(allocations, i) {
                heap.release(id);
                allocations.remove(&id);
            }
            Ok(0)
        }
        HeapOp::Allocate(bytes) => {
            heap.allocate_garbage(bytes).map(|()| bytes).map_err(|l| (l, bytes))
        }
        HeapOp::Collect => {
            heap.collect();
            Ok(0)
        }
    }
}

proptest! {
    #[test]
    fn heap_matches_naive_model(
        collector in collector_strategy(), ops in prop::collection::vec(heap_op_strategy(), 1..200),
    ) {
        let params = memory_params(collector);
        let mut heap = Heap::new(params);
        let mut allocations = BTreeMap::new();
        let mut allocated = 0;
        let mut freed = 0;
        // Bytes that were released, or were garbage from the start.
        let mut dropped = 0;
        for op in &ops {
            let live = allocations.values().sum::<u64>();
            match apply_heap_op(&mut heap, &mut allocations, op) {
                Ok(bytes) => {
                    allocated += bytes;
                    dropped += live + bytes - allocations.values().sum::<u64>();
                }
                Err((AllocError::Refused, bytes)) => {
                    let after = live + RUNTIME_BASELINE_BYTES + bytes;
                    prop_assert!(bytes > params.object_max || after > params.heap_limit);
                    prop_assert!(bytes > params.object_max || collector == Collector::DotnetServer);
                }
                Err((AllocError::Ended { held }, bytes)) => {
                    prop_assert!(held > params.heap_limit && held >= live + RUNTIME_BASELINE_BYTES + bytes);
                    prop_assert!(collector != Collector::DotnetServer);
                    heap.clear();
                    allocations.clear();
                    dropped = freed;
                }
            }
            if let Some(collection) = heap.take_collection() {
                freed += collection.garbage;
            }
            prop_assert_eq!(heap.live(), RUNTIME_BASELINE_BYTES + allocations.values().sum::<u64>());
            prop_assert_eq!(heap.held(), heap.live() + heap.garbage());
            let garbage = if collector == Collector::None { 0 } else { dropped - freed };
            prop_assert_eq!(heap.garbage(), garbage);
            prop_assert_eq!(heap.allocated(), allocated);
            prop_assert!(heap.peak() >= heap.held() && heap.held() <= params.limit);
        }
        let claims: u64 = heap.claim_totals_by_name().values().map(|(_, count)| count).sum();
        prop_assert_eq!(claims, allocations.len() as u64);
    }

    #[test]
    fn full_collection_frees_exactly_the_garbage(
        ops in prop::collection::vec(heap_op_strategy(), 1..100),
    ) {
        let mut heap = Heap::new(memory_params(Collector::DotnetServer));
        let mut allocations = BTreeMap::new();
        for op in &ops {
            let _ = apply_heap_op(&mut heap, &mut allocations, op);
        }
        heap.take_collection();
        let live = heap.live();
        let garbage = heap.garbage();
        heap.collect();
        let collection = heap.take_collection().expect("a collection");
        prop_assert_eq!((collection.live, collection.garbage, collection.full), (live, garbage, true));
        prop_assert_eq!((heap.live(), heap.garbage()), (live, 0));
    }

    #[test]
    fn gc_pause_grows_with_live_and_large_object_bytes(
        live in 0u64..1 << 40, large in 0u64..1 << 40, more in 0u64..1 << 40,
    ) {
        let params = memory_params(Collector::V8);
        let pause = params.full_pause(live, large);
        prop_assert!(pause >= params.pause_base_ns);
        prop_assert!(params.full_pause(live + more, large) >= pause);
        prop_assert!(params.full_pause(live, large + more) >= pause);
        let mb = 1_000_000;
        prop_assert_eq!(params.full_pause(live + mb, large), pause + params.pause_per_live_mb_ns);
        prop_assert_eq!(params.full_pause(live, large + mb), pause + params.pause_per_large_mb_ns);
    }
}

#[test]
fn young_collection_frees_small_garbage_but_not_large() {
    let mut heap = Heap::new(memory_params(Collector::DotnetServer));
    (0..60).for_each(|_| heap.allocate_garbage(999).unwrap());
    // The young generation holds five objects of 999 bytes.
    let young = heap.take_collection().expect("collections");
    assert_eq!((young.full, young.ns), (false, 11 * 70));
    assert_eq!(heap.garbage(), 60 * 999 - young.garbage);
    assert!(heap.garbage() <= 5_000);
    let before = heap.garbage();
    for n in 1..=20 {
        heap.allocate_garbage(1_000).unwrap();
        assert_eq!(heap.garbage(), before + n * 1_000);
    }
    assert_eq!(heap.take_collection(), None);
}

#[test]
fn survivor_of_young_collection_is_freed_only_by_full_collection() {
    let mut heap = Heap::new(memory_params(Collector::V8));
    let kept = heap.claim("kept", 900).unwrap();
    (0..6).for_each(|_| heap.allocate_garbage(900).unwrap());
    assert!(heap.take_collection().is_some_and(|c| !c.full && c.garbage == 4 * 900));
    heap.release(kept);
    (0..6).for_each(|_| heap.allocate_garbage(900).unwrap());
    assert_eq!(heap.take_collection().map(|c| c.garbage), Some(5 * 900));
    assert_eq!(heap.garbage(), 900 + 3 * 900);
}

#[test]
fn full_collection_starts_at_threshold_and_then_backs_off() {
    let mut heap = Heap::new(memory_params(Collector::DotnetServer));
    let mut live = Vec::new();
    let mut collected_at = Vec::new();
    for n in 0..99 {
        live.push(heap.claim("table", 1_000).unwrap());
        if heap.take_collection().is_some() {
            collected_at.push(n);
        }
    }
    // The runtime holds 1,000 bytes. The first collection is at 80% of 100,000 bytes, and each
    // later one after half of the remaining space is used.
    assert_eq!(collected_at, [79, 89, 94, 96, 97, 98]);
    assert_eq!(heap.claim("table", 1_000), Err(AllocError::Refused));
    assert!(
        heap.take_collection().is_some_and(|c| c.full),
        "a full collection must run before an allocation fails"
    );
    heap.release(live[0]);
    assert!(heap.claim("table", 1_000).is_ok());
}

#[test]
fn process_is_killed_at_memory_limit_even_before_a_collection() {
    let mut params = memory_params(Collector::DotnetServer);
    params.limit = 50_000;
    let mut heap = Heap::new(params);
    (0..4).for_each(|_| heap.allocate_garbage(12_000).unwrap());
    assert_eq!(heap.allocate_garbage(12_000), Err(AllocError::Ended { held: 61_000 }));
    let mut v8 = Heap::new(MemoryParams { collector: Collector::V8, limit: u64::MAX, ..params });
    for _ in 0..4 {
        v8.claim("array", 24_000).unwrap();
    }
    assert_eq!(v8.claim("array", 24_000), Err(AllocError::Ended { held: 121_000 }));
}

#[test]
fn without_gc_memory_is_freed_immediately_and_peak_is_tracked() {
    let mut heap = Heap::new(memory_params(Collector::None));
    let claim = heap.claim("table", 30_000).unwrap();
    heap.allocate_garbage(9_000).unwrap();
    heap.resize_claim(claim, 10_000).unwrap();
    heap.collect();
    assert_eq!((heap.held(), heap.garbage()), (RUNTIME_BASELINE_BYTES + 10_000, 0));
    assert_eq!((heap.peak(), heap.allocated()), (RUNTIME_BASELINE_BYTES + 39_000, 39_000));
    heap.clear();
    assert_eq!(
        (heap.held(), heap.peak()),
        (RUNTIME_BASELINE_BYTES, RUNTIME_BASELINE_BYTES + 39_000)
    );
    assert_eq!(heap.take_collection(), None);
}
