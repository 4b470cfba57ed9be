//! Reports to the run's series what only the simulated kernel can count.

use std::cell::Cell;
use std::rc::Rc;

use host::simulated::{Usage, causes};

use crate::machine::Machine;
use crate::tracer::real_memory;

/// Real memory is sampled at most this often in virtual time, and at most a thousand times in each
/// doubling of it.
const SAMPLE_INTERVAL_MIN_NS: u64 = 20_000_000;
const SAMPLES_PER_DOUBLING: u64 = 1_000;

/// Counts as one of a host's file descriptors while it exists.
pub struct CountedDescriptor(Rc<Cell<u64>>);

impl CountedDescriptor {
    pub fn new(count: &Rc<Cell<u64>>) -> CountedDescriptor {
        count.update(|count| count + 1);
        CountedDescriptor(count.clone())
    }
}

impl Clone for CountedDescriptor {
    fn clone(&self) -> CountedDescriptor {
        CountedDescriptor::new(&self.0)
    }
}

impl Drop for CountedDescriptor {
    fn drop(&mut self) {
        self.0.update(|count| count - 1);
    }
}

#[derive(Default)]
pub struct UsageReporter {
    /// The descriptors of all processes.
    pub descriptors: Rc<Cell<u64>>,
    reported_descriptors: Cell<u64>,
    next_sample_at_ns: Cell<u64>,
}

impl UsageReporter {
    /// Called between any two turns. A turn opens or closes descriptors in one syscall at most, so no
    /// peak is missed.
    pub fn report(&self, machine: &Machine) {
        let backend = machine.host.raw_backend();
        let descriptors = self.descriptors.get();
        if self.reported_descriptors.replace(descriptors) != descriptors {
            backend.report_usage(Usage::Descriptors(descriptors));
        }
        // Only reports show real memory, so a sweep does not pay for reading it.
        if !causes::is_traced() {
            return;
        }
        let now_ns = backend.virtual_time_ns().unwrap_or_default();
        if now_ns >= self.next_sample_at_ns.get() {
            let interval_ns = SAMPLE_INTERVAL_MIN_NS.max(now_ns / SAMPLES_PER_DOUBLING);
            self.next_sample_at_ns.set(now_ns + interval_ns);
            let processes = machine.live_processes();
            let sizes = processes.iter().filter_map(|it| real_memory::anonymous_bytes(it.host_pid));
            backend.report_usage(Usage::RealMemory(sizes.sum()));
        }
    }
}
