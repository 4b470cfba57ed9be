//! Kernel events that wait to be added to the history. The engine adds them in its next step,
//! because checks read the world and must not see it in the middle of a change.

use record::event::KernelEvent;

/// Events with their hosts, in order.
#[derive(Default)]
pub(crate) struct KernelEventOutbox(Vec<(usize, KernelEvent)>);

impl KernelEventOutbox {
    pub fn push(&mut self, host: usize, event: KernelEvent) {
        self.0.push((host, event));
    }

    /// Inserts an event at the front, so that a cause precedes the events that it produced.
    pub fn push_front(&mut self, host: usize, event: KernelEvent) {
        self.0.insert(0, (host, event));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take_all(&mut self) -> Vec<(usize, KernelEvent)> {
        std::mem::take(&mut self.0)
    }
}
