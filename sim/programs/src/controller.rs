//! Connects a program to the test harness that has started it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

/// Answers what a program writes to the device `/wavetank/control`, which exists only for a program that
/// has a controller.
pub trait Controller: Send + Sync {
    /// Returns what the program reads after it has written the line `request`.
    fn respond(&self, request: &[u8]) -> Vec<u8>;

    /// The environment variables that the program gets besides its own, as `NAME=value`.
    fn variables(&self) -> &[String];

    /// A second name for each server, from `n1` on.
    fn host_names(&self) -> &[String];

    /// Whether to drop a line that the program has printed.
    fn takes_line(&self, line: &str) -> bool;

    /// Reports that a TCP socket has begun to listen.
    fn on_listen(&self);
}

/// The control device of one boot. It never blocks, because each request is answered in its write.
pub struct ControlDevice {
    controller: Arc<dyn Controller>,
    request: RefCell<Vec<u8>>,
    unread: RefCell<VecDeque<u8>>,
}

impl ControlDevice {
    pub fn new(controller: Arc<dyn Controller>) -> ControlDevice {
        ControlDevice { controller, request: RefCell::default(), unread: RefCell::default() }
    }

    pub fn write(&self, data: &[u8]) {
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            self.request.borrow_mut().extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.unread.borrow_mut().extend(self.controller.respond(&self.request.take()));
            }
        }
    }

    pub fn read(&self, limit: usize) -> Vec<u8> {
        let mut unread = self.unread.borrow_mut();
        let len = unread.len().min(limit);
        unread.drain(..len).collect()
    }
}
