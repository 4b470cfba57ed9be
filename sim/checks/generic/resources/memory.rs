//! Metrics of the nodes' memory use and garbage collection pauses.
//!
//! A process's memory is its node's live allocations, uncollected garbage and runtime overhead. The
//! maximum over all nodes is reported. Young-generation collections add to the pause time, but
//! `collections` counts only full ones. Only allocations that a node declares are tracked, so real
//! memory use is higher because of fragmentation and small allocations. The metrics are absent for
//! nodes that declare none, such as programs and tokio code.

use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::common::entry::{define_metric_group, make_without_argument};
use crate::common::metric;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures memory: heap_max and heap_end (peak and final use of the largest node process), \
     gc_pause_max and gc_pause_total (garbage collection pauses), collections (full \
     collections), oom_kills (out-of-memory kills), allocated_bytes (maximum per node), \
     client_heap_max (peak use of a client process, if its workload reports it)",
    make_without_argument::<MemoryMetrics>,
);

#[derive(Default)]
struct MemoryMetrics {
    gc_pause_max: Time,
    gc_pause_total: Time,
    full_gc_count: u64,
    oom_kills: u64,
}

impl MemoryMetrics {
    fn record(&mut self, event: &KernelEvent) {
        match event {
            KernelEvent::Collected { full, ns, .. } => {
                self.gc_pause_max = self.gc_pause_max.max(*ns);
                self.gc_pause_total += ns;
                self.full_gc_count += u64::from(*full);
            }
            KernelEvent::OutOfMemory { .. } => self.oom_kills += 1,
            _ => {}
        }
    }
}

impl Check for MemoryMetrics {
    hears!(KernelEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(event);
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let max = |of: &dyn Fn(usize) -> u64| (0..view.node_count()).map(of).max().unwrap_or(0);
        let clients = (view.node_count()..view.host_count())
            .map(|host| view.peak_memory_bytes(host))
            .max()
            .unwrap_or(0);
        let mut out = vec![
            metric::bytes("heap_max", max(&|host| view.peak_memory_bytes(host))),
            metric::bytes("heap_end", max(&|host| view.memory_bytes(host))),
            metric::time("gc_pause_max", self.gc_pause_max),
            metric::time("gc_pause_total", self.gc_pause_total),
            metric::count("collections", self.full_gc_count),
            metric::count("oom_kills", self.oom_kills),
            metric::bytes("allocated_bytes", max(&|host| view.total_allocated_bytes(host))),
        ];
        out.retain(|_| (0..view.node_count()).any(|host| view.declares_memory(host)));
        out.extend((clients > 0).then(|| metric::bytes("client_heap_max", clients)));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_add_up_and_only_full_collections_count() {
        let mut check = MemoryMetrics::default();
        for (full, ns) in [(false, 30), (true, 500), (true, 200)] {
            check.record(&KernelEvent::Collected { full, live: 1, garbage: 2, ns });
        }
        check.record(&KernelEvent::OutOfMemory { held: 9 });
        check.record(&KernelEvent::Crashed { tasks: 1 });
        assert_eq!((check.gc_pause_max, check.gc_pause_total), (500, 730));
        assert_eq!((check.full_gc_count, check.oom_kills), (2, 1));
    }
}
