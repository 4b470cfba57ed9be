//! Property tests of disk costs and page cache accounting. After any sequence of writes, fsyncs and
//! write-backs, the cache matches a naive model with three numbers per file, and
//! `next_writeback_time` returns the first time at which `file_due_for_writeback` returns a file.

use std::collections::BTreeMap;

use host::unit::{Quantiles, Rate, Size};
use proptest::prelude::*;

use super::disk::{DirtyPageTracker, DiskParams};

fn disk_params() -> DiskParams {
    DiskParams {
        write_bandwidth: Rate(1_000_000_000),
        read_bandwidth: Rate(2_000_000_000),
        op_ns: 10_000,
        cache_bandwidth: Rate(10_000_000_000),
        cache_op_ns: 500,
        sync: Quantiles::constant(std::time::Duration::from_micros(300)),
        dirty_limit: Size(1_000),
        writeback_after_ns: 50,
    }
}

#[derive(Clone, Debug)]
enum CacheOp {
    Write(u64, u64),
    StartWriteback(u64),
    FinishWriteback(u64, u64),
    RemoveFile(u64),
}

fn cache_op_strategy() -> impl Strategy<Value = CacheOp> {
    prop_oneof![
        4 => (0u64..4, 0u64..300).prop_map(|(f, b)| CacheOp::Write(f, b)),
        2 => (0u64..4).prop_map(CacheOp::StartWriteback),
        2 => (0u64..4, 0u64..900).prop_map(|(f, b)| CacheOp::FinishWriteback(f, b)),
        1 => (0u64..4).prop_map(CacheOp::RemoveFile),
    ]
}

/// The expected cache state per file: (dirty bytes, in-flight bytes, time when it became dirty).
type NaiveCache = BTreeMap<u64, (u64, u64, u64)>;

fn apply_to_naive_cache(naive: &mut NaiveCache, now: u64, op: &CacheOp) {
    match op {
        CacheOp::Write(f, b) => {
            let n = naive.entry(*f).or_default();
            if n.0 == 0 {
                n.2 = now;
            }
            n.0 += b;
        }
        CacheOp::StartWriteback(f) => {
            let n = naive.entry(*f).or_default();
            n.1 += std::mem::take(&mut n.0);
        }
        CacheOp::FinishWriteback(f, b) => {
            let n = naive.entry(*f).or_default();
            n.1 -= n.1.min(*b);
        }
        CacheOp::RemoveFile(f) => {
            naive.remove(f);
        }
    }
}

proptest! {
    #[test]
    fn cache_accounting_matches_naive_model(ops in prop::collection::vec((0u64..20, cache_op_strategy()), 0..80)) {
        let mut cache = DirtyPageTracker::new(&disk_params());
        let mut naive = NaiveCache::new();
        let mut now = 0;
        for (dt, op) in ops {
            now += dt;
            apply_to_naive_cache(&mut naive, now, &op);
            match op {
                CacheOp::Write(f, b) => cache.wrote(now, f, b),
                CacheOp::StartWriteback(f) => {
                    let before = cache.dirty(f);
                    prop_assert_eq!(cache.start_writeback(f), before);
                }
                CacheOp::FinishWriteback(f, b) => cache.finish_writeback(f, b),
                CacheOp::RemoveFile(f) => cache.forget(f),
            }
            for f in 0..4 {
                let n = naive.get(&f).copied().unwrap_or_default();
                prop_assert_eq!((cache.dirty(f), cache.in_flight_bytes(f)), (n.0, n.1));
            }
            let total: u64 = naive.values().map(|n| n.0 + n.1).sum();
            let waiting: u64 = naive.values().map(|n| n.0).sum();
            let oldest = naive.iter().filter(|(_, n)| n.0 > 0).map(|(f, n)| (n.2, *f)).min();
            prop_assert_eq!(cache.total(), total);
            prop_assert_eq!(cache.oldest_dirty_time(), oldest.map(|o| o.0));
            prop_assert_eq!(cache.bytes_over_limit(), (total > 1_000).then(|| total - 1_000));
            let due = oldest.filter(|o| o.0 + 50 <= now || waiting > 500).map(|o| o.1);
            prop_assert_eq!(cache.file_due_for_writeback(now), due);
            match cache.next_writeback_time(now) {
                Some(at) => {
                    prop_assert!(cache.file_due_for_writeback(at).is_some());
                    prop_assert!(at == now || cache.file_due_for_writeback(at - 1).is_none());
                }
                None => prop_assert_eq!(oldest, None),
            }
        }
        cache.clear();
        prop_assert_eq!((cache.total(), cache.oldest_dirty_time()), (0, None));
        prop_assert_eq!(cache.next_writeback_time(now), None);
    }

    #[test]
    fn costs_grow_with_size_and_respect_device_bandwidth(a in 0u64..1 << 40, b in 0u64..1 << 40) {
        let (params, a, b) = (disk_params(), a.min(b), a.max(b));
        prop_assert!(params.write_cost(a) <= params.write_cost(b));
        prop_assert!(params.device_write_demand(a) <= params.device_write_demand(b));
        prop_assert!(params.read_cost(a, true) <= params.read_cost(a, false));
        prop_assert_eq!(params.sync_demand(a, 7), params.device_write_demand(a) + 300_000);
        let transfer = params.device_write_demand(a) - params.op_ns;
        prop_assert!(u128::from(transfer) * 1_000_000_000 >= u128::from(a) * 1_000_000_000);
    }
}
