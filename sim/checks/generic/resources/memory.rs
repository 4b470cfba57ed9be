//! Metrics of the nodes' memory use and garbage collection pauses.
//!
//! A process's memory is its node's live allocations, uncollected garbage and runtime overhead. The
//! maximum over all nodes is reported. Young-generation collections add to the pause time, but
//! `collections` counts only full ones. Only allocations that a node declares are tracked, so real
//! memory use is higher because of fragmentation and small allocations.

use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::KernelEvent;
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};

pub const WORD: CheckDefinition = metric_group(
    "measures memory: heap_max and heap_end (peak and final use of the largest node process), \
     gc_pause_max and gc_pause_total (garbage collection pauses), collections (full \
     collections), oom_kills (out-of-memory kills), allocated_bytes (maximum per node), \
     client_heap_max (peak use of a client process, if its workload reports it)",
    without_argument::<Memory>,
);

#[derive(Default)]
struct Memory {
    pause_max: Time,
    pause_total: Time,
    collections: u64,
    kills: u64,
}

impl Memory {
    fn record(&mut self, event: &KernelEvent) {
        match event {
            KernelEvent::Collected { full, ns, .. } => {
                self.pause_max = self.pause_max.max(*ns);
                self.pause_total += ns;
                self.collections += u64::from(*full);
            }
            KernelEvent::OutOfMemory { .. } => self.kills += 1,
            _ => {}
        }
    }
}

impl Check for Memory {
    hears!(KernelEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get() {
            self.record(event);
        }
        Ok(())
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        let max = |of: &dyn Fn(usize) -> u64| (0..view.nodes()).map(of).max().unwrap_or(0);
        let metric = |name, value, unit| Measure { name, value, unit };
        let clients =
            (view.nodes()..view.hosts()).map(|host| view.held_max(host)).max().unwrap_or(0);
        let mut out = vec![
            metric("heap_max", max(&|host| view.held_max(host)), Unit::Bytes),
            metric("heap_end", max(&|host| view.held(host)), Unit::Bytes),
            metric("gc_pause_max", self.pause_max, Unit::Time),
            metric("gc_pause_total", self.pause_total, Unit::Time),
            metric("collections", self.collections, Unit::Count),
            metric("oom_kills", self.kills, Unit::Count),
            metric("allocated_bytes", max(&|host| view.allocated(host)), Unit::Bytes),
        ];
        out.extend((clients > 0).then(|| metric("client_heap_max", clients, Unit::Bytes)));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_add_up_and_only_full_collections_count() {
        let mut check = Memory::default();
        for (full, ns) in [(false, 30), (true, 500), (true, 200)] {
            check.record(&KernelEvent::Collected { full, live: 1, garbage: 2, ns });
        }
        check.record(&KernelEvent::OutOfMemory { held: 9 });
        check.record(&KernelEvent::Crashed { tasks: 1 });
        assert_eq!((check.pause_max, check.pause_total), (500, 730));
        assert_eq!((check.collections, check.kills), (2, 1));
    }
}
