//! Kernel events on their way to the history. They are recorded in the engine's turn, because checks read
//! the world and must not see it in the middle of a change.

use crate::event::KernelEvent;

/// Events with their hosts, in order.
#[derive(Default)]
pub(crate) struct Outbox(Vec<(usize, KernelEvent)>);

impl Outbox {
    pub fn push(&mut self, host: usize, event: KernelEvent) {
        self.0.push((host, event));
    }

    /// Puts a cause before the events that it has produced.
    pub fn push_front(&mut self, host: usize, event: KernelEvent) {
        self.0.insert(0, (host, event));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn take(&mut self) -> Vec<(usize, KernelEvent)> {
        std::mem::take(&mut self.0)
    }
}
